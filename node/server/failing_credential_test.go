package server

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// assertSameReplyOnNodes has an agent call every node, and checks that all give the same reason for the missing credential.
func assertSameReplyOnNodes(t *testing.T, upstream, token, says string, nodes ...*fixture) {
	t.Helper()
	own := regexp.MustCompile(`"requestId":"[^"]*"|invitation=[\w-]*`)
	first := ""
	for _, n := range nodes {
		_, body := n.forSubtest(t).do(n.forSubtest(t).protocols()["HTTP/2.0"],
			n.forSubtest(t).modern(upstream, "1", "t", "{}", "Authorization", "Bearer "+token))
		body = own.ReplaceAllString(body, "")
		if first == "" {
			first = body
		}
		if body != first || !strings.Contains(body, says) {
			t.Errorf("%s, %s answers %s\nwant %q, and as %s: %s", upstream, n.ID(), body, says, nodes[0].ID(), first)
		}
	}
}

// waitForCredentialFailure waits until a node's state has the given reason for the failure of an upstream's credential, and then checks
// the node's metric. An empty reason means that the credential works.
func (f *fixture) waitForCredentialFailure(upstream string, reason raftfsm.FailureReason) {
	f.t.Helper()
	f.waitFor(fmt.Sprintf("%s fails for the reason %q", upstream, reason), func() bool {
		c, _ := f.cluster.Read().Credential(upstream + ":gateway")
		return c != nil && c.FailureReason == reason
	})
	failing := fmt.Sprintf("sallyport_credential_failing{reason=%q,upstream=%q} %v", reason, upstream, map[bool]int{true: 1}[reason != ""])
	if !strings.Contains(f.scrapeMetrics(), failing+"\n") {
		f.t.Errorf("the metrics of %s lack %s", f.ID(), failing)
	}
}

// testRejectedCredentials has an upstream refuse its API key in a call through an edge, and later accept the key again.
func testRejectedCredentials(t *testing.T, g group) {
	var takes atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !takes.Load() {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":{"resultType":"complete","content":[]}}`)
	}))
	t.Cleanup(s.Close)
	g.a.assertAdmin(
		g.a.put("upstreams/rejects", fmt.Sprintf(`{"url":%q,"credential":{"grant":"static","header":{"name":"X-Key","value":"k"}}}`, s.URL)),
		http.StatusCreated, "rejects",
	)
	g.e.catchUpWith(g.a)
	call := func() string {
		_, body := g.e.do(g.e.protocols()["HTTP/2.0"], g.e.modern("rejects", "1", "t", "{}", "Authorization", "Bearer "+g.a.token))
		return body
	}
	for range 3 {
		assertThat(t, "advice to ask an operator", strings.Contains(call(), "ask an operator of this gateway"))
	}
	for _, n := range g.all() {
		n.waitForCredentialFailure("rejects", raftfsm.FailureRejected)
	}
	takes.Store(true)
	call()
	for _, n := range g.all() {
		n.waitForCredentialFailure("rejects", "")
	}
}

// testFailingCredentials makes the leader's token requests fail in various ways, and checks that all nodes report the same reason.
func testFailingCredentials(t *testing.T, g group) {
	at := func(status int, body string, header ...string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			for i := 0; i < len(header); i += 2 {
				w.Header().Set(header[i], header[i+1])
			}
			w.WriteHeader(status)
			_, _ = w.Write([]byte(body))
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	const grant = `"grant":"client_credentials","clientID":"c","clientSecret":"s","tokenURL":%q`
	for name, c := range map[string]struct {
		credential, says string
		reason           raftfsm.FailureReason
	}{
		"fails-client": {
			fmt.Sprintf(grant, at(401, `{"error":"invalid_client"}`)), "refused: status 401, invalid_client", raftfsm.FailureClient,
		},
		"fails-scope":   {fmt.Sprintf(grant, at(400, `{"error":"invalid_scope"}`)), "refused: status 400, invalid_scope", raftfsm.FailureScope},
		"fails-limited": {fmt.Sprintf(grant, at(429, `{}`, "Retry-After", "60")), "1003", raftfsm.FailureRefused},
		"fails-broken":  {fmt.Sprintf(grant, at(500, "oops")), "cannot be used", raftfsm.FailureAnswer},
		"fails-words":   {fmt.Sprintf(grant, at(200, "<html>")), "cannot be used", raftfsm.FailureAnswer},
		"fails-closed":  {fmt.Sprintf(grant, unreachableURL), "cannot be used", raftfsm.FailureUnreachable},
		"fails-odd":     {fmt.Sprintf(grant, at(200, `{"access_token":"t","token_type":"mac"}`)), "cannot be used", raftfsm.FailureAnswer},
		"fails-unnamed": {`"grant":"client_credentials","clientID":"c","clientSecret":"s"`, "cannot be used", raftfsm.FailureConfiguration},
	} {
		g.a.assertAdmin(
			g.a.put("upstreams/"+name, fmt.Sprintf(`{"url":%q,"credential":{%s}}`, unreachableURL+"/mcp", c.credential)), http.StatusCreated, name,
		)
		for _, n := range g.all() {
			n.catchUpWith(g.a)
		}
		assertSameReplyOnNodes(t, name, g.a.token, c.says, g.a, g.b, g.e)
		assertSameReplyOnNodes(t, name, g.a.token, "ask an operator of this gateway", g.a, g.b, g.e)
		for _, n := range g.all() {
			n.forSubtest(t).waitForCredentialFailure(name, c.reason)
		}
	}
}

// When the refresh of a user's connected account fails, the caller must be told why.
func TestFailedRefreshOfAUsersUpstreamTokenIsReportedToTheCaller_Long(t *testing.T) {
	t.Parallel()
	a := launch(t)
	e := a.join("e", raftfsm.RoleEdge, "us")
	p := newPeople(t, onlyModernEra, a, e)
	alice := p.token("corp#alice")
	connect := func() {
		p.at.configure(func(i *issuer) { i.Lifetime = 2 })
		newBrowser(t, p.idp, a).connect("/connect/crm")
		p.waitForReplication()
	}
	failed := func() {
		t.Helper()
		a.waitFor("a failed refresh", func() bool {
			c := p.credential("corp#alice")
			return (c.Failures > 0 || c.State != raftfsm.CredentialActive) && time.Now().UnixMilli() > c.ExpireTime
		})
		p.waitForReplication()
	}
	connect()
	p.at.configure(func(i *issuer) { i.Families[0].RevokedReason = "the person ended it" })
	failed()
	assertSameReplyOnNodes(t, "crm", alice.Token, "/connect/crm", a, e)
	connect()
	p.at.CloseClientConnections()
	p.at.Close()
	failed()
	assertSameReplyOnNodes(t, "crm", alice.Token, "cannot be used", a, e)
}
