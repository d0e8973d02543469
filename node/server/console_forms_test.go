package server

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// keptSecrets returns the hidden inputs with which a form that is shown again keeps its secrets, as a query.
func keptSecrets(form page) string {
	values := url.Values{}
	for _, input := range regexp.MustCompile(`name="(kept:[^"]+)" value="([^"]+)"`).FindAllStringSubmatch(form.text, -1) {
		values.Set(input[1], html.UnescapeString(input[2]))
	}
	return values.Encode()
}

func assertLacks(t *testing.T, shown page, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if strings.Contains(shown.text, text) {
			t.Errorf("%s contains %q:\n%s", shown.Request.URL, text, shown.text)
		}
	}
}

func TestConsoleFormShowsAnErrorAtItsFieldAndKeepsTheSecret(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	form := "grant=static&header=X-Key&url=" + addDesk(t, p)
	refused := o.post("upstreams", form+"&name=Not+Valid&value=good-other-key")
	o.assertPage(refused, http.StatusUnprocessableEntity, `<a href="#f-name">Name</a>: &#34;Not Valid&#34; is not a valid name`)
	o.assertPage(refused, http.StatusUnprocessableEntity, `id="f-name" aria-invalid="true" aria-describedby="e-name`)
	o.assertPage(refused, http.StatusUnprocessableEntity, "Probably an API key")
	assertLacks(t, refused, "good-other-key", "metadata.name")
	o.assertPage(o.post("upstreams", form+"&name=other&"+keptSecrets(refused)), http.StatusOK, "The server was added")
	f.assertServes(f.protocols()["HTTP/2.0"], "other")

	stranger := p.operator(f)
	stranger.post("signin", "token="+f.owner)
	stolen := stranger.post("upstreams", form+"&name=third&"+keptSecrets(refused))
	stranger.assertPage(stolen, http.StatusUnprocessableEntity, "Complete header value</a>: is missing.")

	failed := o.post("upstreams", form+"&name=fourth&value=mistyped-key")
	main := regexp.MustCompile(`(?s)name="previewed".*?<button([^>]*)>([^<]*)`).FindStringSubmatch(failed.text)
	leadsBack := main[2] == "Back to the form" && !strings.Contains(main[1], "plain")
	assertThat(t, "the main button to lead back after a failed test", leadsBack, main)
}

func TestConsoleShowsAnUnknownCallerAtItsField(t *testing.T) {
	t.Parallel()
	_, _, o := newWiki(t)
	for _, c := range []struct{ path, form, input string }{
		{"upstreams/give", "name=wiki&tools=all&kind=user&user=nobody@corp.example", "user"},
		{"upstreams/give", "name=wiki&tools=all&kind=agent&agent=nobody", "agent"},
		{"agents", "name=B&owner=nobody@corp.example", "owner"},
		{"agents/token", "name=A&user=nobody@corp.example", "user"},
		{"try", "tool=wiki/t&agent=nobody", "agent"},
	} {
		refused := o.post(c.path, c.form)
		isMarked := strings.Contains(refused.text, `id="f-`+c.input+`" aria-invalid="true"`)
		assertThat(t, "an error at the input "+c.input+" of "+c.path, isMarked && refused.StatusCode/100 == 4, refused.text)
	}
}

func TestConsoleFormAsksForTheFieldOfAnotherSectionThatItsChangeNeeds(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	moved := strings.Replace(addDesk(t, p), "127.0.0.1", "localhost", 1)
	submit := o.openSection("section=connection&name=desk", "Time to wait")
	asked := submit("url=" + moved)
	o.assertPage(asked, http.StatusUnprocessableEntity, `name="with" value="credential.header.value"`)
	assertLacks(t, asked, "spec.")
	preview := submit("url=" + moved + "&with=credential.header.value&credential.header.value=good-moved-key")
	assertLacks(t, preview, "good-moved-key")
	o.assertPage(o.applyProposal(preview), http.StatusOK, "Server desk is changed")
	f.assertAdmin(f.admin(http.MethodGet, "/v1/upstreams/desk", ""), http.StatusOK, moved)
}

func TestConsoleAppointsASCIMGroupByItsName(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	p.apply("IdentityProvider", "identityproviders/corp", p.providerSpec(`,"provisioning":{"token":"`+provisioningToken+`"}`))
	f.apply(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "4711", IdP: "corp", Name: "Audit"}})
	submit := o.openSection("section=admins&name=corp", `<option value="group:4711">Audit, a group`)
	asked := submit("admins.auditor=Audit")
	o.assertPage(asked, http.StatusUnprocessableEntity, `<a href="#f-provisioning.token">SCIM token</a>`)
	suggested := regexp.MustCompile(`<pre>(\w{32,})</pre>`).FindStringSubmatch(asked.text)
	assertThat(t, "a suggested token", suggested != nil, asked.text)
	o.applyProposal(submit("admins.auditor=Audit&with=provisioning.token&provisioning.token=" + suggested[1]))
	f.assertAdmin(f.admin(http.MethodGet, "/v1/identityproviders/corp", ""), http.StatusOK, `"auditor":["group:4711"]`)
}

func TestConsoleCreatesARoleFromNames(t *testing.T) {
	t.Parallel()
	f, _, o := newWiki(t)
	submit := o.openSection("section=role", `<option value="corp#ann">`)
	o.assertPage(submit("new=leads&groups=nobody"), http.StatusUnprocessableEntity, "Groups</a>: no known group is named")
	o.assertPage(o.applyProposal(submit("new=leads&groups=<eng>&users=ann@corp.example")), http.StatusOK, "<h1>Role leads")
	f.assertAdmin(f.admin(http.MethodGet, "/v1/roles/leads", ""), http.StatusOK, `"users":["corp#ann"]`)
}

func TestConsoleDeletesEveryKindFromItsPageAndSaysWhatGoesWithIt(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	address := addDesk(t, p)
	p.apply("Agent", "agents/bot", `{}`)
	o.post("agents/token", "name=bot")
	o.confirmAccess(o.post("upstreams/give", "name=desk&kind=group&group=<eng>&tools=all"))
	p.apply("Policy", "policies/x", `{"allow":[{"agents":["A"],"tools":["wiki/*"]}]}`)
	p.apply("Role", "roles/x", `{"agents":["A"]}`)
	p.apply("Team", "teams/x", `{"owns":["x-*"]}`)
	p.apply("Toolset", "toolsets/x", `{"include":[{"upstream":"wiki"}]}`)
	p.apply("Redaction", "redactions/x", `{"classes":["card"]}`)
	p.apply("Check", "checks/x", `{"url":"`+address+`"}`)
	cases := []struct {
		kind             manifest.Kind
		name, page, says string
	}{
		{manifest.KindUpstream, "desk", "upstreams/show", "Its permits go with it: policy/desk-eng"},
		{manifest.KindAgent, "bot", "agents/show", "destroys permanently: 1 gateway token"},
		{manifest.KindToolset, "x", "toolset", "No tokens, accounts or secrets go with it"},
		{manifest.KindPolicy, "x", "resources/policies/show", "no longer permit"},
		{manifest.KindRole, "x", "resources/roles/show", ""},
		{manifest.KindTeam, "x", "resources/teams/show", ""},
		{manifest.KindRedaction, "x", "resources/redactions/show", ""},
		{manifest.KindCheck, "x", "resources/checks/show", ""},
		{manifest.KindIdentityProvider, "corp", "providers/show", "2 users"},
		{manifest.KindCluster, "default", "settings", ""},
	}
	assertThat(t, "a case for every kind", len(cases) == len(manifest.Kinds()))
	o.assertPage(o.post("resources/agents/delete", "id=bot&accepted="), http.StatusConflict, "has changed meanwhile")
	for _, c := range cases {
		path, stored := "resources/"+c.kind.Plural()+"/delete", "/v1/"+c.kind.Plural()+"/"+c.name
		o.assertPage(o.open(o.base+c.page+"?name="+c.name), http.StatusOK, `action="/console/`+path+`"`)
		question := o.open(o.base + path + "?id=" + c.name)
		o.assertPage(question, http.StatusOK, c.says)
		assertThat(t, "no path in the list", !regexp.MustCompile(`<li>.*spec\.`).MatchString(question.text), question.text)
		f.assertAdmin(f.admin(http.MethodGet, stored, ""), http.StatusOK, "")
		o.assertPage(o.submitForm(question, `name="accepted"`), http.StatusOK, c.name+" is deleted")
		f.assertAdmin(f.admin(http.MethodGet, stored, ""), http.StatusNotFound, "")
	}
}

func TestConsoleNamesTheAgentsOfAPersonWhoIsOffboarded(t *testing.T) {
	t.Parallel()
	_, p, o := newWiki(t)
	p.apply("Agent", "agents/anns-bot", `{"owner":"corp#ann"}`)
	const listed = `href="/console/agents/show?name=anns-bot"`
	for _, path := range []string{"users/show?id=corp%23ann", "users?search=ann"} {
		dialogs := dialogPattern.FindAllString(o.open(o.base+path).text, -1)
		assertThat(t, "a dialog on "+path, len(dialogs) > 0)
		for _, dialog := range dialogs {
			assertThat(t, "the agent in the dialog", strings.Contains(dialog, listed), dialog)
		}
	}
	assertLacks(t, o.open(o.base+"users/show?id=corp%23bob"), listed)
	o.assertPage(o.post("revoke", "kind=user&id=corp%23ann&suspend=true"), http.StatusOK, listed)
	suspended := o.open(o.base + "users/show?id=corp%23ann")
	o.assertPage(suspended, http.StatusOK, "Agents that they own")
	assertLacks(t, suspended, "sallyport admit")
}
