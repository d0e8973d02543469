package events

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const publicURL = "https://gateway.example"

// fixture is a gateway with two identity providers. At "corp", alice has signed in and bob is provisioned by SCIM. At "other", a different
// user has alice's email address.
type fixture struct {
	*Server
	t        *testing.T
	store    *storetest.Store
	provider *oauthtest.Provider
	record   raftfsm.IdentityProvider
	// clock is the fake current time, in Unix seconds.
	clock atomic.Int64
	log   bytes.Buffer

	// ended lists the users, sessions and tokens that the server has tried to revoke since the last call of the method want.
	ended []string
	// If fail is set, every attempt to revoke access returns this error and revokes nothing.
	fail error
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, store: storetest.New(t), provider: oauthtest.NewProvider(t, "")}
	f.must(statetest.Founding(raftfsm.Level)...)
	f.clock.Store(time.Date(2026, 12, 1, 8, 0, 0, 0, time.UTC).Unix())
	f.record = raftfsm.IdentityProvider{Name: "corp", Issuer: f.provider.Issuer(), ClientID: oauthtest.ClientID, CACert: f.provider.CA()}
	f.configure(func(*raftfsm.IdentityProvider) {})
	f.must(
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "other", Issuer: "https://other.example"}},
		&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice", Email: "Alice@corp.example", LoginTime: 1}},
		&raftfsm.PutUser{User: raftfsm.User{ID: "other#x", IdP: "other", Subject: "x", Email: "alice@corp.example"}},
		&raftfsm.PutSCIMUser{Time: f.now().UnixMilli(), SCIMUser: raftfsm.SCIMUser{
			ID: "ac-bob", IdP: "corp", UserName: "bob@corp.example", User: "corp#bob", Active: true,
		}},
	)
	f.Server = f.newNode()
	return f
}

// newNode returns a new Server that shares the fixture's state, like another node of the same cluster.
func (f *fixture) newNode() *Server {
	log := slog.New(slog.NewTextHandler(&f.log, nil))
	return New(Config{
		Store: f.store, Verifier: issuer.New(issuer.Config{Logger: log, Now: f.now}), PublicURL: func() string { return publicURL }, Logger: log,
		Now: f.now,
		End: func(_ context.Context, user, _ string, until int64) error {
			return f.end(raftfsm.RevokeUser, user, until)
		},
		EndRoutinely: func(_ context.Context, user, _ string, until int64) error {
			return f.end(raftfsm.RevokeUser, user, until)
		},
		EndSession:    func(_ context.Context, subject, _ string) error { return f.end(raftfsm.RevokeSession, subject, 0) },
		EndAdminToken: func(_ context.Context, id, _ string) error { return f.end(raftfsm.RevokeToken, id, 0) },
		Called:        func(_ context.Context, user string) bool { return user == "corp#caller" },
	})
}

func (f *fixture) end(kind raftfsm.SubjectKind, subject string, asideUntil int64) error {
	f.ended = append(f.ended, string(kind)+" "+subject)
	if f.fail != nil {
		return f.fail
	}
	r := raftfsm.Revocation{ID: fmt.Sprint("r", f.store.Applied()), Kind: kind, Subject: subject, AsideUntil: asideUntil}
	_, err := f.store.Apply(f.t.Context(), &raftfsm.Revoke{Time: f.now().UnixMilli(), Revocation: r})
	return err
}

func (f *fixture) now() time.Time { return time.Unix(f.clock.Load(), 0) }

func (f *fixture) pass(d time.Duration) { f.clock.Add(int64(d / time.Second)) }

func (f *fixture) must(cs ...raftfsm.Command) {
	f.t.Helper()
	for _, c := range cs {
		if _, err := f.store.Apply(f.t.Context(), c); err != nil {
			f.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// configure lets the function change edit the identity provider "corp", and stores the result.
func (f *fixture) configure(change func(*raftfsm.IdentityProvider)) {
	f.t.Helper()
	change(&f.record)
	f.must(&raftfsm.PutIdentityProvider{Provider: f.record})
}

// claims returns a copy of base with changes applied. A nil value removes a claim.
func claims(base, changes map[string]any) map[string]any {
	out := maps.Clone(base)
	maps.Copy(out, changes)
	maps.DeleteFunc(out, func(_ string, v any) bool { return v == nil })
	return out
}

// post sends a POST request to one of the gateway's endpoints for the identity provider corp.
func (f *fixture) post(endpoint http.HandlerFunc, contentType, authorization, body string) *httptest.ResponseRecorder {
	f.t.Helper()
	r := httptest.NewRequest(http.MethodPost, "/idp/corp/endpoint", strings.NewReader(body))
	r.SetPathValue("name", "corp")
	r.Header.Set("Content-Type", contentType)
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	w := httptest.NewRecorder()
	endpoint(w, r)
	return w
}

// want checks the status of the response w, and that the request revoked exactly the users, sessions and tokens listed in ended.
func (f *fixture) want(w *httptest.ResponseRecorder, status int, ended ...string) {
	f.t.Helper()
	if w.Code != status {
		f.t.Errorf("status %d, want %d: %s", w.Code, status, w.Body)
	}
	if !slices.Equal(f.ended, ended) {
		f.t.Errorf("ended access = %q, want %q", f.ended, ended)
	}
	f.ended = nil
	if w.Header().Get("Cache-Control") != "no-store" {
		f.t.Error("the response lacks Cache-Control: no-store")
	}
	for _, personal := range []string{"alice", "bob", "eyJ"} {
		if strings.Contains(strings.ToLower(f.log.String()), strings.ToLower(personal)) {
			f.t.Errorf("the log contains the personal data %q:\n%s", personal, &f.log)
		}
	}
}
