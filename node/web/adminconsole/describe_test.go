package adminconsole

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func parseResource(t *testing.T, kind, spec string) manifest.Resource {
	t.Helper()
	documents, err := manifest.ParseYAML("", []byte("apiVersion: sallyport/v1\nkind: "+kind+"\nmetadata: {name: x}\nspec: {"+spec+"}"))
	if err != nil {
		t.Fatal(err)
	}
	return documents[0].Resource
}

func TestResourcesAreDescribedInSentences(t *testing.T) {
	sales := &wire.Group{ID: "corp#sales", Name: "Sales"}
	d := &directory{
		users:  map[string]string{"corp#1": "ada", "corp#2": ""},
		groups: map[string]*wire.Group{"corp#sales": sales}, adminGroups: map[string]*wire.Group{"corp#7f3c": sales},
	}
	for _, c := range []struct{ kind, spec, want string }{
		{
			"Policy", `allow: [{groups: [corp#sales, corp#new], tools: [wiki/*, crm/*, desk/refund]}]`,
			"The groups Sales and corp#new may use all tools of crm and wiki, and the tool refund of desk.",
		},
		{
			"Policy", `deny: [{users: [corp#1, corp#2], tools: [wiki/*], prompts: [wiki/*], resources: [wiki/*], until: 2200-01-31}]`,
			"Access is denied to ada and corp#2 for all tools, prompts and resources of wiki, until 2200-01-31.",
		},
		{
			"Policy", `deny: [{agents: [a], tools: [mail/send], after: {tools: [hr/*], within: 1h}, approval: {by: user}}]`,
			"For 1h after using all tools of hr, the agent a may use the tool send of mail only with the user's confirmation.",
		},
		{
			"Policy", `deny: [{agents: [a], tools: [crm/*, wiki/*, desk/x, desk/y]}]`,
			"Access is denied to the agent a for all tools of crm and wiki, and the tools x and y of desk.",
		},
		{
			"Policy", `allow: [{everyoneAt: [google], hostedDomain: corp.example, tools: ["*/get_*"], until: 2020-01-31}]`,
			"Everyone at google in the domain corp.example may use the tools get_* of every server, until 2020-01-31. This rule has ended.",
		},
		{
			"Policy", `allow: [{roles: [r], tools: [pay-*/send], arguments: {sum: {min: 1, max: 99.50}, to: {in: [a, b]}}}]`,
			"The role r may use the tool send of the servers pay-*, if sum is at least 1 and at most 99.50 and to is a or b.",
		},
		{
			"Policy", `allow: [{agents: [a], tools: [desk/refund], approval: {by: leads, unless: {to: {like: "*.example"}}}}]`,
			"The agent a may use the tool refund of desk, with approval by the role leads unless to is like *.example.",
		},
		{"Policy", `cedar: "permit (principal, action, resource);"`, ""},
		{"Redaction", `classes: [email, phone]`, "Masks email and phone in the results of every server, for everyone."},
		{
			"Check", `url: "https://scan.example", upstreams: [crm], tools: [find], groups: [corp#sales], shadow: true`,
			"A service examines the arguments of the tool find of crm, for the group Sales. It only reports.",
		},
		{"Role", `agents: [a, b, c, d, e, f, g, h]`, "Given to the agents a, b, c, d, e, f and 2 more."},
		{"Team", `owns: [sales-*], admins: ["corp#group:7f3c", "corp#user:1"]`, "Owns sales-*, and is run by the group Sales and ada."},
	} {
		var got strings.Builder
		for _, sentence := range d.Describe(parseResource(t, c.kind, c.spec)) {
			for _, w := range sentence {
				got.WriteString(w.Text)
			}
		}
		if got.String() != c.want {
			t.Errorf("%s reads\n%q, want\n%q", c.spec, &got, c.want)
		}
	}
}

func TestRedactionsShownForAServerIncludeThoseThatApplyToAllServers(t *testing.T) {
	for scope, want := range map[string]bool{
		"agents: [a]": true, "upstreams: [crm, wiki]": true, "tools: [find]": true, "tools: [w*/find]": true,
		"upstreams: [crm]": false, "tools: [crm/find]": false,
	} {
		if got := isGuardAt(parseResource(t, "Redaction", "classes: [email], "+scope), "wiki"); got != want {
			t.Errorf("a redaction with %s applies to wiki: got %v, want %v", scope, got, want)
		}
	}
}
