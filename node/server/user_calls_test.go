package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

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
	denial := f.records(audit.Filter{User: "corp#alice", Decision: audit.Denied})[0]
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
	denial := f.records(audit.Filter{Item: "t", Decision: audit.Denied})[0]
	assertThat(t, "the cause in the record", strings.Contains(denial.Reason, "status 502"), denial.Reason)

	b := newBrowser(t, p.idp, f)
	shown := b.open("/calls")
	b.assertPage(shown, http.StatusOK, "is not allowed to call the tool crm/purge")
	b.assertPage(shown, http.StatusOK, denial.ID)
	assertThat(t, "no cause on the page", !strings.Contains(shown.text, "status 502"), shown.text)
}
