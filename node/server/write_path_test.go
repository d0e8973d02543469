package server

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// resourceEdits returns a sequence of configuration changes, each of which builds on those before it. At the start, alice has connected an
// account at the upstream "crm".
func resourceEdits() []resourceEdit {
	const (
		forbid = `{"cedar":"forbid (principal in Role::\"support\", action, resource in Upstream::\"wiki\");"}`
		keyed  = `{"url":"https://wiki.example","credential":{"grant":"static","header":{"name":"X-Key","value":"a-key-for-the-wiki"}}}`
		moved  = `{"url":"https://crm.example/mcp","userData":true,"credential":{"grant":"authorization_code"}}`
		team   = `{"owns":["%s"],"urls":["https://*.sales.example"]}`
	)
	return []resourceEdit{
		{"a new agent", "operator", "Agent", "bot", `{"roles":["support"],"clients":["spiffe://corp/app"]}`, 0, ""},
		{"the same again", "operator", "Agent", "bot", `{"roles":["support"],"clients":["spiffe://corp/app"]}`, 0, ""},
		{"a name that matches nothing", "owner", "Policy", "guard", forbid, 0, "wiki"},
		{"a new upstream", "operator", "Upstream", "wiki", keyed, 0, ""},
		{"an edit that disarms a forbid", "operator", "Agent", "bot", `{"roles":["help"],"clients":["spiffe://corp/app"]}`, 0, "policy/guard"},
		{"a new role", "owner", "Role", "support", `{"agents":["bot"]}`, 0, ""},
		{"a deletion that disarms a forbid", "owner", "Role", "support", "", 0, "policy/guard"},
		{"a new redaction", "owner", "Redaction", "mail", `{"upstreams":["wiki"],"classes":["email"]}`, 0, ""},
		{"a new tool set", "owner", "Toolset", "docs", `{"include":[{"upstream":"wiki"}]}`, 0, ""},
		{"a check of nothing", "owner", "Check", "scan", `{"url":"https://scan.example","upstreams":["none"]}`, 0, "none"},
		{"an edit that destroys a secret", "owner", "Upstream", "wiki", `{"url":"https://wiki.example"}`, 0, "1 stored secret"},
		{"a deletion that disarms a redaction", "owner", "Upstream", "wiki", "", 0, "redaction/mail"},
		{"a permit in advance", "owner", "Policy", "early", `{"allow":[{"agents":["late"],"tools":["crm/*"]}]}`, 0, "late"},
		{"a new agent with access", "operator", "Agent", "late", `{}`, 0, "policy early"},
		{"a deletion that removes a permit", "operator", "Agent", "late", "", 0, "policy/early is deleted"},
		{"an edit that sets accounts aside", "owner", "Upstream", "crm", moved, 0, "removes 1 connected account, recoverable"},
		{"a deletion that destroys accounts", "owner", "Upstream", "crm", "", 0, "permanently: 1 connected account"},
		{"a deletion that destroys users", "owner", "IdentityProvider", "corp", "", 0, "1 user"},

		{"an invalid document", "owner", "Policy", "bad", `{"cedar":"?"}`, 422, "bad"},
		{"another agent's client", "owner", "Agent", "rival", `{"clients":["spiffe://corp/app"]}`, 422, "belongs to another agent"},
		{"a deletion that frees clients", "owner", "Agent", "bot", "", 409, "full rights"},
		{"a kind above the role", "operator", "Role", "mine", `{}`, 403, "role"},
		{"a deletion above the role", "operator", "Policy", "guard", "", 403, "role"},
		{"a protected role", "owner", "Role", "help", `{"protected":true}`, 0, ""},
		{"a protected agent", "operator", "Agent", "bot", `{}`, 403, "protected"},
		{"a protected agent's deletion", "operator", "Agent", "bot", "", 403, "protected"},
		{"a field above the role", "security", "Cluster", "default", `{"podVoters":5}`, 403, "only owners"},

		{"a new team", "owner", "Team", "sales", fmt.Sprintf(team, "sales-*"), 0, ""},
		{"a team's own name", "team", "Upstream", "sales-db", `{"url":"https://db.sales.example"}`, 0, ""},
		{"a team's foreign host", "team", "Upstream", "sales-db", `{"url":"https://hr.example"}`, 403, "may not write"},
		{"a team's foreign name", "team", "Agent", "hr", `{}`, 403, "does not own"},
		{"a team's foreign deletion", "team", "Policy", "guard", "", 403, "does not own"},
		{"overlapping teams", "owner", "Team", "rivals", fmt.Sprintf(team, "sales-*"), 422, "sales"},
		{"a team's deletion", "owner", "Team", "sales", "", 0, "gives up: upstream/sales-db"},
	}
}

// editReport is an admin route's response to an edit, in a form that can be compared across routes.
type editReport struct {
	status  int      // the HTTP status of a refusal, or 0 for success
	refusal string   // the response's body, if the edit was refused
	remarks []string // what the edit destroys, such as connected accounts, followed by its warnings
	isEmpty bool     // the response has no body
}

// writingNode is a test node for one way of editing resources: a route of the admin API, or the console.
type writingNode struct {
	*editedAccount
	tokens map[string]string // admin tokens, keyed by role
}

func (n *writingNode) tokenOf(role string) string {
	if n.tokens[role] == "" {
		request := fmt.Sprintf(`{"role":%q}`, role)
		if role == "team" {
			request = `{"role":"team","team":"sales"}`
		}
		var issued wire.IssuedToken
		got := n.node.assertAdmin(n.node.admin(http.MethodPost, "/v1/admin-tokens", request), http.StatusCreated, "")
		assertSucceeds(n.t, json.Unmarshal([]byte(got.body), &issued))
		n.tokens[role] = issued.Text
	}
	return n.tokens[role]
}

// send makes a write request to the admin API, and converts the response to an editReport, whichever route it came from.
func (n *writingNode) send(e resourceEdit, method, path, body string) editReport {
	got := n.node.admin(method, path, body, "Authorization", "Bearer "+n.tokenOf(e.role), wire.HeaderByHand, "true")
	if got.StatusCode >= http.StatusBadRequest {
		return editReport{status: got.StatusCode, refusal: got.body}
	}
	if method == http.MethodDelete {
		assertThat(n.t, "an empty 204", got.StatusCode == http.StatusNoContent && got.body == "", got.Status)
		return editReport{isEmpty: true}
	}
	var whole struct {
		wire.AppliedDocument
		Items []wire.AppliedDocument
	}
	assertSucceeds(n.t, json.Unmarshal([]byte(got.body), &whole))
	var report editReport
	for _, part := range append(whole.Items, whole.AppliedDocument) {
		if part.Error != nil {
			return editReport{status: part.Error.Status, refusal: got.body}
		}
		report.remarks = slices.Concat(report.remarks, part.Losses.Effects(), part.Warnings)
	}
	return report
}

func (n *writingNode) byChange(e resourceEdit, query string) editReport {
	if e.spec == "" {
		return n.send(e, http.MethodPost, "/v1/changes"+query, fmt.Sprintf(`{"delete":[{"kind":%q,"name":%q}]}`, e.kind, e.name))
	}
	return n.send(e, http.MethodPost, "/v1/changes"+query, `{"documents":[`+e.document()+`]}`)
}

func (n *writingNode) byResource(e resourceEdit, query string) editReport {
	path := "/v1/" + e.kind.Plural() + "/" + e.name + query
	if e.spec == "" {
		return n.send(e, http.MethodDelete, path, "")
	}
	return n.send(e, http.MethodPut, path, e.document())
}

func (n *writingNode) byApply(e resourceEdit, query string) editReport {
	if e.spec == "" { // /v1/apply cannot delete a resource, so deletions go through /v1/changes
		return n.byChange(e, query)
	}
	return n.send(e, http.MethodPost, "/v1/apply"+query, `{"documents":[`+e.document()+`]}`)
}

func (n *writingNode) byConsole(e resourceEdit) editReport {
	o, path := n.operator(n.node), "resources/"+e.kind.Plural()
	o.post("signin", "token="+n.tokenOf(e.role))
	action, form := "/edit", url.Values{"name": {e.name}, "text": {e.document()}}
	if e.spec == "" {
		action, form = "/delete", url.Values{"id": {e.name}}
	}
	got := o.post(path+action, form.Encode())
	if asked := regexp.MustCompile(`name="accepted" value="([^"]+)"`).FindStringSubmatch(got.text); asked != nil {
		form.Set("accepted", html.UnescapeString(asked[1]))
		got = o.post(path+action, form.Encode())
	}
	text := html.UnescapeString(regexp.MustCompile(`</?code>`).ReplaceAllString(got.text, "`"))
	if got.StatusCode >= http.StatusBadRequest {
		return editReport{status: got.StatusCode, refusal: text}
	}
	var report editReport
	for _, found := range regexp.MustCompile(` The change ((?:[^.]|\.\w)+)\.|\n(?:Warning|Note): ([^\n<]+)`).FindAllStringSubmatch(text, -1) {
		report.remarks = append(report.remarks, found[1]+found[2])
	}
	return report
}

// effects describes the configuration changes recorded after the given Raft index, and the state of the accounts at the upstream "crm".
func (n *writingNode) effects(after uint64) (all []string) {
	v := n.node.cluster.Read()
	for r := range v.Revisions() {
		for e := range v.Edits(r.ID) {
			if r.Index > after {
				all = append(all, fmt.Sprintf("%s %s %s %s %q", e.Outcome, e.Kind, e.Name, e.After, e.Destroyed))
			}
		}
	}
	for c := range v.CredentialsAt("crm") {
		all = append(all, fmt.Sprintf("%s is %s, aside %v", c.ID, c.State, c.Aside != nil))
	}
	return all
}

var fieldName = regexp.MustCompile(`spec\.[\w.]*\w|“[^”]*”`)

// The same edits are made through /v1/changes, through each resource's own URL, through /v1/apply and in the console.
func TestAllAdminWriteRoutesGiveTheSameResults(t *testing.T) {
	t.Parallel()
	start := func() *writingNode { return &writingNode{newEditedAccount(t), map[string]string{}} }
	reference, resource, apply, console := start(), start(), start(), start()
	for _, e := range resourceEdits() {
		compare := func(route string, got, want editReport) {
			isSame := func(a, b string) bool { return a == b }
			if route == "the console" { // it names fields by their labels
				isSame = func(a, b string) bool { return fieldName.ReplaceAllString(a, "") == fieldName.ReplaceAllString(b, "") }
			}
			if got.status != want.status || (!got.isEmpty && !slices.EqualFunc(got.remarks, want.remarks, isSame)) {
				t.Errorf("%s, by %s: got %+v, want %+v", e.why, route, got, want)
			}
			if got.status != 0 && !strings.Contains(got.refusal, e.says) {
				t.Errorf("%s, by %s: the refusal is %s, want it to say %q", e.why, route, got.refusal, e.says)
			}
		}
		index := reference.node.cluster.Read().Index()
		if e.spec != "" {
			const dry = "?dryRun=true"
			predicted := reference.byChange(e, dry)
			compare("a dry PUT", reference.byResource(e, dry), predicted)
			compare("a dry /v1/apply", reference.byApply(e, dry), predicted)
		}
		want := reference.byChange(e, "")
		if want.status != e.status || !strings.Contains(fmt.Sprint(want.refusal, want.remarks), e.says) {
			t.Errorf("%s, by /v1/changes: got %+v, want status %d and %q", e.why, want, e.status, e.says)
		}
		for _, route := range []struct {
			name string
			at   *writingNode
			send func() editReport
		}{
			{"PUT or DELETE", resource, func() editReport { return resource.byResource(e, "") }},
			{"/v1/apply", apply, func() editReport { return apply.byApply(e, "") }},
			{"the console", console, func() editReport { return console.byConsole(e) }},
		} {
			before := route.at.node.cluster.Read().Index()
			compare(route.name, route.send(), want)
			if got, want := route.at.effects(before), reference.effects(index); !slices.Equal(got, want) {
				t.Errorf("%s, by %s: the effects are %q, want %q", e.why, route.name, got, want)
			}
		}
	}
}

func TestRetriedDeletionHasOneResultDespiteItsPermits(t *testing.T) {
	t.Parallel()
	n := &writingNode{newEditedAccount(t), map[string]string{}}
	n.byChange(resourceEdit{role: "owner", kind: "Policy", name: "x", spec: `{"allow":[{"roles":["r"],"tools":["crm/*"]}]}`}, "")
	for attempt := range 2 {
		got := n.node.admin(http.MethodPost, "/v1/changes", `{"delete":[{"kind":"Upstream","name":"crm"}]}`, "Sallyport-Request-Id", "same")
		var answer wire.ChangeAnswer
		assertSucceeds(t, json.Unmarshal([]byte(got.body), &answer))
		if len(answer.Items) != 1 || answer.Items[0].Outcome != wire.Deleted {
			t.Errorf("attempt %d: got %s, want only the upstream's deletion", attempt, got.body)
		}
	}
	if _, exists := n.node.cluster.Read().Policy("x"); exists {
		t.Error("the permit exists, want it deleted with its upstream")
	}
}
