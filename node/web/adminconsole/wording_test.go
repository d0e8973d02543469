package adminconsole

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

func TestAPITextsNameLabelsAndPagesInsteadOfPathsAndCommands(t *testing.T) {
	aboutServer := wording{kind: manifest.KindUpstream, namesBareFields: true}
	for _, c := range []struct {
		wording    wording
		text, want string
	}{
		{wording{}, "calls fail until spec.publicURL is set.", "calls fail until “Public URL” is set."},
		{wording{kind: manifest.KindCheck}, "check its spec.url", "check its “URL of the service”"},
		{wording{}, "1 stored secret (spec.credential.header.value)", "1 stored secret (“Complete header value”)"},
		{aboutServer, "check/scan: spec.url: is wrong", "check/scan: “URL of the service”: is wrong"},
		{wording{}, "spec.allow.1.tools.0: matches nothing", "“Rules, rule 2”: matches nothing"},
		{aboutServer, "needs clientID: or set userData: true", "needs “Client id”: or set “The server holds personal data”"},
		{aboutServer, `"a spec.url" is at https://spec.url/<b>`, "&#34;a spec.url&#34; is at https://spec.url/&lt;b&gt;"},
		{wording{kind: manifest.KindUpstream}, "agent clientID wrote `x`", "agent clientID wrote `x`"},
		{
			wording{},
			"suspended until `sallyport admit user 'corp#a&b'`",
			`suspended until you use <a href="/console/users/show?id=corp%23a%26b">Allow sign-in again</a>`,
		},
		{
			wording{subject: "corp#a"},
			"Run `sallyport revoke user`.",
			`Use <a href="/console/users/show?id=corp%23a">Sign out and disconnect accounts</a>.`,
		},
		{wording{}, "with `sallyport set server crm --key HEADER`", `with <a href="/console/upstreams/key?name=crm">Replace key</a>`},
		{wording{}, "run `sallyport node recover`", `run <code class="name">sallyport node recover</code>`},
	} {
		if got := string(c.wording.format(c.text)); got != c.want {
			t.Errorf("%q is shown as %q, want %q", c.text, got, c.want)
		}
	}
}
