package server

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// formCase says how to reach one form and what to type into it. Paths without a leading slash are the console's.
type formCase struct {
	// route is the pattern of the form's route. path is the address that the form is sent to, if route has a wildcard.
	route, path string
	page        string
	// having chooses among the page's forms for the route: see findForm.
	having, typed string
	// prepare runs first. Its result replaces each $ in the other fields.
	prepare func(*formSite) string
	// kind and name are set if the form edits or deletes a resource. stored is a text that the resource then has.
	kind         manifest.Kind
	name, stored string
	// whyRepeatable is the reason that the form needs no one-time value, if it needs none.
	whyRepeatable string
	// isSentOnlyOnce is set if the first submission ends the session, or needs a step that other tests take.
	isSentOnlyOnce bool
}

const (
	onlyReads = "it changes nothing"
	onlyEnds  = "it only ends something"
	handsOver = "it leads to another site, which the second response of a double click must do too"
)

func resourceAt(kind, path, spec string) func(*formSite) string {
	return func(s *formSite) string {
		s.apply(kind, path, strings.ReplaceAll(spec, "WIKI", s.wiki.URL))
		return ""
	}
}

func consoleFormCases() []formCase {
	const agent, cluster, server = manifest.KindAgent, manifest.KindCluster, manifest.KindUpstream
	wikiURL := func(s *formSite) string { return s.wiki.URL }
	return []formCase{
		{route: "agents", page: "agents", typed: "name=bot"},
		{route: "agents/token", page: "agents/show?name=bot", typed: "label=laptop"},
		{route: "tokens/rotate", page: "agents/show?name=bot", typed: "overlap=1h"},
		{route: "agents/roles", page: "agents/show?name=bot", typed: "roles=finance", kind: agent, name: "bot", stored: "finance"},
		{route: "revoke", page: "agents/show?name=bot", having: "suspend=true", whyRepeatable: onlyEnds},
		{route: "revoke", page: "agents/show?name=bot", having: "kind=agent", whyRepeatable: onlyEnds},
		{route: "admit", page: "agents/show?name=bot"},

		{route: "try", page: "try?tool=wiki/t", typed: "agent=A"},
		{route: "try/check", page: "try?tool=wiki/t", typed: "agent=A", whyRepeatable: onlyReads},
		{route: "try/json", page: "try?tool=formed/t", whyRepeatable: onlyReads, prepare: func(s *formSite) string {
			resourceAt("Upstream", "upstreams/formed", `{"url":"WIKI"}`)(s)
			schema := []byte(`{"type":"object","properties":{"q":{"type":"string"}}}`)
			s.leader.apply(&raftfsm.PutTools{Upstream: "formed", Tools: []raftfsm.Tool{{Name: "t", Digest: []byte("d"), InputSchema: schema}}})
			return ""
		}},

		{route: "upstreams/discover", page: "upstreams", typed: "url=$", prepare: wikiURL, whyRepeatable: onlyReads},
		{route: "upstreams", page: "upstreams", typed: "name=added"},
		{route: "upstreams/record", page: "upstreams/show?name=wiki", kind: server, name: "wiki", stored: `"record":"failures"`},
		{
			route: "upstreams/key", page: "upstreams/key?name=desk", typed: "header=good-second-key", kind: server, name: "desk",
			prepare: func(s *formSite) string { return addDesk(s.t, s.people) },
		},
		{route: "upstreams/test", page: "upstreams/show?name=desk", whyRepeatable: onlyReads},
		{
			route: "configure", page: "configure?section=limits&name=wiki", typed: "limits.perMinute=600", kind: server, name: "wiki",
			stored: `"perMinute":600`,
		},
		{route: "upstreams/give", page: "upstreams/give?name=wiki", typed: "kind=group&group=staff&tools=all"},
		{route: "access/withdraw", page: "access/withdraw?upstream=wiki", typed: "kind=group&group=staff"},
		{route: "tools/switch", page: "tools/switch?upstream=wiki&tool=u&to=off"},
		{route: "history/rollback", page: "history/rollback?id=$", prepare: func(s *formSite) string {
			s.apply("Role", "roles/undone", `{"agents":["A"]}`)
			return slices.Collect(s.leader.cluster.Read().Revisions())[0].ID
		}},
		{route: "tools/approve", page: "upstreams/show?name=pinned", prepare: func(s *formSite) string {
			resourceAt("Upstream", "upstreams/pinned", `{"url":"WIKI","pin":true}`)(s)
			s.listTools("pinned", "t")
			s.listTools("pinned", "t")
			return ""
		}},
		{
			route: "tools/close", page: "upstreams/show?name=open",
			prepare: resourceAt("Upstream", "upstreams/open", `{"url":"WIKI","pin":true}`),
		},
		{route: "policies/restrict", page: "policies/restrict", typed: "after-tools=crm/a&guarded-tools=crm/b&then=refuse&within=1h"},
		{
			route: "toolset", page: "toolset?name=docs", typed: "tick=wiki/t&tick=wiki/u", kind: manifest.KindToolset, name: "docs",
			stored: "wiki/u", prepare: resourceAt("Toolset", "toolsets/docs", `{"items":[{"tool":"wiki/t"}]}`),
		},

		{route: "credentials/refresh", page: "credentials?upstream=crm", prepare: func(s *formSite) string {
			newBrowser(s.t, s.idp, s.leader).connect("/connect/crm")
			return ""
		}},
		{route: "approvals/withdraw", page: "approvals", prepare: func(s *formSite) string { return s.askApproval("withdrawn") }},
		{route: "users/erase", page: "users/show?id=corp%23ann"},

		{route: "settings", page: "settings", typed: "label=pipeline"},
		{route: "settings/webhook", page: "settings", typed: "eventWebhook=$/hook", prepare: wikiURL, kind: cluster, name: "default"},
		{route: "settings/webhook/remove", page: "settings", kind: cluster, name: "default"},
		{
			route: "providers/origins", page: "providers", typed: "allowedOrigins=https://app.example", kind: cluster, name: "default",
			stored: "app.example",
		},
		{route: "providers/address", page: "providers", typed: "registration=", kind: cluster, name: "default"},
		{route: "providers/test", page: "providers/edit?edit=corp", whyRepeatable: onlyReads},
		{
			route: "providers/edit", page: "providers/edit?edit=corp", typed: "groups=teams", kind: manifest.KindIdentityProvider, name: "corp",
			stored: `"groups":"teams"`,
		},

		{route: "nodes/token", page: "nodes"},
		{route: "nodes/withdraw", page: "nodes"},
		{route: "keys/rotate", page: "keys"},
		{route: "keys/backup", page: "keys", whyRepeatable: onlyReads},
		{route: "nodes/promote", page: "nodes", having: "id=spare", prepare: func(s *formSite) string {
			return s.nodes[0].join("spare", raftfsm.RoleEdge, "us").ID()
		}},
		{route: "nodes/remove", page: "nodes", having: "id=leaving", whyRepeatable: onlyEnds, prepare: func(s *formSite) string {
			return s.nodes[0].join("leaving", raftfsm.RoleEdge, "us").ID()
		}},
		{route: "keys/ca", page: "keys"},
		{route: "nodes/transfer", page: "nodes", prepare: func(s *formSite) string {
			s.leader.waitForVoters(2)
			return ""
		}},
		{route: "signout", page: "keys", whyRepeatable: onlyEnds, isSentOnlyOnce: true},
		{route: "signin/code", page: "signin", whyRepeatable: "the code works once", isSentOnlyOnce: true},
		{route: "signin", page: "signin", whyRepeatable: "it only sets a cookie", isSentOnlyOnce: true},
	}
}

// editorFormCases returns the cases of the YAML editor and the deletion, for a resource of each kind.
func editorFormCases() (cases []formCase) {
	specs := map[manifest.Kind]string{
		manifest.KindUpstream: `{"url":"WIKI"}`, manifest.KindAgent: `{}`, manifest.KindRole: `{"agents":["A"]}`,
		manifest.KindPolicy: `{"allow":[{"agents":["A"],"tools":["wiki/*"]}]}`, manifest.KindTeam: `{"owns":["x-*"]}`,
		manifest.KindToolset: `{"include":[{"upstream":"wiki"}]}`, manifest.KindRedaction: `{"classes":["card"]}`,
		manifest.KindCheck: `{"url":"WIKI"}`,
	}
	existing := map[manifest.Kind]string{manifest.KindIdentityProvider: "corp", manifest.KindCluster: "default"}
	var deletions []formCase
	for _, kind := range manifest.Kinds() {
		base, name := "resources/"+kind.Plural(), cmp.Or(existing[kind], "x")
		check := formCase{route: base + "/check", page: base + "/edit?name=" + name, whyRepeatable: onlyReads}
		if spec, ok := specs[kind]; ok {
			check.prepare = resourceAt(string(kind), kind.Plural()+"/x", spec)
		}
		cases = append(cases, check, formCase{route: base + "/edit", page: check.page, kind: kind, name: name, stored: `"typed":"here"`})
		deletions = append(deletions, formCase{route: base + "/delete", page: base + "/delete?id=" + name, kind: kind, name: name})
	}
	slices.Reverse(deletions) // resources refer to those of earlier kinds
	return append(cases, deletions...)
}

func userFormCases() []formCase {
	const ownKey = `{"url":"WIKI","credential":{"grant":"static","eachUser":true,"headers":[{"name":"X-Key"}]}}`
	const shared = `{"url":"$/mcp","credential":{"grant":"authorization_code","shared":true}}`
	const account = "/connect/{upstream}"
	return []formCase{
		{
			route: "/tokens", page: "/tokens", having: "do=create", typed: "name=laptop",
			prepare: resourceAt("Agent", "agents/Scripts", selfServiceSpec),
		},
		{route: "/connect", page: "/connect", having: "do=end", whyRepeatable: onlyEnds},
		{
			route: account, path: "/connect/own", page: "/connect/own", having: "do=decline", whyRepeatable: onlyEnds,
			prepare: resourceAt("Upstream", "upstreams/own", ownKey),
		},
		{route: account, path: "/connect/own", page: "/connect/own", having: "do=enter", typed: "value=her-own-sample-key"},
		{route: account, path: "/connect/own", page: "/connect", having: "do=disconnect", whyRepeatable: onlyEnds},
		{route: account, path: "/connect/crm", page: "/connect/crm", having: "do=connect", whyRepeatable: handsOver},
		{
			route: account, path: "/connect/all", page: "/connect/all", having: "do=share", whyRepeatable: handsOver,
			prepare: func(s *formSite) string {
				s.apply("Upstream", "upstreams/all", strings.ReplaceAll(shared, "$", s.crm.URL))
				return ""
			},
		},
		{
			route: "/approvals/{id}", path: "/approvals/$", page: "/approvals/$", having: "do=approve", whyRepeatable: "a person decides once",
			prepare: func(s *formSite) string { return s.askApproval("approved") },
		},
		{route: "/oauth/authorize", page: "$", having: "do=approve", whyRepeatable: handsOver, prepare: func(s *formSite) string {
			return (&callers{people: s.people}).newApp(s.leader).address(map[string]string{"resource": publicAddress + "/mcp"})
		}},
		{route: admins.PathConfirm, page: admins.PathConfirm, having: "do=deny", whyRepeatable: handsOver},
		{route: "/logout", page: "/logout", whyRepeatable: onlyEnds, isSentOnlyOnce: true},
		{route: "/connect", page: "/connect", having: "do=end-all", whyRepeatable: onlyEnds, isSentOnlyOnce: true},
	}
}

// Each form is opened, sent after a colleague has changed its resource, and then sent again to another node.
func TestEveryFormActsOnceAndUndoesNoOtherChange(t *testing.T) {
	t.Parallel()
	groups := map[string][]formCase{"console": consoleFormCases(), "editor": editorFormCases(), "user": userFormCases()}
	for _, route := range slices.Concat(adminconsole.FormPaths(), launch(t).pages.users.FormPaths()) {
		isCovered := func(c formCase) bool { return c.route == route }
		if !slices.ContainsFunc(slices.Concat(groups["console"], groups["editor"], groups["user"]), isCovered) {
			t.Errorf("no case tries the form for POST %s", route)
		}
	}
	for name, cases := range groups {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			site := newFormSite(t)
			o := site.signInOwner()
			for _, c := range cases { // a case can depend on what earlier ones have made
				if c.prepare != nil {
					c = c.with(c.prepare(site))
				}
				t.Run(c.route, func(st *testing.T) {
					b := *o.browser
					b.t = st
					c.run(site.in(st), operator{&b, o.base})
				})
			}
		})
	}
}

func (c formCase) with(prepared string) formCase {
	for _, text := range []*string{&c.path, &c.page, &c.typed} {
		*text = strings.ReplaceAll(*text, "$", prepared)
	}
	return c
}

// open returns the form, filled in.
func (c formCase) open(s *formSite, o operator) sentForm {
	path, address := cmp.Or(c.path, c.route), c.page
	if !strings.HasPrefix(path, "/") {
		path, address = adminconsole.Path+path, o.base+address
	}
	o.to = func(string) *fixture { return s.leader }
	opened := o.open(address)
	if c.route == "upstreams" { // the form follows a preview of the server
		opened = o.sendForm(o.fillForm(opened, path+"/discover", "", "url="+s.wiki.URL), s.leader)
	}
	form := o.fillForm(opened, path, c.having, c.typed)
	if text := form.values.Get("text"); text != "" {
		form.values.Set("text", strings.Replace(text, "metadata:\n", "metadata:\n  labels: {typed: here}\n", 1))
	}
	return form
}

var anyToken = regexp.MustCompile(`sp[a-z]_[\w-]{20,}`)

func (c formCase) run(s *formSite, o operator) {
	t := s.t
	form := c.open(s, o)
	if c.whyRepeatable == "" && form.values.Get("once") == "" {
		t.Error("the form has no one-time value")
	}
	if c.isSentOnlyOnce {
		assertThat(t, "no failure", o.sendForm(form, s.leader).StatusCode < 500)
		return
	}
	kind, name, change := cmp.Or(c.kind, manifest.KindUpstream), cmp.Or(c.name, "crm"), "Changed beside "+c.route+" "+c.having+"."
	isDeletion := strings.HasSuffix(c.route, "/delete")
	s.describe(kind, name, change)
	before := s.effects()
	answer := o.sendForm(form, s.leader)
	if c.kind != "" {
		assertSays(t, answer, "meanwhile", strings.TrimSpace(strings.TrimSuffix(change, ".")))
		assertThat(t, "no effect before the change is shown", s.effects() == before, before, s.effects())
	}
	for _, confirmation := range []string{"previewed", "digest", "accepted"} {
		if next, ok := findForm(answer, form.to.Path, confirmation); ok && (!form.values.Has(confirmation) || isDeletion) {
			form, answer = next, o.sendForm(next, s.leader)
		}
	}
	if !isSuccess(answer) {
		t.Fatalf("the form got status %d: %s", answer.StatusCode, mainOf(answer))
	}
	if !isDeletion {
		stored := s.leader.admin("GET", "/v1/"+kind.Plural()+"/"+url.PathEscape(name), "").body
		assertThat(t, "both changes", strings.Contains(stored, change) && strings.Contains(stored, c.stored), stored)
	}

	before = s.effects()
	at := s.edge
	if c.route == "keys/backup" { // only voters have all keys
		at = s.leader
	}
	second := o.sendForm(form, at)
	if c.whyRepeatable != handsOver {
		assertThat(t, "no effect of the second submission", s.effects() == before, before, s.effects())
	}
	switch token := anyToken.FindString(mainOf(answer)); {
	case c.whyRepeatable != "":
		assertThat(t, "a success, because "+c.whyRepeatable, isSuccess(second), second.StatusCode, mainOf(second))
	case token != "":
		assertSays(t, second, "already sent", "Replace the token")
		assertThat(t, "no token on the second page", !anyToken.MatchString(mainOf(second)))
	default:
		assertThat(t, "word of the first submission", regexp.MustCompile("sent twice|already sent").MatchString(second.text), mainOf(second))
	}
}
