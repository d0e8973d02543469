package credential

import (
	"errors"
	"net/url"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// sendRevocations sends the queued token revocations to their authorization servers, as the leader would, and returns those still queued.
func (f *fixture) sendRevocations() (left []*raftfsm.PendingTokenRevocation) {
	f.t.Helper()
	for d := range f.store.Read().PendingTokenRevocations() {
		f.revokePending(f.t.Context(), d)
	}
	for d := range f.store.Read().PendingTokenRevocations() {
		left = append(left, d)
	}
	return left
}

// The test also checks that the gateway retries a revocation request which the authorization server fails, and eventually gives up.
func TestTokensAreRevokedAtTheirAuthorizationServer(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	c := f.connect()
	if left := f.sendRevocations(); len(left) != 0 || len(a.revokedTokens()) != 0 {
		t.Fatalf("pending revocations = %v, revoked = %q; want none of either", left, a.revokedTokens())
	}
	revoke := func(id string) {
		f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: id, Kind: raftfsm.RevokeCredential, Subject: c.ID}})
	}
	revoke("r1")
	a.setRevocationStatus(503)
	left := f.sendRevocations()
	if len(left) != 1 || left[0].Failures != 1 || time.Until(time.UnixMilli(left[0].DueTime)) < 4*time.Second {
		t.Fatalf("pending revocations after a failure = %+v, want one with 1 failure, due in about 5s", left)
	}
	if _, ok := f.store.Read().Secret(left[0].ID); !ok {
		t.Error("the refresh token was deleted before it was revoked")
	}
	f.forbidden = errors.New("no record")
	asked := len(a.revokedTokens())
	if left = f.sendRevocations(); len(left) != 1 || left[0].Failures != 2 || len(a.revokedTokens()) != asked {
		t.Errorf("without an audit record: pending = %+v, revoked = %q; want a second failure and no request", left, a.revokedTokens())
	}
	f.forbidden = nil
	a.setRevocationStatus(0)
	if left = f.sendRevocations(); len(left) != 0 || a.revokedTokens()[len(a.revokedTokens())-1] != "refresh-1" {
		t.Errorf("pending = %v, revoked = %q; want none pending and refresh-1 revoked", left, a.revokedTokens())
	}
	if _, ok := f.store.Read().Secret(raftfsm.RefreshSecret(c.ID, c.Generation)); ok {
		t.Error("the refresh token is still stored")
	}

	c = f.connect()
	revoke("r2")
	a.setRevocationStatus(400)
	tries := 0
	for ; len(f.sendRevocations()) > 0 && tries < 100; tries++ {
	}
	if tries < 5 || tries == 100 {
		t.Errorf("the revocation was abandoned after %d attempts, want 5 to 99", tries)
	}
}

// A queued token revocation stores the details of its OAuth client, so it can still be sent after the upstream has been deleted.
func TestTokensOfDeletedUpstreamsAreRevoked(t *testing.T) {
	for name, u := range map[string]raftfsm.Upstream{
		"registered by hand":     {URL: "https://crm.example/mcp", ClientID: "me"},
		"registered by itself":   {URL: "https://crm.example/mcp"},
		"by its own description": {URL: "https://crm.example/mcp"},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			f.setUpAccounts(a)
			switch name {
			case "registered by itself":
				registeringAuthority(a)
			case "by its own description":
				a.metadata = `,"client_id_metadata_document_supported":true`
			}
			u.Issuer, u.Scopes = a.URL, []string{"read"}
			f.putOAuthCRM(u)
			f.connect()
			f.apply(&raftfsm.DeleteUpstream{Name: "crm"})
			if left := f.sendRevocations(); len(left) != 0 || len(a.revokedTokens()) != 1 || a.revokedTokens()[0] != "refresh-1" {
				t.Errorf("pending = %v, revoked = %q; want none pending and refresh-1 revoked", left, a.revokedTokens())
			}
		})
	}
}

// At some authorization servers, revoking one token invalidates all tokens of the same user and OAuth client. So the gateway delays the
// revocation until the user has no other account connected there, unless an operator forces it.
func TestTokenRevocationWaitsWhileTheUserHasAnotherAccountAtTheSameServer(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	revoke := func(id string) {
		f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: id, Kind: raftfsm.RevokeCredential, Subject: f.annsAccount().ID}})
	}
	f.connect()
	revoke("r1")
	f.connect()
	if left := f.sendRevocations(); len(left) != 1 || left[0].Failures != 0 || len(a.revokedTokens()) != 0 {
		t.Fatalf("with a new connection: pending = %+v, revoked = %q; want one waiting and none revoked", left, a.revokedTokens())
	}
	flow := f.begin()
	revoke("r2")
	if left := f.sendRevocations(); len(left) != 2 || len(a.revokedTokens()) != 0 {
		t.Fatalf("while a code is redeemed: pending = %+v, revoked = %q; want two waiting and none revoked", left, a.revokedTokens())
	}
	a.setTokenHandler(respondWith(200, `{"access_token":"t","token_type":"mac","refresh_token":"stray"}`))
	if err := f.finish(flow); err == nil {
		t.Fatal("finish accepted a token that is not a bearer token")
	}
	if ended := a.revokedTokens(); len(ended) != 1 || ended[0] != "stray" {
		t.Errorf("without other connections, revoked = %q, want only the stray token", ended)
	}

	a.setTokenHandler(nil)
	f.connect()
	for d := range f.store.Read().PendingTokenRevocations() {
		f.apply(&raftfsm.PutPendingTokenRevocation{ID: d.ID, Now: true})
		break
	}
	if left := f.sendRevocations(); len(left) != 1 || len(a.revokedTokens()) != 2 {
		t.Errorf("pending = %+v, revoked = %q; want one waiting and two revoked", left, a.revokedTokens())
	}
	revoke("r3")
	// Revocations wait while the user may be connecting an account. Advance the clock until the earlier, failed code exchange has timed out.
	f.clock.Add(int64(2 * finishTimeout))
	if left := f.sendRevocations(); len(left) != 0 || len(a.revokedTokens()) != 4 {
		t.Errorf("without other connections: pending = %+v, revoked = %q; want none pending and four revoked", left, a.revokedTokens())
	}
}

// If a credential has no refresh token, its access token is revoked at the server that issued it.
func TestAccessTokenIsRevokedIfTheCredentialHasNoRefreshToken(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	a.setTokenHandler(respondWith(200, `{"access_token":"endless","token_type":"Bearer"}`))
	c := f.connect()
	f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeCredential, Subject: c.ID}})
	if left := f.sendRevocations(); len(left) != 0 || len(a.revokedTokens()) != 1 || a.revokedTokens()[0] != "endless" {
		t.Errorf("pending = %+v, revoked = %q; want none pending and the access token revoked", left, a.revokedTokens())
	}
}

// Amazon Cognito revokes only the token that it is given, so the gateway revokes at once. Other authorization servers may revoke the user's
// other tokens too, so there the gateway waits until those are no longer in use.
func TestTokenIsRevokedAtOnceIfThatCannotInvalidateTheUsersOtherTokens(t *testing.T) {
	for name, c := range map[string]struct {
		issuer, server string
		waits          bool
	}{
		"unknown":  {"https://login.example", "https://login.example", true},
		"Keycloak": {"https://sso.example/realms/a", "https://sso.example/realms/a/protocol/openid-connect", true},
		"Cognito":  {"https://cognito-idp.eu-west-1.amazonaws.com/pool", "https://acme.auth.eu-west-1.amazoncognito.com/oauth2", false},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			u := f.setUpAccounts(a)
			for _, refreshToken := range []string{"first", "second"} {
				if c, ok := f.store.Read().Credential("crm:user/" + ann); ok {
					f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: c.ID}})
				}
				f.storeAccountFrom(u, c.issuer, c.server, "me", refreshToken)
			}
			for d := range f.store.Read().PendingTokenRevocations() {
				if other, waits := provider.BlockingCredential(f.store.Read(), d, 1); waits != c.waits || (waits && other != f.annsAccount().ID) {
					t.Errorf("the revocation waits = %v for %q, want waits = %v for the other connection", waits, other, c.waits)
				}
				now := *d
				now.Now = true
				if _, waits := provider.BlockingCredential(f.store.Read(), &now, 1); waits {
					t.Error("the revocation still waits although an operator asked for it now")
				}
				return
			}
			t.Error("no token revocation is pending")
		})
	}
}

// storeAccountFrom stores an account of Ann as if an authorization server had issued it. It sends no request.
func (f *fixture) storeAccountFrom(u *raftfsm.Upstream, issuer, server, clientID, refreshToken string) {
	f.t.Helper()
	flow := &raftfsm.Flow{
		ID: refreshToken, Kind: raftfsm.FlowConnect, User: ann, Upstream: u.Name, UpstreamIndex: u.BindingIndex, Issuer: issuer,
		TokenURL: server + "/token", RevocationURL: server + "/revoke", ClientID: clientID, RedirectURI: publicBase, ExpireTime: 9,
	}
	sealed, err := f.sealing.seal(raftfsm.FlowSecret(flow.ID), 1, crypto.SecretString("verifier"))
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(&raftfsm.PutFlow{Flow: *flow, Sealed: sealed})
	f.apply(&raftfsm.TakeFlow{ID: flow.ID, Attempt: raftfsm.Attempt{ID: "a", Node: "n1"}})
	flow, _ = f.store.Read().Flow(flow.ID)
	got, err := f.connectCommand(flow, u,
		tokenclient.Response{AccessToken: crypto.SecretString("t"), RefreshToken: crypto.SecretString(refreshToken)})
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(got)
}

func TestRevocationAtGoogleWaitsForTheProjectUntilTheUserLeaves(t *testing.T) {
	const google, server, suffix = "https://accounts.google.com", "https://oauth2.googleapis.com", ".apps.googleusercontent.com"
	for client, want := range map[string]int{"42-drive": 1, "43-drive": 0} {
		f := newFixture(t)
		u := f.setUpAccounts(newAuthority(t))
		count := func() (pending, waiting int) {
			for d := range f.store.Read().PendingTokenRevocations() {
				pending++
				if _, waits := provider.BlockingCredential(f.store.Read(), d, 1); waits {
					waiting++
				}
			}
			return pending, waiting
		}
		f.storeAccountFrom(u, google, server, "42-calendar"+suffix, "first")
		f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeCredential, Subject: f.annsAccount().ID}})
		f.storeAccountFrom(u, google, server, client+suffix, "second")
		if pending, waiting := count(); pending != 1 || waiting != want {
			t.Errorf("with an account of %s, %d of %d revocations wait, want %d of 1", client, waiting, pending, want)
		}
		f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r2", Kind: raftfsm.RevokeUser, Subject: ann}})
		if pending, waiting := count(); pending != 2 || waiting != 0 {
			t.Errorf("after the user of %s has left, %d of %d revocations wait, want 0 of 2", client, waiting, pending)
		}
	}
}

// At Google, the first of a leaver's revocations covers the whole project, and the others are answered with an error.
func TestRevocationIsCompleteIfGoogleHasAlreadyRevokedTheToken(t *testing.T) {
	a := newAuthority(t)
	client, err := newAuthServerClients("test").get(nil, []string{"127.0.0.0/8"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		issuer, code string
		isComplete   bool
	}{
		{"https://accounts.google.com", "invalid_token", true},
		{"https://accounts.google.com", "invalid_request", false},
		{"https://login.example", "invalid_token", false},
		{"https://login.example", "invalid_grant", false},
	} {
		a.setTokenHandler(respondWith(400, `{"error":"`+c.code+`"}`))
		r := tokenclient.Request{Endpoint: a.URL + "/token", Form: url.Values{"token": {"a-refresh-token"}}}
		r.Auth.Method = raftfsm.ClientAuthNone // with a method, the issuer is not contacted
		r.Auth.ClientID = "me"
		if err := client.revoke(t.Context(), c.issuer, r); (err == nil) != c.isComplete {
			t.Errorf("%s from %s gives %v, want the revocation to be complete: %t", c.code, c.issuer, err, c.isComplete)
		}
	}
}
