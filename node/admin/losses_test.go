package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestResponsesReportWhatAChangeDestroysAsBothTextAndStructuredValues(t *testing.T) {
	const want = `"destroys":["1 connected account after 7 days"],"losses":[{"kind":"connected_account","count":1,"setAside":true}]`
	for _, c := range []struct{ method, path, body string }{
		{http.MethodPost, wire.PathChanges, changeBody("", movedUpstream())},
		{http.MethodPut, "/v1/upstreams/u", movedUpstream()},
	} {
		b := newBench(t)
		b.connect("rt")
		b.wants(b.do(wire.RoleOwner, c.method, c.path+"?dryRun=true", c.body), http.StatusOK, want)
		b.wants(b.do(wire.RoleOwner, c.method, c.path, c.body), http.StatusOK, want)
		b.wants(b.do(wire.RoleOwner, http.MethodGet, wire.PathRevisions, ""), http.StatusOK, want)
	}
}

func TestChangeReportsTheSecretsThatItDestroys(t *testing.T) {
	const (
		secret   = `"a-secret-of-more-than-32-characters"`
		provider = `{"issuer":"https://login.example","clientID":"c",`
	)
	headers := func(first, second string) string {
		return `{"url":"https://u.example","credential":{"grant":"static","headers":[` +
			`{"name":"` + first + `","value":` + secret + `},{"name":"` + second + `","value":` + secret + `}]}}`
	}
	b := newBench(t)
	for _, c := range []struct{ path, before, after, want string }{
		{"/v1/upstreams/reordered", headers("X-A", "X-B"), headers("x-b", "X-A"), ""},
		{"/v1/upstreams/swapped", headers("X-A", "X-B"), headers("X-C", "X-B"), "spec.credential.headers.X-A"},
		{"/v1/upstreams/query", `{"url":"https://u.example?key=a"}`, `{"url":"https://u.example?site=b"}`, "spec.url?key"},
		{"/v1/roles/r", `{"approvalWebhook":"https://hooks.example/a"}`, `{}`, "spec.approvalWebhook"},
		{
			"/v1/identityproviders/p", provider + `"provisioning":{"token":` + secret + `}}`, provider + `"clientSecret":` + secret + `}`,
			"spec.provisioning.token",
		},
	} {
		b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document(c.path, c.before)))
		var fields []string
		for _, l := range b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document(c.path, c.after))).Items[0].Losses {
			fields = append(fields, l.Fields...)
		}
		if got := strings.Join(fields, " "); got != c.want {
			t.Errorf("%s loses the secrets %q, want %q", c.path, got, c.want)
		}
	}
}
