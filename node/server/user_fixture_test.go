package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// people is a test cluster with the identity provider "corp" and the upstream "crm". Users connect their accounts at the upstream's own
// authorization server, which the gateway finds through OAuth metadata.
type people struct {
	t     *testing.T
	nodes []*fixture // the first node is the initial leader
	idp   *oauthtest.Provider
	at    *issuer
	crm   *scriptedUpstream
	rt    *transcript // the agent's transport, which records all responses
}

func newPeople(t *testing.T, eras string, nodes ...*fixture) *people {
	t.Helper()
	p := &people{t: t, nodes: nodes, at: newIssuer(t)}
	p.idp = oauthtest.NewProvider(t, publicAddress+"/callback")
	p.crm = newProtectedUpstream(t, eras, p.at)
	p.rt = &transcript{RoundTripper: nodes[0].protocols()["HTTP/2.0"]}
	ca, err := json.Marshal(string(p.idp.CA()))
	if err != nil {
		t.Fatal(err)
	}
	p.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`"}`)
	p.apply("IdentityProvider", "identityproviders/corp", fmt.Sprintf(`{"issuer":%q,"clientID":%q,"clientSecret":%q,"caCert":%s}`,
		p.idp.Issuer(), oauthtest.ClientID, oauthtest.ClientSecret, ca))
	p.applyUpstream("")
	return p
}

func (p *people) applyUpstream(more string) {
	p.t.Helper()
	p.apply("Upstream", "upstreams/crm", `{"url":"`+p.crm.URL+`/mcp","userData":true,"credential":{"grant":"authorization_code"`+more+`}}`)
}

// apply writes a resource, and waits until all nodes know it.
func (p *people) apply(kind, path, spec string) {
	p.t.Helper()
	_, name, _ := strings.Cut(path, "/")
	body := fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, kind, name, spec)
	p.waitForWrite(p.nodes[0].forSubtest(p.t).admin(http.MethodPut, "/v1/"+path, body))
}

// waitForWrite waits until all nodes have applied a write.
func (p *people) waitForWrite(a adminResponse) {
	p.t.Helper()
	if a.StatusCode/100 != 2 {
		p.t.Fatalf("%s %s: got %d %s, want 2xx", a.Request.Method, a.Request.URL.Path, a.StatusCode, a.body)
	}
	for _, n := range p.nodes {
		n.forSubtest(p.t).waitForIndex(a.index)
	}
}

// token issues a gateway token with which the agent "A" acts for the given user, or for no user if the argument is empty.
func (p *people) token(user string) issued {
	p.t.Helper()
	a := p.nodes[0].forSubtest(p.t).admin(http.MethodPost, "/v1/tokens", fmt.Sprintf(`{"agent":"A","user":%q}`, user))
	p.waitForWrite(a)
	var i issued
	if err := json.Unmarshal([]byte(a.body), &i); err != nil {
		p.t.Fatal(err)
	}
	return i
}

// call calls a tool of the upstream "crm" through a node. It retries after error 1002 (the node's state is stale), because a busy
// cluster may be between leaders.
func (p *people) call(n *fixture, token, tool string) (body string) {
	p.t.Helper()
	n.forSubtest(p.t).waitFor("a response from fresh state", func() bool {
		body = p.callOnce(n, token, tool)
		return !strings.Contains(body, `"code":1002`)
	})
	return body
}

// uses returns a node's audit records of calls to the tool "t". It omits attempts that were refused because the node's state was stale.
func (p *people) uses(n *fixture) []audit.Record {
	all := n.records(audit.Filter{Agent: "A", Upstream: "crm", Item: "t", Kind: string(auditrecord.KindUse)})
	return slices.DeleteFunc(all, func(r audit.Record) bool {
		return r.EndedInLink() || strings.Contains(r.Reason, cluster.ErrStale.Error())
	})
}

func (p *people) callOnce(n *fixture, token, tool string) string {
	p.t.Helper()
	resp, body := n.forSubtest(p.t).do(p.rt, n.forSubtest(p.t).modern("crm", "1", tool, "{}", "Authorization", "Bearer "+token))
	if resp.StatusCode != http.StatusOK {
		p.t.Errorf("%s: call = %d %s, want 200", n.ID(), resp.StatusCode, body)
	}
	return body
}

// assertServed checks that a call to the upstream "crm" with the given token succeeds on every node.
func (p *people) assertServed(token string) {
	p.t.Helper()
	for _, n := range p.nodes {
		body := p.call(n, token, "t")
		assertThat(p.t, "the call on "+n.ID()+" to succeed", strings.Contains(body, `"done"`), body)
	}
}

// assertAskedToConnect checks that all nodes answer calls with the link to the connect page, and returns that link.
func (p *people) assertAskedToConnect(token issued) (link string) {
	p.t.Helper()
	for _, n := range p.nodes {
		link = p.link(p.call(n, token.Token, "t"))
		want := publicAddress + "/connect/crm?token=" + token.ID
		assertThat(p.t, "the connect link from "+n.ID(), withoutInvitation(link) == want, link, want)
	}
	return link
}

// withoutInvitation strips the parameter "invitation" from a link for connecting an account. Its value differs each time, so links can be
// compared only without it.
func withoutInvitation(link string) string {
	stable, _, _ := strings.Cut(link, "&invitation=")
	return stable
}

// link extracts the URL from the text of a failed tool call.
func (p *people) link(body string) string {
	p.t.Helper()
	var a struct {
		Result struct {
			IsError bool
			Content []struct{ Type, Text string }
		}
	}
	if err := json.Unmarshal([]byte(body), &a); err != nil || !a.Result.IsError || len(a.Result.Content) != 1 {
		p.t.Errorf("want a tool error with one text: %s", body)
		return ""
	}
	_, link, _ := strings.Cut(a.Result.Content[0].Text, "open ")
	return link
}

// credential returns a user's stored credential for the upstream "crm", or an empty one if there is none.
func (p *people) credential(user string) *raftfsm.Credential {
	p.t.Helper()
	c, ok := p.nodes[0].cluster.Read().Credential(raftfsm.CredentialID("crm", raftfsm.UserSubject(user)))
	if !ok {
		return new(raftfsm.Credential)
	}
	return c
}

// connectFromLink connects a user's account through the link in their agent's refused call.
func (p *people) connectFromLink(b *browser, token issued) {
	p.t.Helper()
	b.connect(p.assertAskedToConnect(token))
	p.waitForReplication()
	p.assertServed(token.Token)
}

// waitForReplication waits until all nodes have caught up with each other.
func (p *people) waitForReplication() {
	p.t.Helper()
	for _, n := range p.nodes {
		n.forSubtest(p.t).catchUpWith(p.nodes[0])
	}
}

// secrets returns all tokens issued so far, for use in a search for leaks.
func (p *people) secrets() canaries {
	p.at.Lock()
	defer p.at.Unlock()
	all := canaries{}
	for n, token := range p.at.Issued {
		all[fmt.Sprint("token ", n)] = token
	}
	return all
}

// assertNoTokenLeaked checks that no upstream token appears in a response to the agent or in a node's log.
func (p *people) assertNoTokenLeaked() {
	p.t.Helper()
	all := p.secrets()
	assertThat(p.t, "at least one issued token", len(all) > 0)
	places := map[string]string{"an answer to the agent": p.rt.all.String()}
	for _, n := range p.nodes {
		places["the log of "+n.ID()] = n.logs.String()
	}
	for place, text := range places {
		if what, how, found := all.find([]byte(text)); found {
			p.t.Errorf("%s leaks in %s (%s)", what, place, how)
		}
	}
}

// preregister registers the gateway as a public OAuth client at the upstream's authorization server, as an operator would by hand. It
// returns the JSON members that configure this client in spec.credential.
func (p *people) preregister() (more string) {
	const id = "by-hand"
	p.at.configure(func(i *issuer) { i.Clients[id] = oauthtest.Client{RedirectURI: publicAddress + "/callback"} })
	return fmt.Sprintf(`,"issuer":%q,"clientID":%q`, p.at.URL, id)
}

// query returns one query parameter of a URL.
func query(t *testing.T, address, name string) string {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return u.Query().Get(name)
}

func (f *fixture) keyOf(generation uint64, upstream, user, value string, upstreamIndex uint64) {
	f.t.Helper()
	subject := raftfsm.UserSubject(user)
	id := raftfsm.CredentialID(upstream, subject)
	sealed, err := f.cluster.Keys().SealFor(nil, crypto.SecretString(value), crypto.Binding{
		Kind: "credential", ID: id, Generation: generation,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(&raftfsm.PutCredential{Credential: raftfsm.Credential{
		ID: id, Upstream: upstream, Subject: subject, Grant: raftfsm.GrantStatic, State: raftfsm.CredentialActive,
		Generation: generation, Sealed: sealed, Header: "X-Key", UpstreamIndex: upstreamIndex,
	}})
}

// secondFactor is the claims challenge with which Entra's Conditional Access demands a second factor.
const secondFactor = `{"access_token":{"acrs":{"essential":true,"value":"c1"}}}`

// reconnectAlice has alice connect her account again, so that she gets tokens with the authorization server's current settings.
func (p *people) reconnectAlice(b *browser) {
	p.t.Helper()
	b.connect("/connect/crm")
	p.waitForReplication()
}

// familyOf finds the fake authorization server's record of the access and refresh tokens that belong to a stored credential. During a
// background refresh that server already has a newer token, so familyOf waits until the two agree.
func (p *people) familyOf(t *testing.T, c *raftfsm.Credential) (family *oauthtest.Family) {
	t.Helper()
	n := p.nodes[0].forSubtest(t)
	n.waitFor("credential "+c.ID+" to hold a token of the issuer", func() bool {
		got, err := n.creds.Credential(t.Context(), mustUpstream(t, n), strings.TrimPrefix(c.Subject, "user/"))
		if err != nil {
			t.Fatal(err)
		}
		p.at.Lock()
		defer p.at.Unlock()
		for _, f := range p.at.Families {
			if got.Header[0].Value.ExposeString() == "Bearer "+f.Access {
				family = f
			}
		}
		return family != nil
	})
	return family
}

func mustUpstream(t *testing.T, n *fixture) *raftfsm.Upstream {
	t.Helper()
	u, ok := n.cluster.Read().Upstream("crm")
	if !ok {
		t.Fatal("the upstream is not in the state")
	}
	return u
}

// waitForIssuerRevocation waits until the gateway has revoked an account's tokens at the upstream's authorization server.
func (p *people) waitForIssuerRevocation(f *oauthtest.Family) {
	p.t.Helper()
	p.nodes[0].forSubtest(p.t).waitFor("the revocation at the authorization server", func() bool {
		p.at.Lock()
		defer p.at.Unlock()
		return f.RevokedReason == "revoked"
	})
}

// urlElicitation is a URL elicitation, which asks a client to open a link.
type urlElicitation struct {
	Mode, URL, Message, ElicitationID string
}

// assertErrorWithLink checks that a response is the JSON-RPC error 1004, which asks the user to connect, with the given link.
func assertErrorWithLink(t *testing.T, body, link string) {
	t.Helper()
	var a struct {
		Error struct {
			Code    int
			Message string
			Data    struct{ URL, Advice string }
		}
	}
	err := json.Unmarshal([]byte(body), &a)
	assertThat(
		t, "error 1004 with the link and advice",
		err == nil && a.Error.Code == 1004 && withoutInvitation(a.Error.Data.URL) == link &&
			strings.Contains(a.Error.Message, link) && a.Error.Data.Advice != "",
		body,
	)
}
