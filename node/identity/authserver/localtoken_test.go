package authserver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// edge is a second node with the fixture's state. It has no signing key, and can fetch no documents.
type edge struct {
	*Server
	f *fixture
	// lastContact is when the edge last heard from the leader. It is zero while the edge is connected.
	lastContact time.Time
	recorded    []*AccessToken
	recordErr   error
}

// newEdge returns an edge that has been cut off for a minute.
func (f *fixture) newEdge() *edge {
	e := &edge{f: f, lastContact: f.time().Add(-time.Minute)}
	conf := f.conf
	conf.Control = nil
	conf.Transport = func() http.RoundTripper { return noNetwork{} }
	conf.IsCutOffSince = func(t time.Time) bool { return !e.lastContact.IsZero() && e.lastContact.Before(t) }
	conf.RecordLocalToken = func(_ context.Context, t *AccessToken) error {
		e.recorded = append(e.recorded, t)
		return e.recordErr
	}
	e.Server = New(conf)
	return e
}

type noNetwork struct{}

func (noNetwork) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("no network")
}

// ask returns the edge's response to a token request, or nil if it leaves the request to the leader.
func (e *edge) ask(fields map[string]string) *tokenResponse {
	t := e.f.t
	t.Helper()
	r := httptest.NewRequest(http.MethodPost, PathToken, strings.NewReader(valuesOf(fields).Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w, index := httptest.NewRecorder(), e.store.Read().Index()
	isServed := e.ServeLocalToken(w, r)
	if e.store.Read().Index() != index {
		t.Error("the edge has written to the state")
	}
	if !isServed {
		if w.Body.Len() > 0 || len(w.Header()) > 0 {
			t.Errorf("the edge has not served the request, but has written %v %s", w.Header(), w.Body)
		}
		return nil
	}
	var got tokenResponse
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != http.StatusOK || got.AccessToken == "" {
		t.Fatalf("the edge responds with %d %s (err %v), want a token", w.Code, w.Body, err)
	}
	return &got
}

func refreshFields(token string) map[string]string {
	return map[string]string{"grant_type": grantRefresh, "client_id": appID, "refresh_token": token}
}

func (f *fixture) credentialsFields() map[string]string {
	return map[string]string{"grant_type": grantCredentials, "client_id": "FinanceAgent", "client_secret": f.agent}
}

func TestCutOffNodeIssuesTokensThatOnlyItAccepts(t *testing.T) {
	f := newFixture(t)
	refresh := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
	e := f.newEdge()
	for name, test := range map[string]struct {
		fields      map[string]string
		wantRefresh string
		wantSeconds int64
	}{
		"an editor": {refreshFields(refresh), refresh, 302},
		"an agent":  {f.credentialsFields(), "", 600},
	} {
		e.recorded = nil
		got := e.ask(test.fields)
		if got == nil || got.RefreshToken != test.wantRefresh || got.ExpiresIn != test.wantSeconds {
			t.Fatalf("%s gets %+v, want a token for %d s, and the refresh token %q", name, got, test.wantSeconds, test.wantRefresh)
		}
		token, err := e.Verify(got.AccessToken)
		if err != nil || !token.IsLocal || token.Index != f.state.Read().Index() {
			t.Fatalf("%s: Verify at the edge = %+v, %v; want a local token with the index of the state", name, token, err)
		}
		if len(e.recorded) != 1 || e.recorded[0].Authorization != token.Authorization || e.recorded[0].GatewayToken != token.GatewayToken {
			t.Errorf("%s: the recorded tokens are %+v, want only %+v", name, e.recorded, token)
		}
		other := f.newEdge()
		other.ask(test.fields)
		for node, s := range map[string]*Server{"the leader": f.Server, "the restarted edge": f.newEdge().Server, "another edge": other.Server} {
			if _, err := s.Parse(got.AccessToken); !errors.Is(err, errForeignLocalToken) {
				t.Errorf("%s: Parse at %s = %v, want %v", name, node, err, errForeignLocalToken)
			}
		}
	}
	f.wait(24 * time.Hour)
	if e.ask(refreshFields(refresh)) == nil {
		t.Error("a day later, the editor gets no token")
	}
	f.renew(refresh, nil).wants(t, "")
}

func TestEachPartitionHasANewKey(t *testing.T) {
	f := newFixture(t)
	e := f.newEdge()
	first := e.ask(f.credentialsFields())
	f.wait(time.Minute)
	e.ask(f.credentialsFields())
	if _, err := e.Verify(first.AccessToken); err != nil {
		t.Fatalf("Verify within the partition: %v", err)
	}
	e.lastContact = f.time()
	f.wait(time.Minute)
	e.ask(f.credentialsFields())
	if _, err := e.Verify(first.AccessToken); !errors.Is(err, errForeignLocalToken) {
		t.Errorf("Verify in the next partition = %v, want %v", err, errForeignLocalToken)
	}
}

func TestCutOffNodeLeavesWhatItCannotGrantToTheLeader(t *testing.T) {
	revoke := func(kind raftfsm.SubjectKind, subject string) func(*edge, map[string]string) {
		return func(e *edge, _ map[string]string) {
			e.f.state.Must(&raftfsm.Revoke{Time: e.f.millis(), Revocation: raftfsm.Revocation{ID: "r", Kind: kind, Subject: subject}})
		}
	}
	for name, change := range map[string]func(e *edge, fields map[string]string){
		"the node is not cut off":  func(e *edge, _ map[string]string) { e.lastContact = time.Time{} },
		"the audit log fails":      func(e *edge, _ map[string]string) { e.recordErr = errors.New("the disk is full") },
		"the user is revoked":      revoke(raftfsm.RevokeUser, "corp#alice"),
		"the sign-in is revoked":   revoke(raftfsm.RevokeSession, "corp#session"),
		"the token is spent":       func(e *edge, fields map[string]string) { e.f.renew(fields["refresh_token"], nil).wants(t, "") },
		"the token is unknown":     func(_ *edge, fields map[string]string) { fields["refresh_token"] += "x" },
		"the token has expired":    func(e *edge, _ map[string]string) { e.f.wait(authorizationIdleTimeout) },
		"the token of another app": func(_ *edge, fields map[string]string) { fields["client_id"] = signerID },
		"an agent has no secret":   func(_ *edge, fields map[string]string) { fields["grant_type"] = grantCredentials },
		"the user must sign in": func(e *edge, _ map[string]string) {
			e.conf.MustSignIn = func(raftfsm.View, *raftfsm.Authorization) bool { return true }
		},
		"a code": func(e *edge, fields map[string]string) {
			fields["grant_type"], fields["code"], fields["code_verifier"] = grantCode, e.f.approve(nil), verifier
		},
		"a client assertion": func(e *edge, fields map[string]string) {
			e.documents = e.f.documents
			clear(fields)
			fields["grant_type"], fields["client_assertion_type"] = grantCredentials, assertionType
			fields["client_assertion"] = e.f.signAssertion(nil)
		},
		"a client that omits its key": func(e *edge, fields map[string]string) {
			app := map[string]string{"client_id": signerID}
			signed := map[string]string{"client_id": signerID, "client_assertion_type": assertionType, "client_assertion": e.f.signAssertion(nil)}
			fields["client_id"], fields["refresh_token"] = signerID, e.f.redeem(e.f.approve(app), signed).wants(t, "").RefreshToken
		},
	} {
		f := newFixture(t)
		fields, e := refreshFields(f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken), f.newEdge()
		change(e, fields)
		if got := e.ask(fields); got != nil {
			t.Errorf("%s: the edge issues a token, want none", name)
		}
	}
}

func TestAuthorizationFromBeforeTheUpgradeNeedsNoDocumentAfterItsNextRefresh(t *testing.T) {
	f := newFixtureAt(t, raftfsm.FeaturePublicClients.Level()-1)
	refresh := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
	online := f.newEdge()
	online.documents = f.documents
	if f.newEdge().ask(refreshFields(refresh)) != nil || online.ask(refreshFields(refresh)) == nil {
		t.Error("before the upgrade, want a token if, and only if, the edge has the client's document")
	}
	node, _ := f.state.Read().Node("n1")
	upgraded := *node
	upgraded.Level = raftfsm.Level
	f.state.Must(&raftfsm.PutNode{Node: upgraded}, raftfsm.NewRaiseLevel(1, raftfsm.Level))
	refresh = f.renew(refresh, nil).wants(t, "").RefreshToken
	if f.newEdge().ask(refreshFields(refresh)) == nil {
		t.Error("after the upgrade and a refresh, an edge without the document issues no token")
	}
}
