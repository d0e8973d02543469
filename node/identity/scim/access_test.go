package scim

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const deactivation = `{"Operations": [{"op": "replace", "path": "active", "value": "False"}]}`

func (f *fixture) disabled(user string) bool {
	f.t.Helper()
	u, ok := f.Read().User(user)
	if !ok {
		f.t.Fatalf("user %s does not exist", user)
	}
	return u.Disabled
}

// The test covers each way in which a provider can deactivate a user, and also a repetition of each request.
func TestSCIMDeactivationRevokesTheUsersAccessBeforeResponding(t *testing.T) {
	for _, request := range []struct {
		method, body string
		status       int
	}{
		{"PATCH", deactivation, http.StatusOK},
		{"PUT", `{"userName": "bob", "active": false}`, http.StatusOK},
		{"DELETE", "", http.StatusNoContent},
	} {
		t.Run(request.method, func(t *testing.T) {
			f := newFixture(t)
			id := f.user("bob")
			f.wantEnded()
			if f.disabled("corp#x-bob") {
				t.Fatal("a new user is disabled")
			}
			f.server.end = func(_ context.Context, user, _ string, _ int64) error {
				if !f.disabled(user) {
					t.Error("the user was disabled before the change was stored")
				}
				f.ended = append(f.ended, user)
				return f.endErr
			}
			f.endErr = errors.New("a node does not answer")
			for range 2 {
				w := f.do(request.method, "/Users/"+id, request.body)
				if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" {
					t.Fatalf("response = %d with headers %v, want 503 with Retry-After", w.Code, w.Header())
				}
				f.wantEnded("corp#x-bob")
			}
			if !strings.Contains(f.log.String(), "a node does not answer") {
				t.Errorf("the log does not give the reason: %s", &f.log)
			}
			f.endErr = nil
			f.want(request.status, request.method, "/Users/"+id, request.body)
			f.wantEnded("corp#x-bob")
			if !f.disabled("corp#x-bob") {
				t.Error("the user was enabled again, want them to stay disabled")
			}
		})
	}
}

// Without a quorum, the user's access is still revoked, and the response asks the provider to retry.
func TestDeactivationRevokesAccessEvenWithoutQuorum(t *testing.T) {
	f := newFixture(t)
	id := f.user("bob")
	f.intercept = func(raftfsm.Command) error { return errors.New("no leader") }
	for _, request := range [][2]string{{"PATCH", deactivation}, {"PUT", `{"userName": "bob", "active": false}`}, {"DELETE", ""}} {
		f.want(http.StatusServiceUnavailable, request[0], "/Users/"+id, request[1])
		f.wantEnded("corp#x-bob")
	}
	f.want(http.StatusServiceUnavailable, "PATCH", "/Users/"+id, `{"Operations": [{"op": "add", "path": "title", "value": "x"}]}`)
	f.want(http.StatusServiceUnavailable, "POST", "/Users", `{"userName": "eve", "externalId": "x-eve"}`)
	f.wantEnded()
	if !f.scimUser(id).Active {
		t.Error("the account changed without a quorum")
	}
}

func TestDeactivationRevokesAccessEvenIfTheClientDisconnects(t *testing.T) {
	f := newFixture(t)
	id := f.user("bob")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := httptest.NewRequestWithContext(ctx, "PATCH", "/idp/corp/scim/v2/Users/"+id, strings.NewReader(deactivation))
	r.Header.Set("Authorization", "Bearer "+token)
	f.server.ServeHTTP(httptest.NewRecorder(), r)
	f.wantEnded("corp#x-bob")
	if f.scimUser(id).Active {
		t.Error("the account is still active after the client disconnected")
	}
}

func TestPartlyInvalidSCIMRequestStillDeactivatesTheUser(t *testing.T) {
	for name, request := range map[string][2]string{
		"an unknown operation": {"PATCH", `{"Operations": [{"op": "frobnicate"}, {"op": "replace", "value": {"active": false}}]}`},
		"a name that is taken": {"PATCH", `{"Operations": [{"op": "replace", "value": {"active": false, "userName": "eve"}}]}`},
		"no name":              {"PUT", `{"active": "False", "userName": ""}`},
		"a subject of another": {"PUT", `{"active": false, "userName": "bob", "externalId": "x-eve"}`},
		"too much": {
			"PATCH", `{"Operations": [{"op": "add", "value": {"active": false, "title": "` + strings.Repeat("x", maxUserBytes) + `"}}]}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			id := f.user("bob")
			f.user("eve")
			for range 2 {
				f.want(http.StatusOK, request[0], "/Users/"+id, request[1])
				f.wantEnded("corp#x-bob")
			}
			if a := f.scimUser(id); a.Active || a.UserName != "bob" || a.User != "corp#x-bob" {
				t.Errorf("account = %+v, want it inactive and otherwise unchanged", a)
			}
			// Invalid content is tolerated only in a deactivation. With "active" changed to true, the request must be refused.
			active := strings.NewReplacer(`"active": false`, `"active": true`, `"active": "False"`, `"active": true`).Replace(request[1])
			if w := f.do(request[0], "/Users/"+id, active); w.Code/100 != 4 {
				t.Errorf("status %d for %.100s, want 4xx", w.Code, active)
			}
		})
	}
}

func TestLinkingASCIMAccountToAnotherUserRevokesThePreviousUser(t *testing.T) {
	f := newFixture(t)
	id := f.user("bob")
	f.want(http.StatusOK, "PATCH", "/Users/"+id, `{"Operations": [{"op": "replace", "path": "externalId", "value": "y"}]}`)
	f.wantEnded("corp#x-bob")
	if !f.disabled("corp#x-bob") || f.disabled("corp#y") {
		t.Error("want corp#x-bob disabled and corp#y enabled after the remapping")
	}
	f.want(http.StatusOK, "PUT", "/Users/"+id, `{"userName": "bob", "externalId": null}`)
	f.wantEnded("corp#y")
	if a := f.scimUser(id); a.User != "" || a.ExternalID != "" || !a.Active {
		t.Errorf("account = %+v, want it active, without a user or externalId", a)
	}
	f.want(http.StatusCreated, "POST", "/Users", `{"userName": "eve", "externalId": "e", "active": false}`)
	f.wantEnded("corp#e")

	other := f.want(http.StatusCreated, "POST", "/idp/other/scim/v2/Users", `{"userName": "bob"}`)
	if a := f.scimUser(other["id"].(string)); a.User != "other#bob" {
		t.Errorf("account = %+v, want the user other#bob", a)
	}
}

// Revoked access stays revoked, whether the provider reactivates the old account or creates a new one.
func TestReactivationRestoresNoRevokedAccess(t *testing.T) {
	f := newFixture(t)
	id := f.user("bob")
	f.want(http.StatusOK, "PATCH", "/Users/"+id, deactivation)
	revoked := func() uint64 {
		u, _ := f.Read().User("corp#x-bob")
		return u.RevokedIndex
	}
	before := revoked()
	f.want(http.StatusOK, "PATCH", "/Users/"+id, `{"Operations": [{"op": "replace", "path": "active", "value": true}]}`)
	if f.disabled("corp#x-bob") || before == 0 || revoked() != before {
		t.Errorf("RevokedIndex went from %d to %d, want it set and unchanged, and the user enabled", before, revoked())
	}
	f.want(http.StatusNoContent, "DELETE", "/Users/"+id, "")
	f.user("bob")
	if f.disabled("corp#x-bob") || revoked() <= before {
		t.Errorf("RevokedIndex went from %d to %d, want it raised, and the user enabled", before, revoked())
	}
}

func TestSCIMDeactivationUsesTheProvidersConfiguredGracePeriod(t *testing.T) {
	f := newFixture(t)
	id := f.user("bob")
	stored, _ := f.Read().IdentityProvider("corp")
	p := *stored
	p.ProvisioningGrace = 500
	f.must(&raftfsm.PutIdentityProvider{Provider: p})
	var inSCIMUser, inRevocation int64
	f.server.now = func() time.Time { return time.UnixMilli(1000) }
	f.intercept = func(c raftfsm.Command) error {
		inSCIMUser = c.(*raftfsm.PutSCIMUser).AsideUntil
		return nil
	}
	f.server.end = func(_ context.Context, _, _ string, asideUntil int64) error {
		inRevocation = asideUntil
		return nil
	}
	f.want(http.StatusOK, "PATCH", "/Users/"+id, deactivation)
	if inSCIMUser != 1500 || inRevocation != 1500 {
		t.Errorf("the deadline is %d in the account's write and %d in the revocation, want 1500 in both", inSCIMUser, inRevocation)
	}
}
