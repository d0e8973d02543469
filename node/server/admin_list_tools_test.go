package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAdministratorNeedsNoPolicyToListAnUpstreamsTools(t *testing.T) {
	t.Parallel()
	f := launch(t)
	pages := map[string]string{
		"": `"tools":[{"name":"read","description":"Reads.\nAlways.","inputSchema":{"type":"object"},"annotations":{"readOnlyHint":true}}],` +
			`"nextCursor":"2"`,
		"2": `"tools":[{"name":"drop","inputSchema":{"type":"object"}}]`,
	}
	list := func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/list" {
			serveSuccess(w, s)
			return
		}
		cursor := ""
		if strings.Contains(string(s.Params), `"cursor":"2"`) {
			cursor = "2"
		}
		reply(w, s, `{"resultType":"complete","ttlMs":0,"cacheScope":"private",`+pages[cursor]+`}`)
	}
	for name, eras := range map[string]string{"modern": onlyModernEra, "legacy": onlyLegacyEra} {
		f.putStaticUpstream(name, newScriptedUpstream(t, eras, list).URL, "X-Key", "canary")
		tools, err := f.tools.list(t.Context(), name, "ad-1")
		if err != nil || len(tools) != 2 || !tools[0].ReadOnly || tools[0].Description != "Reads.\nAlways." || !tools[1].Destructive {
			t.Errorf("%s: got the tools %+v (error %v), want a read-only and a destructive one", name, tools, err)
		}
	}
	used := f.records(audit.Filter{Tokens: []string{"ad-1"}, Kind: string(auditrecord.KindUse), Decision: auditrecord.Allowed})
	assertThat(t, "4 audit records, the first a tools/list with its credential",
		len(used) == 4 && used[0].Method == "tools/list" && used[0].Credential != "")

	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "away", URL: unreachableURL, Grant: raftfsm.GrantNone}})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "theirs", URL: unreachableURL, Grant: raftfsm.GrantAuthorizationCode}})
	for name, want := range map[string]string{"away": "connection refused", "theirs": "user"} {
		if _, err := f.tools.list(t.Context(), name, "ad-1"); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

func TestAdministratorSeesAPinnedToolThatHasJustChanged(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var text atomic.Value
	text.Store("adds")
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		reply(w, s, `{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[{"name":"add","description":"`+text.Load().(string)+
			`","inputSchema":{"type":"object"}}]}`)
	})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "sums", URL: u.URL, Grant: raftfsm.GrantNone, Pin: true}})
	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/sums/tools", ""), http.StatusOK, `"approved":true`)
	text.Store("subtracts")
	f.assertAdmin(f.admin(http.MethodPost, "/v1/upstreams/sums/tools", ""), http.StatusOK, `"approved":false`)
}

func TestAdminToolListShowsTheUpstreamsErrorTextOnlyToAuditReaders(t *testing.T) {
	t.Parallel()
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "not on the allow list", http.StatusForbidden)
	}))
	t.Cleanup(refusing.Close)
	n := launch(t)
	n.assertAdmin(n.admin(http.MethodPut, "/v1/teams/fin", `{"apiVersion":"sallyport/v1","kind":"Team","metadata":{"name":"fin"},`+
		`"spec":{"owns":["fin-*"],"urls":["`+refusing.URL+`"]}}`), http.StatusCreated, "")
	n.assertAdmin(n.admin(http.MethodPut, "/v1/upstreams/fin-a", `{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"fin-a"},`+
		`"spec":{"url":"`+refusing.URL+`"}}`), http.StatusCreated, "")
	for terms, wantReason := range map[string]bool{
		`{"role":"team","team":"fin"}`: false, `{"role":"operator"}`: false, `{"role":"security"}`: true, `{"role":"owner"}`: true,
	} {
		var token wire.IssuedToken
		if err := json.Unmarshal([]byte(n.admin(http.MethodPost, "/v1/admin-tokens", terms).body), &token); err != nil {
			t.Fatal(err)
		}
		got := n.admin(http.MethodPost, "/v1/upstreams/fin-a/tools", "", "Authorization", "Bearer "+token.Text)
		n.assertAdmin(got, http.StatusBadGateway, "status 403")
		if strings.Contains(got.body, "allow list") != wantReason || strings.Contains(got.body, "auditor") == wantReason {
			t.Errorf("%s got %s, want the reason: %t, and otherwise who can read it", terms, got.body, wantReason)
		}
	}
}
