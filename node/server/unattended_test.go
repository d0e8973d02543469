package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestUnattendedNodeJoinsWithATokenFile_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	create := func(path, body string) string {
		var i issued
		if err := json.Unmarshal([]byte(f.assertAdmin(f.admin(http.MethodPost, path, body), http.StatusCreated, "").body), &i); err != nil {
			t.Fatal(err)
		}
		return i.Token
	}
	f.assertAdmin(f.admin(http.MethodPost, "/v1/join-tokens", `{"role":"voter","uses":2}`), http.StatusUnprocessableEntity, "edges")
	f.assertAdmin(f.admin(http.MethodPost, "/v1/join-tokens", `{"role":"edge","uses":2,"ttl":"90d"}`), http.StatusCreated, `"uses":2`)

	backup := []string{"Authorization", "Bearer " + create("/v1/admin-tokens", `{"role":"backup","name":"job"}`)}
	f.assertAdmin(f.admin(http.MethodGet, wire.PathBackup, "", backup...), http.StatusOK, "")
	for _, path := range []string{"/v1/agents", "/v1/status", wire.PathRestore, wire.PathAudit} {
		f.assertAdmin(f.admin(http.MethodGet, path, "", backup...), http.StatusForbidden, "")
	}
	f.assertAdmin(f.admin(http.MethodPut, "/v1/agents/A?dryRun=true", "{}", backup...), http.StatusForbidden, "")

	security := []string{"Authorization", "Bearer " + create("/v1/admin-tokens", `{"role":"security","name":"ann"}`)}
	settings := func(spec string, header ...string) adminResponse {
		return f.admin(
			http.MethodPut, "/v1/clusters/default", `{"apiVersion":"sallyport/v1","kind":"Cluster","metadata":{"name":"default"},"spec":`+spec+`}`,
			header...,
		)
	}
	f.assertAdmin(settings(`{"podVoters":5}`, security...), http.StatusForbidden, "podVoters")
	f.assertAdmin(settings(`{"podVoters":0}`), http.StatusCreated, `"podVoters":0`)
	f.assertAdmin(settings(`{"podVoters":0,"registration":true}`, security...), http.StatusOK, "")
	f.assertAdmin(f.admin(http.MethodDelete, "/v1/clusters/default", "", security...), http.StatusForbidden, "podVoters")

	// testConfig allows the node to bootstrap a new cluster. With the join settings below, it must join the existing one instead.
	b := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	b.cfg.Name, b.cfg.Join, b.cfg.JoinTokenFile = "b", f.ClusterAddr(), filepath.Join(t.TempDir(), "token")
	b.cfg.TLSNames, b.cfg.MetricsListen = "Gateway.example", "127.0.0.1:0"
	if err := os.WriteFile(b.cfg.JoinTokenFile, []byte(create("/v1/join-tokens", `{"role":"voter"}`)+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	b.restart()
	f.assertAdmin(f.admin(http.MethodGet, "/v1/members", ""), http.StatusOK, `"id":"b--`)
	b.waitFor("a certificate with the name", func() bool { return b.certs.Load().Leaf().VerifyHostname("gateway.example") == nil })

	address := regexp.MustCompile(`"metrics and health are served","address":"([^"]+)"`).FindStringSubmatch(b.logs.String())[1]
	for path, want := range map[string]int{"/metrics": http.StatusOK, "/healthz": http.StatusOK, "/debug/pprof/": http.StatusNotFound} {
		r := httptest.NewRequest(http.MethodGet, "http://"+address+path, nil)
		if resp, _ := b.do(&http.Transport{DisableKeepAlives: true}, r); resp.StatusCode != want {
			t.Errorf("%s: got %s, want %d", path, resp.Status, want)
		}
	}
}
