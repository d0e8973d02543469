package server

import (
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// formSite is a leader and an edge with the server "wiki", at which an owner and the user alice fill in forms.
type formSite struct {
	*people
	leader, edge *fixture
	wiki         *scriptedUpstream
	// colleague makes the changes of somebody else.
	colleague *client.Client
}

func newFormSite(t *testing.T) *formSite {
	leader := launch(t)
	edge := leader.join("edge", raftfsm.RoleEdge, "us")
	s := &formSite{people: newPeople(t, onlyModernEra, leader, edge), leader: leader, edge: edge}
	s.wiki = newScriptedUpstream(t, onlyModernEra, serveSuccess)
	s.colleague = client.New(leader.adminURL, crypto.SecretString(leader.owner), leader.protocols()["HTTP/2.0"])
	s.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`","registration":true,"approvalWait":"1s"}`)
	s.apply("Upstream", "upstreams/wiki", `{"url":"`+s.wiki.URL+`"}`)
	s.apply("Policy", "policies/wiki", `{"allow":[{"agents":["A"],"tools":["wiki/*"]}]}`)
	s.giveAdminRole("owner")
	s.listTools("wiki", "t", "u")
	s.addUser("ann")
	return s
}

func (s *formSite) in(t *testing.T) *formSite {
	people := *s.people
	people.t = t
	return &formSite{&people, s.leader.forSubtest(t), s.edge.forSubtest(t), s.wiki, s.colleague}
}

func (s *formSite) signInOwner() operator {
	o := s.operator(s.leader)
	o.post("signin", "token="+s.leader.owner)
	return o
}

func (s *formSite) listTools(upstream string, names ...string) {
	var tools []raftfsm.Tool
	for _, name := range names {
		tools = append(tools, raftfsm.Tool{Name: name, Digest: []byte(time.Now().String())})
	}
	s.leader.apply(&raftfsm.PutTools{Upstream: upstream, Tools: tools})
}

func (s *formSite) addUser(name string) {
	now := time.Now().UnixMilli()
	s.leader.apply(&raftfsm.PutUser{Time: now, User: raftfsm.User{
		ID: "corp#" + name, IdP: "corp", Subject: name, Groups: []string{"staff"}, GroupsTime: now, LoginTime: now,
	}})
}

// askApproval makes a call for alice that waits for her own approval, and returns the id of the request.
func (s *formSite) askApproval(tool string) string {
	s.listTools("wiki", tool)
	s.apply("Policy", "policies/ask-"+tool, fmt.Sprintf(`{"cedar":%q}`,
		`@approval("user") forbid (principal, action, resource == Tool::"wiki/`+tool+`");`))
	call := s.leader.modern("wiki", "1", tool, "{}", "Authorization", "Bearer "+s.token("corp#alice").Token)
	_, body := s.leader.do(s.rt, call)
	for a := range s.leader.cluster.Read().Approvals() {
		if a.Tool == tool {
			return a.ID
		}
	}
	s.t.Fatalf("the call waits for no approval: %s", body)
	return ""
}

// describe gives a resource a description, as a colleague would.
func (s *formSite) describe(kind manifest.Kind, name, text string) {
	draft, err := s.colleague.OpenDraft(s.t.Context(), kind, name)
	assertSucceeds(s.t, err)
	draft.Resource.Head().Metadata.Description = text
	_, err = s.colleague.PutDraft(s.t.Context(), draft, false)
	assertSucceeds(s.t, err)
}

// effects describes everything that a form can have created, issued, called or changed.
func (s *formSite) effects() string {
	v := s.leader.cluster.Read()
	text := fmt.Sprintln("revisions", len(slices.Collect(v.Revisions())), "calls", len(s.wiki.got("tools/call")),
		"tokens", len(slices.Collect(v.GatewayTokens())), len(slices.Collect(v.AdminTokens())), len(slices.Collect(v.JoinTokens())))
	for c := range v.Credentials() {
		if c.State == raftfsm.CredentialActive {
			text += fmt.Sprintln(c.ID, c.Generation)
		}
	}
	for a := range v.Approvals() {
		text += fmt.Sprintln(a.ID, len(a.Decisions))
	}
	return text
}

// sentForm is a submission as a browser makes it, and repeats it on a reload.
type sentForm struct {
	to     *url.URL
	values url.Values
}

// findForm returns the first form of a page that can be sent to a path, and that has the field or button in having, such as "id=x".
func findForm(p page, path, having string) (sentForm, bool) {
	forms, _ := browsertest.Forms(p.text) // every text is HTML
	name, value, hasValue := strings.Cut(having, "=")
	for _, f := range forms {
		hasField := having == "" || (f.Values.Has(name) && (!hasValue || f.Values.Get(name) == value))
		hasButton := name == "do" && slices.Contains(f.Buttons, value)
		for _, target := range append(f.Targets, f.Action) {
			to, err := p.Request.URL.Parse(target)
			if err != nil || f.Method != "post" || target == "" || to.Path != path || !(hasField || hasButton) {
				continue
			}
			if hasButton {
				f.Values.Set("do", value)
			}
			return sentForm{to, f.Values}, true
		}
	}
	return sentForm{}, false
}

// fillForm finds a form, and types the values of a query into it.
func (b *browser) fillForm(p page, path, having, typed string) sentForm {
	b.t.Helper()
	form, ok := findForm(p, path, having)
	if !ok {
		b.t.Fatalf("%s has no form for %s with %q: %s", p.Request.URL, path, having, mainOf(p))
	}
	values, err := url.ParseQuery(typed)
	assertSucceeds(b.t, err)
	maps.Copy(form.values, values)
	return form
}

// sendForm sends a form to a node, whichever node has rendered it.
func (b *browser) sendForm(form sentForm, at *fixture) page {
	b.t.Helper()
	b.to = func(string) *fixture { return at }
	to := *form.to
	if !strings.HasPrefix(to.String(), publicAddress) {
		to.Host = strings.TrimPrefix(at.adminURL, "https://")
	}
	return b.followFrom(b.client.Send(b.t.Context(), to.String(), form.values))
}

// mainOf returns the content of a page, with the characters that the template has escaped.
func mainOf(p page) string {
	_, content, _ := strings.Cut(p.text, "<main")
	return strings.Join(strings.Fields(html.UnescapeString(content)), " ")
}

func assertSays(t *testing.T, p page, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(mainOf(p), text) {
			t.Errorf("%s does not say %q (status %d): %s", p.Request.URL, text, p.StatusCode, mainOf(p))
		}
	}
}

func isSuccess(p page) bool { return p.StatusCode == http.StatusOK }
