package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestUsersPagesDoNotShowWhyATokenEndpointFailed(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	defer endpoint.Close()
	p.apply("Upstream", "upstreams/crm", `{"url":"`+p.crm.URL+`/mcp","credential":{"grant":"client_credentials",`+
		`"tokenURL":"`+endpoint.URL+`","clientID":"gateway","clientSecret":"a secret of the client"}}`)
	p.call(f, p.token("corp#alice").Token, "t")
	denial := f.records(audit.Filter{User: "corp#alice", Decision: auditrecord.Denied})[0]
	assertThat(t, "the cause in the record", strings.Contains(denial.Reason, "status 502"), denial.Reason)

	b := newBrowser(t, p.idp, f)
	for path, want := range map[string]string{"/calls": "could not sign in to this server", "/servers?name=crm": "not working"} {
		shown := b.open(path)
		b.assertPage(shown, http.StatusOK, want)
		assertThat(t, "no cause at "+path, !strings.Contains(shown.text, "status 502"), shown.text)
	}
}

func TestUsersPagesExplainAPolicysDenialButNotAChecksFailure(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	scanner := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	defer scanner.Close()
	p.apply("Upstream", "upstreams/crm", `{"url":"`+p.crm.URL+`/mcp"}`)
	p.apply("Check", "checks/scanner", `{"url":"`+scanner.URL+`","upstreams":["crm"],"of":"arguments"}`)
	p.apply("Policy", "policies/no-purge", `{"deny":[{"agents":["A"],"tools":["crm/purge"]}]}`)
	token := p.token("corp#alice").Token
	p.call(f, token, "t")
	p.call(f, token, "purge")
	denial := f.records(audit.Filter{Item: "t", Decision: auditrecord.Denied})[0]
	assertThat(t, "the cause in the record", strings.Contains(denial.Reason, "status 502"), denial.Reason)

	b := newBrowser(t, p.idp, f)
	shown := b.open("/calls")
	b.assertPage(shown, http.StatusOK, "is not allowed to call the tool crm/purge")
	b.assertPage(shown, http.StatusOK, denial.ID)
	assertThat(t, "no cause on the page", !strings.Contains(shown.text, "status 502"), shown.text)
}

func TestUserFindsHerEditorsFailedHandshakeAmongHerCalls(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	b := newBrowser(t, p.idp, f)
	token := p.token("corp#alice").Token
	keyed := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, _ *upstreamRequest) { w.WriteHeader(http.StatusUnauthorized) })
	for _, test := range []struct{ spec, reason string }{
		{`{"url":"` + keyed.URL + `","credential":{"grant":"static","header":{"name":"X-Key","value":"a-wrong-key"}}}`, "refused access"},
		{`{"url":"` + unreachableURL + `"}`, "could not be reached"},
	} {
		p.apply("Upstream", "upstreams/crm", test.spec)
		var id string
		for range 8 {
			params := `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`
			_, body := f.do(p.rt, f.legacy("crm", "", "0", "initialize", params, "Authorization", "Bearer "+token))
			id = decode(t, body).Error.Data.RequestID
		}
		f.waitFor("the latest handshake on the page", func() bool { return id != "" && strings.Contains(b.open("/calls").text, id) })
		shown := b.open("/calls").text
		assertThat(t, "one line that says "+test.reason, strings.Count(shown, test.reason) == 1, shown)
	}
}
