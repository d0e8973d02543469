package adminconsole

import (
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// submitSection applies a submitted form to a resource with the given spec. It returns the new spec and the preview's sentences.
func submitSection(t *testing.T, id, spec, submitted string) (edited, preview string) {
	t.Helper()
	section, _ := findSection(id)
	stored, err := manifest.Decode([]byte(`{"apiVersion":"sallyport/v1","kind":"` + string(section.kind) + `","spec":` + spec + `}`))
	if err != nil {
		t.Fatal(err)
	}
	form, err := url.ParseQuery(submitted)
	if err != nil {
		t.Fatal(err)
	}
	q := &request{r: &http.Request{Form: form}, team: &manifest.Team{}} // a team's form does not read the cluster's settings
	f := sectionForm{formSection: section, draft: &client.Draft{Resource: stored}}
	if err := f.buildControls(q, true); err != nil {
		t.Fatal(err)
	}
	if len(f.builder.mistakes) > 0 {
		return "", f.builder.mistakes.Error()
	}
	assignments, sentences, err := f.collectChanges()
	if err != nil {
		t.Fatal(err)
	}
	document, err := manifest.Edit(stored, assignments...)
	if err != nil {
		t.Fatal(err)
	}
	return specOf(t, document.Resource), strings.Join(sentences, " ")
}

func TestFormChangesOnlyWhatWasEdited(t *testing.T) {
	const (
		keyed = `{"url":"u","credential":{"grant":"static","headers":[{"name":"A","value":{"set":true}},{"name":"B","value":{"set":true}}]}}`
		names = "credential.grant=static&credential.headers.0.name=A&credential.headers.1.name=B&"
		vault = `{"url":"u","clientKey":{"valueFrom":{"vault":{"path":"kv/a","key":"k"}}}}`
	)
	for _, c := range []struct{ name, section, spec, form, want, preview string }{
		{"stored secrets stay", "credential", keyed, names, keyed, ""},
		{
			"one secret of a list is replaced", "credential", keyed, names + "credential.headers.1.value=new",
			`{"name":"A","value":{"set":true}},{"name":"B","value":"new"}`, "Value: a new value. A rollback would ask",
		},
		{
			"an entry is removed and another added", "credential", keyed,
			names + "credential.headers.0:remove=on&credential.headers.2.name=C&credential.headers.2.value=c",
			`[{"name":"B","value":{"set":true}},{"name":"C","value":"c"}]`, "This removes the header “Name: A; Value: set”.",
		},
		{
			"another grant drops the fields that it refuses", "credential",
			`{"url":"u","credential":{"grant":"authorization_code","omitResource":true,"tokenHeader":{"name":"T"},"scopes":["a"]}}`,
			"credential.grant=static&credential.scopes=b&credential.header.name=K&credential.header.value=k",
			`"credential":{"grant":"static","header":{"name":"K","value":"k"}}}`, "does not use: Scopes, Send no resource parameter",
		},
		{"a secret from Vault stays", "certificates", vault, "clientKey:vaultPath=kv/a&clientKey:vaultKey=k", vault, ""},
		{"a secret moves in Vault", "certificates", vault, "clientKey:vaultPath=kv/b&clientKey:vaultKey=k", `"kv/b"`, "from kv/b in Vault"},
		{
			"a secret is removed", "role-options", `{"approvalWebhook":{"set":true},"protected":true}`, "protected=true&approvalWebhook:remove=on",
			`{"protected":true}`, "no longer set",
		},
		{
			"a rule keeps the decimal places and the fields that were not edited", "allow",
			`{"allow":[{"tools":["a/b"],"arguments":{"x.y":{"max":99.50}}}]}`,
			"allow.0.tools=a/c&allow.0.arguments.0:key=x.y&allow.0.arguments.0.max=99.50&allow.0.approval.by=user",
			`{"allow":[{"tools":["a/c"],"arguments":{"x.y":{"max":99.50}},"approval":{"by":"user"}}]}`, "Tools: a/c. This removes a/b.",
		},
		{
			"an exception is limited to the time after a call", "deny", `{"deny":[{"tools":["a/b"]}]}`,
			"deny.0.tools=a/b&deny.0.after.tools=hr/*&deny.0.after.within=1h", `"after":{"tools":["hr/*"],"within":"1h`, "afterwards: 1h.",
		},
		{
			"a parameter can be empty", "exchange", `{"url":"u","credential":{"grant":"token_exchange"}}`, "credential.tokenParams.0:key=type",
			`"tokenParams":{"type":""}`, "This adds the parameter “type”.",
		},
		{"a key is given twice", "methods", `{"methods":{"a":["m"]}}`, "methods.0:key=a&methods.0.value=m&methods.1:key=a", "", "listed twice"},
		{"a default of true is switched off", "apps", `{}`, "", `{"clientDocuments":"no"}`, "by a URL: no."},
		{"a duration becomes an allowance", "outages", `{"onStale":"refuse"}`, "onStale=10m", `{"onStale":{"serve":"10m`, ": 10m."},
		{
			"an unticked object goes with its fields", "assertion", `{"url":"u","credential":{"assertion":{"claims":["email"]}}}`,
			"credential.assertion.claims=groups", `{"url":"u"}`, "who is calling: no.",
		},
		{
			"names are split at commas and lines", "redaction", `{"classes":["email"]}`, "classes=email&tools=get,+list,%0D%0Afind&upstreams=a,b",
			`"upstreams":["a","b"],"tools":["get","list","find"]`, "get, list",
		},
		{
			"items that can have a comma are not", "redaction", `{"classes":["email"]}`, "classes=email&fields=$['a','b']%0D%0A$.c",
			`"fields":["$['a','b']","$.c"]`, "$.c",
		},
		{"nor is a stored name", "redaction", `{"tools":["a,b"],"classes":["email"]}`, "classes=email&tools=a,b", `"tools":["a,b"]`, ""},
		{
			"a list names what it loses", "redaction", `{"classes":["email","phone"]}`, "classes=email", `"classes":["email"]`,
			"Data to hide: Email addresses. This removes Phone numbers.",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, preview := submitSection(t, c.section, c.spec, c.form)
			if !strings.Contains(got, c.want) {
				t.Errorf("the spec is %s, want it to contain %s", got, c.want)
			}
			if !strings.Contains(preview, c.preview) || (c.preview == "" && preview != "") {
				t.Errorf("the preview says %q, want %q", preview, c.preview)
			}
		})
	}
}

func specOf(t *testing.T, r manifest.Resource) string {
	text, err := manifest.Reveal(r)
	if err != nil {
		t.Fatal(err)
	}
	var document struct{ Spec json.RawMessage }
	if err := json.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	// Reveal writes every false, although only that of clientDocuments differs from an absent field.
	return regexp.MustCompile(`,"\w+":false|"registration":false,`).ReplaceAllString(
		strings.Replace(string(document.Spec), `"clientDocuments":false`, `"clientDocuments":"no"`, 1), "")
}

func TestFormShowsUsersAsProtectedOnlyOnceThatIsTheDefault(t *testing.T) {
	held := &wire.PendingUpgrade{Unavailable: raftfsm.DescribeFeaturesAbove(raftfsm.ReleasedLevel)}
	for pending, want := range map[*wire.PendingUpgrade]bool{nil: true, held: false} {
		section, _ := findSection("protection")
		q := &request{r: &http.Request{}}
		q.Node.PendingUpgrade = pending
		f := sectionForm{formSection: section, draft: &client.Draft{Resource: manifest.ClusterOf(&raftfsm.Settings{})}}
		if err := f.buildControls(q, false); err != nil {
			t.Fatal(err)
		}
		if got := f.controls[len(f.controls)-1].Has("true"); got != want {
			t.Errorf("with the pending upgrade %v, the box is ticked = %t, want %t", pending, got, want)
		}
	}
}
