package server

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Each case makes something go wrong for the user Tom, and checks that the user Bob is served as usual. Each user has an agent, a session
// at /mcp and an account at the upstream "crm". They share the node, the OAuth client, and the gateway's notification stream from the
// upstream "wiki", which Tom's request opened.
func TestOneUsersFailuresDoNotAffectAnotherUser_Long(t *testing.T) {
	t.Parallel()
	for name, trouble := range map[string]func(*office){
		"is slow": func(c *office) {
			c.tomsStatus.Store(hangs)
			for range 20 {
				c.background.Go(func() { c.tom.call("crm__t") })
			}
			c.expect(c.tom.ask("tools/list", "{}"), "wiki__t")
			// This delay is longer than /mcp waits for an upstream that is known to be slow. Bob would miss tools if Tom's hanging requests had
			// made "crm" count as slow for everyone.
			c.listDelay.Store(int64(600 * time.Millisecond))
		},
		"fails": func(c *office) {
			c.tomsStatus.Store(http.StatusBadGateway)
			for range 10 {
				c.expect(c.tom.call("crm__t"), "502")
				c.expect(c.tom.ask("tools/list", "{}"), "502")
			}
			c.expect(c.tom.inNewSession().call("crm__t"), "502")
			c.tomsStatus.Store(http.StatusUnauthorized)
			for range 10 {
				c.expect(c.tom.call("crm__t"), "crm")
			}
			assertThat(c.t, "a refused refresh for Tom", c.counts()["tom refresh"] > 0, c.counts())
		},
		"is revoked": func(c *office) {
			c.waitForWrite(c.node.admin(http.MethodPost, "/v1/revocations", `{"kind":"user","id":"corp#tom"}`))
			c.expect(strings.Join(c.tom.events.rest(), ""), "revoked")
		},
		"floods": func(c *office) {
			c.node.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "tom", Roles: []string{"r"}, Limits: raftfsm.Limits{PerMinute: 50}}})
			var flood sync.WaitGroup
			for range 20 {
				flood.Go(func() {
					for range 15 {
						c.tom.call("crm__t")
					}
				})
			}
			flood.Wait()
			assertThat(c.t, "the limit to refuse some of 300 calls", c.counts()["tom tools/call"] < 300, c.counts())
		},
		"has many rules": func(c *office) {
			for policy := range 5 {
				var cedar strings.Builder
				for rule := range 100 {
					fmt.Fprintf(&cedar, `forbid (principal == User::"corp#tom", action, resource == Tool::"crm/t%d-%d");`, policy, rule)
				}
				c.node.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: fmt.Sprint("tom", policy), Cedar: cedar.String()}})
			}
			c.expect(c.tom.call("crm__t4-99"), "not allowed")
		},
		"has many sessions": func(c *office) {
			for range 100 {
				c.expect(c.tom.inNewSession().call("crm__t"), "done")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newOffice(t)
			c.expectNoNotification()
			c.mu.Lock()
			clear(c.seen)
			c.mu.Unlock()
			trouble(c)

			c.expectNoNotification()
			c.hasGrown.Store(true) // add a tool, so that a cached list cannot satisfy the test
			for range 2 {
				c.expect(c.bob.ask("tools/list", "{}"), "crm__new", "wiki__t")
			}
			c.at.configure(func(i *issuer) { i.Families[len(i.Families)-1].Access = "expired" })
			for range 10 {
				c.expect(c.bob.call("crm__t"), "done")
				c.expect(c.bob.call("wiki__t"), "done")
			}
			c.expectNoNotification()
			got, want := c.counts(), map[string]int{"bob tools/call": 10, "bob tools/list": 2, "bob refresh": 1}
			// If Bob's notification stream from "crm" opens late, the gateway lists the tools a third time to check for missed changes.
			if got["bob tools/list"] == 3 {
				want["bob tools/list"]++
			}
			maps.DeleteFunc(got, func(key string, _ int) bool { return strings.HasPrefix(key, "tom ") })
			assertThat(t, fmt.Sprint("the requests ", want), maps.Equal(got, want), got)
		})
	}
}

// hangs is a special value of office.tomsStatus, which makes the upstream "crm" leave Tom's requests unanswered.
const hangs = 1

type office struct {
	*people
	node       *fixture
	tom, bob   employee
	background sync.WaitGroup

	tomsStatus atomic.Int32 // the HTTP status that the upstream "crm" returns to Tom, or zero for a normal response
	listDelay  atomic.Int64
	hasGrown   atomic.Bool // if set, the upstream "crm" lists one more tool
	announce   chan string // a method sent here makes the upstream "wiki" send that notification

	mu   sync.Mutex     // protects the map seen
	seen map[string]int // counts requests to "crm" and its token endpoint by user and method, and streams opened at "wiki"
}

// greeting is the notification with which the test checks that a client's stream works. The gateway passes it to every listening client,
// because none of them has listed the resources.
const greeting = "notifications/resources/list_changed"

const oneTool = `{"resultType":"complete","tools":[{"name":"t","inputSchema":{"type":"object"}}]}`

func newOffice(t *testing.T) *office {
	c := &office{node: launch(t), announce: make(chan string), seen: map[string]int{}}
	c.people = newPeople(t, onlyLegacyEra, c.node)
	c.crm = newScriptedUpstream(t, onlyLegacyEra, c.serveCRM)
	c.at.configure(func(i *issuer) { i.Resource = c.crm.URL + "/mcp" })
	c.at.Put(oauthtest.Token, http.HandlerFunc(c.serveToken))
	c.applyUpstream("")
	c.node.upstream("wiki", newScriptedUpstream(t, onlyModernEra, c.serveWiki).URL)
	t.Cleanup(c.background.Wait)
	c.tom = c.hire("tom")
	c.bob = c.hire("bob")
	return c
}

func (c *office) count(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen[key]++
}

func (c *office) counts() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.seen)
}

func (c *office) serveToken(w http.ResponseWriter, r *http.Request) {
	user := c.at.FamilyOf(r.PostFormValue("refresh_token")).Subject
	if user != "" {
		c.count(user + " refresh")
	}
	if user == "tom" {
		oauthtest.WriteError(w, http.StatusBadRequest, "access_denied")
		return
	}
	c.at.ServeToken(w, r)
}

func (c *office) serveCRM(w http.ResponseWriter, s *upstreamRequest) {
	if strings.HasPrefix(s.URL.Path, "/.well-known/oauth-protected-resource") {
		resource := "http://" + s.Host + "/mcp"
		oauthtest.WriteJSON(w, http.StatusOK, map[string]any{"resource": resource, "authorization_servers": []string{c.at.URL}})
		return
	}
	family := c.at.Holder(s.Header)
	if family == nil {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if s.Method != "" {
		c.count(family.Subject + " " + s.Method)
	}
	switch status := int(c.tomsStatus.Load()); {
	case family.Subject == "tom" && status == hangs:
		<-c.t.Context().Done()
	case family.Subject == "tom" && status != 0:
		w.WriteHeader(status)
	case s.Method == "tools/list":
		time.Sleep(time.Duration(c.listDelay.Load()))
		reply(w, s, map[bool]string{false: oneTool, true: strings.Replace(oneTool, `"t"`, `"new"`, 1)}[c.hasGrown.Load()])
	default:
		serveSuccess(w, s)
	}
}

func (c *office) serveWiki(w http.ResponseWriter, s *upstreamRequest) {
	if s.Method != "subscriptions/listen" {
		reply(w, s, cmp.Or(map[string]string{"tools/list": oneTool}[s.Method], done))
		return
	}
	c.count("wiki stream")
	send := startEventStream(w)
	send(`{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{"notifications":{"promptsListChanged":true}}}`)
	for {
		select {
		case method := <-c.announce:
			send(`{"jsonrpc":"2.0","method":"` + method + `"}`)
		case <-s.Context().Done():
			return
		}
	}
}

// expectNoNotification checks that Bob has received no tools/list_changed notification. It has the upstream send a different notification
// as a marker, which must be the next one on Bob's stream.
func (c *office) expectNoNotification() {
	c.t.Helper()
	c.announce <- "notifications/prompts/list_changed"
	got := c.bob.events.next()
	for strings.Contains(got, greeting) {
		got = c.bob.events.next()
	}
	c.expect(got, "prompts/list_changed")
}

func (c *office) expect(got string, texts ...string) {
	c.t.Helper()
	for _, text := range texts {
		assertThat(c.t, text, strings.Contains(got, text), got)
	}
}

// employee is an MCP client that calls the gateway with one user's token and session.
type employee struct {
	*office
	token, session string
	events         *stream
}

// hire connects a user's account at the upstream "crm", and returns the user's MCP client. The client has listed its tools, opened its
// notification stream and made one call.
func (c *office) hire(name string) employee {
	c.idp.Behave(signInBehaviour(name))
	c.at.Behave(signInBehaviour(name))
	newBrowser(c.t, c.idp, c.node).connect("/connect/crm")
	c.node.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: name, Roles: []string{"r"}}})
	e := employee{office: c}
	_, e.token = c.node.issueFor(name, "corp#"+name)
	e = e.inNewSession()
	c.expect(e.ask("tools/list", "{}"), "crm__t", "wiki__t")
	listen := e.request("", "")
	listen.Method = http.MethodGet
	listen.Body = http.NoBody
	listen.ContentLength = 0
	e.events = c.node.stream(c.rt.RoundTripper, listen)
	// The client's stream opens before the gateway attaches it to wiki's stream, so repeat the notification until one arrives.
	waitUntil(c.node.t, func() bool {
		c.announce <- greeting
		return len(e.events.lines) > 0
	})
	// At a user's first call, the gateway starts to watch the upstream for changes, and lists the tools again. Wait for that second list, so
	// that it does not disturb the request counts of the test.
	c.expect(e.call("crm__t"), "done")
	waitUntil(c.node.t, func() bool { return c.counts()[name+" tools/list"] >= 2 })
	return e
}

func (e employee) request(method, params string) *http.Request {
	r := e.node.legacy("", e.session, `"`+rand.Text()+`"`, method, params, "Authorization", "Bearer "+e.token)
	r.URL.Path = "/mcp"
	return r
}

func (e employee) inNewSession() employee {
	e.session = ""
	resp, body := e.node.do(e.rt.RoundTripper, e.request("initialize", `{"protocolVersion":"2025-11-25","capabilities":{}}`))
	e.session = resp.Header.Get("Mcp-Session-Id")
	if e.session == "" {
		e.t.Fatalf("initialize returned no session: %s", body)
	}
	return e
}

// ask returns the response's body, or the error.
func (e employee) ask(method, params string) string {
	resp, err := e.rt.RoundTripper.RoundTrip(e.request(method, params))
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

func (e employee) call(tool string) string { return e.ask("tools/call", `{"name":"`+tool+`"}`) }
