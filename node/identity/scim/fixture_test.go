package scim

import (
	"bytes"
	"context"
	"crypto/sha256"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const token = "provisioning-token"

// store wraps the test store so that a test can intercept commands before they are applied.
type store struct {
	*storetest.Store
	// intercept runs before each write. Tests use it to simulate a concurrent change, or return an error from it to make the write fail.
	intercept func(raftfsm.Command) error
}

func (s *store) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if ctx.Err() != nil {
		return raftfsm.Result{}, context.Cause(ctx)
	}
	if s.intercept != nil {
		if err := s.intercept(c); err != nil {
			return raftfsm.Result{}, err
		}
	}
	return s.Store.Apply(ctx, c)
}

// fixture is a SCIM server for the identity providers "corp" and "other", which use the same bearer token.
type fixture struct {
	*store
	t      testing.TB
	server *Server
	// ended lists the users who were revoked since the last check. endErr is the error that revoking a user returns.
	ended  []string
	endErr error
	log    bytes.Buffer
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	return newFixtureAt(t, raftfsm.Level)
}

// newFixtureAt is like newFixture, but with the given cluster feature level. A lower level simulates a cluster that is not upgraded yet.
func newFixtureAt(t testing.TB, level uint16) *fixture {
	t.Helper()
	f := &fixture{store: &store{Store: storetest.New(t)}, t: t}
	f.must(statetest.Founding(level)...)
	f.server = New(Config{
		NamesGroup: func(group string) bool { return group == "corp#temps" },
		Store:      f.store, Logger: slog.New(slog.NewTextHandler(&f.log, nil)),
		PublicURL: func() string { return "https://gateway.example" },
		End: func(ctx context.Context, user, _ string, _ int64) error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			f.ended = append(f.ended, user)
			return f.endErr
		},
	})
	hash := sha256.Sum256([]byte(token))
	f.must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", ProvisioningHash: hash[:]}},
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
			Name: "other", ProvisioningHash: hash[:], ProvisionedSubject: "userName",
		}},
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "unprovisioned"}})
	return f
}

// must applies commands directly to the store, bypassing the hook intercept. It fails the test on an error.
func (f *fixture) must(cs ...raftfsm.Command) {
	f.t.Helper()
	for _, c := range cs {
		if _, err := f.Store.Apply(f.t.Context(), c); err != nil {
			f.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// do sends a SCIM request. path is relative to corp's SCIM base URL unless it begins with /idp/. header has name, value pairs.
func (f *fixture) do(method, path, body string, header ...string) *httptest.ResponseRecorder {
	f.t.Helper()
	if !strings.HasPrefix(path, "/idp/") {
		path = "/idp/corp/scim/v2" + path
	}
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+token)
	if body != "" {
		r.Header.Set("Content-Type", mediaType)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	f.server.ServeHTTP(w, r)
	return w
}

// want sends a request, checks the status of the response, and returns the decoded body.
func (f *fixture) want(status int, method, path, body string, header ...string) object {
	f.t.Helper()
	w := f.do(method, path, body, header...)
	if w.Code != status {
		f.t.Fatalf("%s %s: status %d, want %d: %s", method, path, w.Code, status, w.Body)
	}
	if w.Body.Len() == 0 {
		return nil
	}
	if got := w.Header().Get("Content-Type"); got != mediaType {
		f.t.Fatalf("%s %s: content type %q, want %q", method, path, got, mediaType)
	}
	o, err := parseBody(w.Body.Bytes())
	if err != nil {
		f.t.Fatalf("decode the response of %s %s: %v in %s", method, path, err, w.Body)
	}
	return o
}

// user provisions a user with the given name, and returns the id of the SCIM account.
func (f *fixture) user(name string) string {
	f.t.Helper()
	id, _ := f.want(http.StatusCreated, "POST", "/Users", `{"userName": "`+name+`", "externalId": "x-`+name+`"}`)["id"].(string)
	return id
}

func (f *fixture) scimUser(id string) *raftfsm.SCIMUser {
	f.t.Helper()
	a, ok := f.Read().SCIMUser(id)
	if !ok {
		f.t.Fatalf("account %s does not exist", id)
	}
	return a
}

// wantEnded checks which users were revoked since the last call.
func (f *fixture) wantEnded(users ...string) {
	f.t.Helper()
	if got, want := strings.Join(f.ended, " "), strings.Join(users, " "); got != want {
		f.t.Errorf("users whose access ended = %q, want %q", got, want)
	}
	f.ended = nil
}
