package credential

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOAuthFlowFailsIfTheAccountIsRevokedOrTheUpstreamChangesMeanwhile(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*fixture, *authority)
		asked     int
		ended     string
		left      string // the token that calls use afterwards, or empty if there is none
	}{
		"revoked while the user was away": {func(f *fixture, _ *authority) {
			f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: "crm:user/" + ann}})
		}, 1, "refresh-2", ""},
		"revoked while the code was redeemed": {func(f *fixture, a *authority) {
			a.setTokenHandler(func(w http.ResponseWriter, r *http.Request) {
				f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: "crm:user/" + ann}})
				respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"late"}`)(w, r)
			})
		}, 1, "late", ""},
		"upstream changed while the user was away": {func(f *fixture, a *authority) {
			f.putOAuthCRM(raftfsm.Upstream{URL: "https://other.example/mcp", Issuer: a.URL, ClientID: "me"})
		}, 0, "", ""},
		"upstream changed while the code was redeemed": {func(f *fixture, a *authority) {
			a.setTokenHandler(func(w http.ResponseWriter, r *http.Request) {
				f.putOAuthCRM(raftfsm.Upstream{URL: "https://other.example/mcp", Issuer: a.URL, ClientID: "me"})
				respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"late"}`)(w, r)
			})
		}, 1, "late", ""},
		"upstream deleted while the code was redeemed": {func(f *fixture, a *authority) {
			a.setTokenHandler(func(w http.ResponseWriter, r *http.Request) {
				f.apply(&raftfsm.DeleteUpstream{Name: "crm"})
				respondWith(200, `{"access_token":"t","token_type":"Bearer","refresh_token":"late"}`)(w, r)
			})
		}, 1, "late", ""},
		"renewed while the code was redeemed": {func(f *fixture, a *authority) {
			a.setTokenHandler(func(w http.ResponseWriter, r *http.Request) {
				if r.FormValue("grant_type") == "refresh_token" {
					respondWith(200, `{"access_token":"renewed","token_type":"Bearer","refresh_token":"renewed"}`)(w, r)
					return
				}
				if err := f.refresh.Renew(r.Context(), "crm:user/"+ann, 1); err != nil {
					f.t.Error(err)
				}
				respondWith(200, `{"access_token":"connected","token_type":"Bearer","refresh_token":"connected"}`)(w, r)
			})
		}, 2, "", "connected"},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			u := f.setUpAccounts(a)
			f.connect()
			flow := f.begin()
			a.setTokenHandler(nil)
			c.meanwhile(f, a)
			err := f.finish(flow)
			if (err == nil) != (c.left != "") || (err != nil && !errors.Is(err, ErrChanged)) {
				t.Errorf("got error %v, want success: %t, and otherwise ErrChanged", err, c.left != "")
			}
			if asked := a.tokenRequests(); len(asked) != c.asked {
				t.Errorf("token requests = %v, want %d", asked, c.asked)
			}
			if ended := strings.Join(a.revokedTokens(), " "); ended != c.ended {
				t.Errorf("revoked %q, want %q", ended, c.ended)
			}
			// The node keeps unfinished token requests on disk, in its outbox. None may remain. Poll, because a refresh cleans up in the background.
			for deadline := time.Now().Add(10 * time.Second); len(f.outbox.Entries()) != 0; time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatalf("the outbox holds %+v, want it empty", f.outbox.Entries())
				}
			}
			if now, ok := f.store.Read().Upstream("crm"); ok {
				u = now
			}
			if c.left != "" {
				f.checkToken(u, c.left)
			} else if _, err := f.Credential(t.Context(), u, ann); !errors.Is(err, ErrConnect) {
				t.Errorf("Credential = %v, want ErrConnect", err)
			}
		})
	}
}

// While the user is at the consent page, the gateway's OAuth client is replaced. The authorization code was issued to the old client, so
// the gateway must not redeem it.
func TestOAuthFlowFailsIfItsClientRegistrationWasReplaced(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: a.URL, Scopes: []string{"read"}})
	register := func(id string) {
		f.apply(&raftfsm.PutRegistration{Registration: raftfsm.Registration{
			Issuer: f.clientKeyAt(a.URL), ClientID: id, ClientAuth: raftfsm.ClientAuthNone, RedirectURI: publicBase + PathCallback,
		}})
	}
	a.metadata = `,"registration_endpoint":"` + a.URL + `/register"`
	register("first")
	flow := f.begin()
	register("second")
	if err := f.finish(flow); !errors.Is(err, ErrChanged) || len(a.tokenRequests()) != 0 {
		t.Errorf("finish = %v with token requests %v, want ErrChanged and no request", err, a.tokenRequests())
	}
}

// The gateway must not redeem the code of an OAuth flow that has had no callback, is already complete, or was started for a sign-in.
func TestAuthorizationCodeIsRedeemedOnlyOnceAndOnlyAfterItsCallback(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	for name, change := range map[string]func(*raftfsm.Flow){
		"unclaimed": func(flow *raftfsm.Flow) { flow.Attempt = nil },
		"a sign-in": func(flow *raftfsm.Flow) { flow.Kind = raftfsm.FlowLogin },
	} {
		flow := *f.begin()
		change(&flow)
		if err := f.finish(&flow); !errors.Is(err, ErrChanged) || len(a.tokenRequests()) != 0 {
			t.Errorf("%s: finish = %v with token requests %v, want ErrChanged and no request", name, err, a.tokenRequests())
		}
	}
	flow := f.begin()
	if err := f.finish(flow); err != nil {
		t.Fatal(err)
	}
	if err := f.finish(flow); !errors.Is(err, ErrChanged) || len(a.tokenRequests()) != 1 {
		t.Errorf("finishing a completed flow = %v with token requests %v, want ErrChanged and one request", err, a.tokenRequests())
	}
}

// If the audit record cannot be written, the authorization code must not leave the node.
func TestAuthorizationCodeIsNotSentWithoutAnAuditRecord(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	flow := f.begin()
	f.forbidden = errors.New("no record")
	if err := f.finish(flow); !errors.Is(err, f.forbidden) || len(a.tokenRequests()) != 0 || len(f.outbox.Entries()) != 0 {
		t.Errorf("finish = %v with token requests %v, want the audit error, no request and an empty outbox", err, a.tokenRequests())
	}
}

// cutOff is a fake Leader that cannot be reached: every attempt to send it a command fails.
type cutOff struct {
	Leader
	leave context.CancelFunc
}

// Deliver cancels the caller's context and fails, as if the node stopped while the cluster had no leader.
func (c cutOff) Deliver(context.Context, raftfsm.Command) error {
	c.leave()
	return errors.New("nobody leads")
}

// stalledLeader is a fake Leader at which every command times out until the channel recovered is closed.
type stalledLeader struct {
	Leader
	recovered chan struct{}
}

// Deliver reports a timeout until the channel recovered is closed, and then forwards commands to the wrapped Leader.
func (s stalledLeader) Deliver(ctx context.Context, c raftfsm.Command) error {
	select {
	case <-s.recovered:
		return s.Leader.Deliver(ctx, c)
	default:
		return context.DeadlineExceeded
	}
}

func TestAccountIsStoredEvenIfTheLeaderStallsUntilAfterTheOAuthCallback(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	u := f.setUpAccounts(a)
	flow, recovered := f.begin(), make(chan struct{})
	f.leader, f.commitWait = stalledLeader{f.leader, recovered}, time.Millisecond
	if err := f.finish(flow); !errors.Is(err, cluster.ErrUnknownOutcome) {
		t.Fatalf("during the stall, Finish returned %v, want an unknown outcome", err)
	}
	close(recovered)
	for deadline := time.Now().Add(20 * time.Second); len(f.outbox.Entries()) > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the tokens are still in the outbox after the stall, want them delivered without a restart")
		}
	}
	f.checkToken(u, "access-1")
	if len(a.tokenRequests()) != 1 || len(a.revokedTokens()) != 0 {
		t.Errorf("the server got the requests %v and the revocations %v, want one request only", a.tokenRequests(), a.revokedTokens())
	}
}

// A node stops after it has received a user's OAuth tokens, but before it has passed them to the leader. After the restart, it must recover
// the tokens from its outbox, the on-disk record of token requests and responses.
func TestRestartedNodeCommitsTheTokensThatItHadSavedOnDisk(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	u := f.setUpAccounts(a)
	flow, lost := f.begin(), f.begin()
	ctx, leave := context.WithCancel(t.Context())
	was := f.leader
	f.leader = cutOff{was, leave}
	got, err := f.redeem(ctx, f.store.Read(), u, flow, "code")
	if err != nil {
		t.Fatal(err)
	}
	command, err := f.connectCommand(flow, u, got)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.writeToOutbox(flow.Attempt.ID, command); err != nil {
		t.Fatal(err)
	}
	if err := f.deliverConnection(ctx, command); err == nil {
		t.Fatal("deliverConnection succeeded without a leader, want an error")
	}
	// Simulate a token request whose response was lost: record on disk that it was sent, but store no response.
	if err := f.outbox.Mark(outbox.Mark{
		Attempt: lost.Attempt.ID, Credential: command.Credential.ID, Kind: kindCode, Time: f.now(), Incarnation: f.process,
	}); err != nil {
		t.Fatal(err)
	}
	if data, err := f.outbox.Sealed(flow.Attempt.ID); err != nil || strings.Contains(string(data), "access-1") ||
		strings.Contains(string(data), "refresh-1") {
		t.Errorf("outbox entry = %q, %v, want no token in clear", data, err)
	}
	f.leader, f.process = was, "p2"
	f.Settle(t.Context())
	f.checkToken(u, "access-1")
	if left := f.outbox.Entries(); len(left) != 0 || len(a.tokenRequests()) != 1 {
		t.Errorf("outbox = %+v, token requests = %v; want an empty outbox and one request", left, a.tokenRequests())
	}
}

func TestSecretsOfConnectedAccountsAreEncrypted(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	c := f.connect()
	sealed, ok := f.store.Read().Secret(raftfsm.RefreshSecret(c.ID, c.Generation))
	if !ok || strings.Contains(string(sealed.Sealed), "refresh-1") || strings.Contains(string(c.Sealed["eu"]), "access-1") {
		t.Errorf("stored credential = %+v, secret = %+v; want both tokens sealed", c, sealed)
	}
	var open crypto.Secret
	if open, _ = f.sealing.open(sealed); open.ExposeString() != "refresh-1" {
		t.Error("the stored refresh token does not open to refresh-1")
	}
}

// Earlier releases registered the same redirect URI at every authorization server, whereas new registrations get one for each server.
func TestOAuthClientsRegisteredByEarlierReleasesKeepWorking(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: a.URL, Scopes: []string{"read"}})
	f.apply(&raftfsm.PutRegistration{Registration: raftfsm.Registration{
		Issuer: f.clientKeyAt(a.URL), ClientID: "registered", ClientAuth: raftfsm.ClientAuthNone, RedirectURI: publicBase + PathCallback,
	}})
	a.metadata = `,"registration_endpoint":"` + a.URL + `/register"`
	to, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"})
	if err != nil {
		t.Fatal(err)
	}
	if at, err := url.Parse(to); err != nil || at.Query().Get("client_id") != "registered" ||
		at.Query().Get("redirect_uri") != publicBase+PathCallback {
		t.Errorf("authorization URL = %s (err %v), want the registered client and the old redirect URI", to, err)
	}
	view := f.store.Read()
	u, _ := view.Upstream("crm")
	if auth, err := f.clientAuth(view, u, a.URL, publicBase+pathLegacyMetadata); err != nil || auth.Method != raftfsm.ClientAuthNone {
		t.Errorf("an account connected with the former client document has no usable client: %v", err)
	}
	if _, err := f.ClientMetadata(""); err != nil {
		t.Errorf("the former client document is no longer served: %v", err)
	}
}
