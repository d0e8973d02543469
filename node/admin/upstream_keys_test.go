package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	clearKey     = "canary7Hq2mZ9xW4pL8vB3"
	clearKeyURL  = "https://a.fin.example/" + clearKey + "/mcp"
	clearKeySpec = `"url":"` + clearKeyURL + `","plainHeaders":{"X-Api-Key":"` + clearKey + `"}`
)

// wantsWithoutKey is wants for a response that must not repeat clearKey.
func (b *bench) wantsWithoutKey(got answer, status int, text string) {
	b.t.Helper()
	if b.wants(got, status, text); strings.Contains(got.body, clearKey) {
		b.t.Errorf("the response has the key: %s", got.body)
	}
}

func TestEveryRouteRefusesANewKeyInClear(t *testing.T) {
	b := newCompany(t, "fin")
	const path = "/v1/upstreams/fin-b"
	const pathKey = `"credential":{"grant":"static","path":[{"name":"key","value":"` + clearKey + `"}]}`
	for _, test := range [][2]string{
		{`{"url":"` + clearKeyURL + `"}`, "write the path as /{key}/mcp"},
		{`{"url":"https://a.fin.example","plainHeaders":{"X-Api-Key":"` + clearKey + `"}}`, "add {name: X-Api-Key, value:"},
		{`{"url":"https://a.fin.example/[hidden]/mcp"}`, "stands only for a key that is stored"},
		{`{"url":"https://a.fin.example/{{key}}",` + pathKey + `}`, "write {NAME}"},
		{`{"url":"https://a.fin.example/${key}",` + pathKey + `}`, "write {NAME}"},
	} {
		spec, want := test[0], test[1]
		d := document(path, spec)
		for _, role := range []wire.Role{wire.RoleOwner, "fin"} {
			b.wantsWithoutKey(b.do(role, http.MethodPut, path, d), http.StatusUnprocessableEntity, want)
			b.wantsWithoutKey(b.do(role, http.MethodPost, wire.PathChanges, changeBody("", d)), http.StatusUnprocessableEntity, want)
		}
		b.wantsWithoutKey(b.do(wire.RoleViewer, http.MethodPut, path+"?dryRun=true", d), http.StatusUnprocessableEntity, want)
		b.wantsWithoutKey(b.do(wire.RoleOwner, http.MethodPost, "/v1/apply", `{"documents":[`+d+`]}`), http.StatusOK, want)
	}
	b.wantsHidden("canary")
	b.wants(b.put(path, `{"url":"https://a.fin.example/550e8400-e29b-41d4-a716-446655440000"}`), http.StatusCreated, "may have a key")
}

func TestKeyThatIsStoredInClearStaysAndIsShownOnlyToWriters(t *testing.T) {
	b := newCompany(t, "fin", "ops")
	const path = "/v1/upstreams/fin-b"
	b.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "fin-b", URL: clearKeyURL, Grant: raftfsm.GrantNone, PlainHeaders: map[string]string{"X-Api-Key": clearKey},
	}})
	b.wants(b.put(path, `{`+clearKeySpec+`}`), http.StatusOK, "unchanged")
	b.wants(b.put(path, `{"pin":true,`+clearKeySpec+`}`), http.StatusOK, `"changed"`)
	b.wants(b.put(path, `{`+strings.ReplaceAll(clearKeySpec, "canary", "other")+`}`), http.StatusUnprocessableEntity, "has a key in its path")
	for _, writer := range []wire.Role{wire.RoleOperator, "fin"} {
		b.wants(b.do(writer, http.MethodGet, path, ""), http.StatusOK, clearKeyURL)
	}
	for _, reader := range []wire.Role{wire.RoleViewer, wire.RoleAuditor, "ops"} {
		for _, read := range []string{path, "/v1/upstreams", "/v1/revisions?documents=true"} {
			b.wantsWithoutKey(b.do(reader, http.MethodGet, read, ""), http.StatusOK, "/[hidden]/mcp")
		}
	}
	b.wantsWithoutKey(b.do(wire.RoleViewer, http.MethodGet, "/v1/warnings", ""), http.StatusOK, "/spec/plainHeaders/X-Api-Key")

	exported := strings.ReplaceAll(clearKeySpec, clearKey, raftfsm.Hidden)
	b.wants(b.put(path, `{"pin":true,`+exported+`}`), http.StatusOK, "unchanged")
	edited := document(path, `{`+exported+`}`)
	b.wantsWithoutKey(b.do(wire.RoleViewer, http.MethodPut, path+"?dryRun=true", edited), http.StatusOK, `"changed"`)
	for _, preview := range []string{wire.PathChanges, "/v1/apply"} {
		for _, role := range []wire.Role{wire.RoleViewer, wire.RoleOwner} {
			b.wantsWithoutKey(b.do(role, http.MethodPost, preview+"?dryRun=true", `{"documents":[`+edited+`]}`), http.StatusOK, "/[hidden]/mcp")
		}
	}
	withOAuth := document(path, `{"credential":{"grant":"authorization_code"},`+exported+`}`)
	b.wantsWithoutKey(b.do(wire.RoleViewer, http.MethodPut, path+"?dryRun=true", withOAuth), http.StatusUnprocessableEntity, "spec.url")

	rollBack := func() answer {
		var history wire.List[wire.Revision]
		b.read("/v1/revisions", &history)
		return b.do(wire.RoleOwner, http.MethodPost, "/v1/revisions/"+history.Items[0].ID+"/rollback", "{}")
	}
	b.wantsWithoutKey(rollBack(), http.StatusOK, `"outcome":"changed"`)
	if u, _ := b.store.Read().Upstream("fin-b"); u.Pin || u.URL != clearKeyURL || u.PlainHeaders["X-Api-Key"] != clearKey {
		t.Errorf("after the rollback the upstream is %+v, want it without the pin and with its keys", u)
	}
	b.wants(b.put(path, `{"url":"https://a.fin.example/mcp"}`), http.StatusOK, `"changed"`)
	b.wantsWithoutKey(rollBack(), http.StatusOK, "needs a secret that is no longer stored")
}

func TestStoredURLWithAForeignPlaceholderStillApplies(t *testing.T) {
	b := newBench(t)
	const address = "https://u.example/${key}"
	b.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: address, Grant: raftfsm.GrantNone}})
	b.wants(b.put("/v1/upstreams/u", `{"url":"`+address+`","pin":true}`), http.StatusOK, "write {NAME}")
	withKey := `{"url":"` + address + `","credential":{"grant":"static","path":[{"name":"key","value":"` + clearKey + `"}]}}`
	b.wants(b.put("/v1/upstreams/u", withKey), http.StatusUnprocessableEntity, "write {NAME}")
}

func TestPlaceholderInTheQueryIsRefused(t *testing.T) {
	b := newBench(t)
	for _, value := range []string{"{key}", "${key}", "{{key}}"} {
		b.wants(b.put("/v1/upstreams/u", `{"url":"https://u.example/mcp?apiKey=`+value+`&v=2"}`), 422, "placeholder in its query")
	}
}
