package login

import (
	"context"
	"crypto/rand"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	known "github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type claims = map[string]any

// serveClaims sets the extra claims of ID tokens and the response of the userinfo endpoint, which fails if userinfo is nil.
func (f *fixture) serveClaims(id, userinfo claims) {
	f.provider.Behave(oauthtest.Behaviour{
		Metadata: func(m claims) { m["userinfo_endpoint"] = f.provider.Issuer() + "/userinfo" },
		Claims: func(c claims) {
			delete(c, "name")
			delete(c, "email")
			maps.Copy(c, id)
		},
	})
	f.provider.Put("/userinfo", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if userinfo == nil || !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer access-") {
			oauthtest.WriteError(w, http.StatusUnauthorized, "invalid_token")
			return
		}
		oauthtest.WriteJSON(w, http.StatusOK, userinfo)
	}))
}

func (f *fixture) configureGroups(missingIsEmpty bool) {
	f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, func(p *raftfsm.IdentityProvider) {
		p.GroupsClaim, p.MissingGroupsAreEmpty = "access.roles", missingIsEmpty
	})
}

func roles(names ...string) claims { return claims{"sub": "alice", "access": claims{"roles": names}} }

// groupsOf returns a user's groups as one string, or "unknown".
func groupsOf(u *raftfsm.User) string {
	if u.GroupsTime == 0 {
		return "unknown"
	}
	return strings.Join(u.Groups, " ")
}

func TestSignInTakesMissingClaimsFromUserinfo(t *testing.T) {
	for name, c := range map[string]struct {
		id, userinfo   claims
		missingIsEmpty bool
		groups, email  string
	}{
		"groups at the endpoint": {userinfo: roles("a"), groups: "a"},
		"email at the endpoint":  {userinfo: claims{"sub": "alice", "email": "a@corp"}, groups: "unknown", email: "a@corp"},
		"the ID token wins":      {id: roles("id"), userinfo: roles("userinfo"), groups: "id"},
		"unverified address":     {userinfo: claims{"sub": "alice", "email": "a@corp", "email_verified": false}, groups: "unknown"},
		"another user":           {userinfo: claims{"sub": "bob", "email": "b@corp", "access": roles("b")["access"]}, groups: "unknown"},
		"missing means none":     {userinfo: claims{"sub": "alice"}, missingIsEmpty: true},
		"a failure is not none":  {missingIsEmpty: true, groups: "unknown"},
		"failure, claim present": {id: roles("id"), groups: "id"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.configureGroups(c.missingIsEmpty)
			f.serveClaims(c.id, c.userinfo)
			f.signIn(f.browser)
			if _, u, err := f.lookUpSession(f.browser); err != nil || groupsOf(u) != c.groups || u.Email != c.email {
				t.Errorf("got the user %+v (error %v), want the groups %q and the email %q", u, err, c.groups, c.email)
			}
		})
	}
}

// entraProfile returns the provider-specific behaviour for Microsoft Entra ID, which the gateway recognizes by the token endpoint's path.
func entraProfile(string, string) Profile {
	return known.For("", "https://login.example/tenant/oauth2/v2.0/token")
}

func TestUserinfoErrorMakesGroupsUnknownUnlessEntraIssuedTheTokenForAnotherAPI(t *testing.T) {
	for name, c := range map[string]struct {
		isEntra bool
		scope   string
		want    string
	}{
		"Entra, token for an API":   {true, "api://sallyport/access", ""},
		"Entra, token for userinfo": {true, "profile", "unknown"},
		"another provider":          {false, "api://sallyport/access", "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			if c.isEntra {
				f.profile = entraProfile
			}
			f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, func(p *raftfsm.IdentityProvider) {
				p.GroupsClaim = "groups"
				p.MissingGroupsAreEmpty = true
				p.Scopes = []string{c.scope}
			})
			f.serveClaims(nil, nil)
			f.signIn(f.browser)
			if _, u, err := f.lookUpSession(f.browser); err != nil || groupsOf(u) != c.want {
				t.Errorf("got the user %+v (error %v), want the groups %q", u, err, c.want)
			}
		})
	}
}

// fakeSignIns is a fake store of users' sign-in tokens. It returns the same ID token for every user.
type fakeSignIns struct {
	id   string
	uses int
	// isReleased is set if the tokens of the last refresh are no longer held.
	isReleased bool
}

func (s *fakeSignIns) Open(*raftfsm.Credential) (access, id crypto.Secret, err error) {
	if s.isReleased {
		return access, id, nil
	}
	return crypto.SecretString("access-1"), crypto.SecretString(s.id), nil
}

func (s *fakeSignIns) Release(*raftfsm.Credential) { s.isReleased = true }

func (s *fakeSignIns) ReleaseAll() { s.isReleased = true }

func (s *fakeSignIns) RecordUse(context.Context, *raftfsm.Credential) error {
	s.uses++
	return nil
}

const aliceSignIn = "@corp:user/corp#alice"

// signInWithRefreshToken signs the user alice in as a member of the group "old", and stores a refresh token for her.
func (f *fixture) signInWithRefreshToken() {
	f.sealTokens = func(Granted) (*SealedTokens, error) {
		hash := hashOf("refresh token")
		return &SealedTokens{Tokens: []byte("tokens"), RefreshToken: []byte("refresh token"), Credential: &raftfsm.Credential{
			ID: aliceSignIn, Upstream: "@corp", Subject: "user/corp#alice", State: raftfsm.CredentialActive, Generation: 1, RefreshHash: hash[:],
		}}, nil
	}
	f.serveClaims(roles("old"), nil)
	f.signIn(f.browser)
}

// commitRefresh records a successful refresh of alice's sign-in tokens, dated an hour after she last obtained tokens.
func (f *fixture) commitRefresh() {
	c, _ := f.state.Read().Credential(aliceSignIn)
	now, attempt := c.ObtainTime+time.Hour.Milliseconds(), rand.Text()
	f.state.Must(&raftfsm.BeginRefresh{Time: now, Credential: c.ID, Generation: c.Generation, Attempt: attempt, Node: "n1", Deadline: now + 1})
	f.state.Must(&raftfsm.CompleteRefresh{
		Time: now, Credential: c.ID, Attempt: attempt, Outcome: raftfsm.RefreshRenewed,
		Renewed: &raftfsm.Renewed{
			Generation: c.Generation + 1, Identity: []byte("t"), RefreshToken: []byte("r"), RefreshHash: c.RefreshHash,
			RefreshTime: now + time.Hour.Milliseconds(),
		},
	})
}

func TestTokenRefreshUpdatesTheUsersGroups(t *testing.T) {
	// refresh has the claims that one token refresh yields in the ID token and at the userinfo endpoint. A nil id means no ID token.
	type refresh struct{ id, userinfo claims }
	slim, access := claims{"sub": "alice"}, roles("new")["access"]
	for name, c := range map[string]struct {
		refreshes      []refresh
		missingIsEmpty bool
		want           string
	}{
		"in the ID token":          {refreshes: []refresh{{id: roles("new")}}, want: "new"},
		"at the userinfo endpoint": {refreshes: []refresh{{slim, roles("new")}}, want: "new"},
		"without an ID token":      {refreshes: []refresh{{nil, roles("new")}}, want: "new"},
		"never repeated":           {refreshes: []refresh{{slim, slim}, {slim, slim}}, want: "old"},
		"repeated, then missing":   {refreshes: []refresh{{id: roles("new")}, {slim, slim}}, want: "unknown"},
		"missing means none":       {refreshes: []refresh{{slim, slim}}, missingIsEmpty: true},
		"userinfo fails":           {refreshes: []refresh{{slim, nil}}, missingIsEmpty: true, want: "old"},
		"too many groups":          {refreshes: []refresh{{claims{"sub": "alice", "hasgroups": true}, slim}}, want: "unknown"},
		"another user's ID token":  {refreshes: []refresh{{id: claims{"sub": "bob", "access": access}}}, want: "old"},
		"another client's":         {refreshes: []refresh{{id: claims{"sub": "alice", "aud": "x", "access": access}}}, want: "old"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.configureGroups(c.missingIsEmpty)
			f.signInWithRefreshToken()
			signIns := new(fakeSignIns)
			for _, r := range c.refreshes {
				signIns.id = ""
				signIns.isReleased = false
				if r.id != nil {
					id := claims{"iss": f.provider.Issuer(), "aud": oauthtest.ClientID, "exp": 1}
					maps.Copy(id, r.id)
					signIns.id = f.provider.Key.Sign(nil, id)
				}
				f.serveClaims(nil, r.userinfo)
				before := f.provider.Requests("/userinfo") - signIns.uses
				f.commitRefresh()
				_, refreshed := scanSignIns(f.state.Read(), scanRange{})
				NewRefreshFollower(f.Login, signIns).updateAll(t.Context(), refreshed)
				if unrecorded := f.provider.Requests("/userinfo") - signIns.uses - before; unrecorded != 0 {
					t.Errorf("%d userinfo requests have no audit record, want 0", unrecorded)
				}
			}
			unstarted, left := scanSignIns(f.state.Read(), scanRange{})
			if u, _ := f.state.Read().User("corp#alice"); groupsOf(u) != c.want || len(left) > 0 || !slices.Equal(unstarted, []string{"corp"}) {
				t.Errorf("got the groups %q, %d unread refreshes and the unstarted providers %q, want %q, 0 and corp",
					groupsOf(u), len(left), unstarted, c.want)
			}
		})
	}
}

func TestClaimsAreReadAgainAfterAnOutage(t *testing.T) {
	f := newFixture(t)
	f.configureGroups(false)
	f.signInWithRefreshToken()
	f.serveClaims(nil, nil)
	f.commitRefresh()
	follower := NewRefreshFollower(f.Login, new(fakeSignIns))
	_, failed := scanSignIns(f.state.Read(), scanRange{})
	for _, step := range []struct {
		after      time.Duration
		wantGroups string
		wantFailed int
	}{{0, "old", 1}, {-time.Hour, "old", 1}, {2 * time.Hour, "new", 0}} {
		f.clock.Add(int64(step.after))
		failed, _ = follower.updateAll(t.Context(), failed)
		failed = stillCurrent(f.state.Read(), failed)
		if u, _ := f.state.Read().User("corp#alice"); groupsOf(u) != step.wantGroups || len(failed) != step.wantFailed {
			t.Fatalf("got the groups %q and %d sign-ins to retry, want %+v", groupsOf(u), len(failed), step)
		}
		f.serveClaims(nil, roles("new"))
	}
}

func TestScanForNewClaimsSkipsUsersWithNoTokenRefreshSinceTheLastScan(t *testing.T) {
	f := newFixture(t)
	f.configureGroups(false)
	f.signInWithRefreshToken()
	var cursor scanCursor
	began := time.Now()
	for _, step := range []struct {
		at        time.Duration
		refreshes bool
		want      int
	}{{0, true, 1}, {time.Second, false, 0}, {2 * time.Second, true, 1}, {3 * time.Second, false, 0}, {maxScanPause, false, 1}} {
		if step.refreshes {
			f.commitRefresh()
		}
		view := f.state.Read()
		if _, found := scanSignIns(view, cursor.advance(view, began.Add(step.at))); len(found) != step.want {
			t.Errorf("the scan after %v found %d sign-ins, want %d", step.at, len(found), step.want)
		}
	}
}
