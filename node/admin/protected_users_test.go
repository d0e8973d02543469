package admin

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUsersAreProtectedUnlessTheClusterOptsOut(t *testing.T) {
	const absent = ""
	for _, test := range []struct {
		level       uint16
		spec        string
		isProtected bool
	}{
		{raftfsm.Level, absent, true},
		{raftfsm.Level, `{}`, true},
		{raftfsm.Level, `{"protectedUsers":false}`, false},
		{raftfsm.ReleasedLevel, `{}`, false},
		{raftfsm.ReleasedLevel, `{"protectedUsers":false}`, false},
		{raftfsm.ReleasedLevel, `{"protectedUsers":true}`, true},
	} {
		b := newBenchAt(t, test.level)
		if test.spec != absent {
			b.wants(b.put("/v1/clusters/default", test.spec), http.StatusCreated, "")
		}
		b.put("/v1/identityproviders/corp", `{"issuer":"https://corp.example","clientID":"gateway"}`)
		b.put("/v1/agents/Chat", `{"clients":["corp#chat"]}`)
		earlier := b.issue(`{"agent":"Chat","user":"corp#ann"}`)
		for _, r := range []request{
			{http.MethodPost, "/v1/tokens", `{"agent":"Chat","user":"corp#ann"}`},
			{http.MethodPost, "/v1/tokens/" + earlier.ID + "/rotate", `{}`},
			newPut("/v1/agents/Mine", "", `{"clients":["corp#mail-app"]}`),
			newPut("/v1/agents/Chat", "", `{}`),
		} {
			if got := b.send(wire.RoleOperator, r); (got.StatusCode == http.StatusForbidden) != test.isProtected || got.StatusCode > 403 {
				t.Errorf("%+v: %v = %d %s", test, r, got.StatusCode, got.body)
			}
		}
	}
}

func TestOperatorListsWorkloadsButNoApps(t *testing.T) {
	b := newBench(t)
	b.put("/v1/identityproviders/corp", `{"issuer":"https://corp.example","clientID":"gateway"}`)
	b.put("/v1/identityproviders/google", `{"issuer":"https://accounts.google.com","clientID":"gateway"}`)
	b.put("/v1/identityproviders/k8s", `{"issuer":"https://k8s.example","claims":{"agent":"sub"}}`)
	b.put("/v1/identityproviders/ci", `{"issuer":"https://ci.example","claims":{"agent":"project_id"}}`)
	b.put("/v1/identityproviders/both", `{"issuer":"https://both.example","clientID":"gateway","claims":{"agent":"job"}}`)
	for entry, status := range map[string]int{
		"k8s#anything": 200, "ci#42": 200, "google#117000000000000000001": 200, "corp#spiffe://corp.example/bot": 200,
		"corp#app": 403, "corp#42": 403, "app": 403, "https://app.example/client.json": 403, "both#nightly": 403, "later#app": 403,
		"google#1-a.apps.googleusercontent.com": 403,
	} {
		b.put("/v1/agents/A", `{"clients":["corp#kept"]}`)
		got := b.send(wire.RoleOperator, newPut("/v1/agents/A", "", `{"toolErrors":"result","clients":["`+entry+`","corp#kept"]}`))
		if got.StatusCode != status {
			t.Errorf("listing %s = %d %s, want %d", entry, got.StatusCode, got.body, status)
		}
	}
}
