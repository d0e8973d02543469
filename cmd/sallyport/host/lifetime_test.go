//go:build unix

package host

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const stateLost = "what it held in memory for this session is lost"

func TestClientsThatCallNoToolsDoNotKeepAHostedServerRunning(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	var editors sync.WaitGroup
	for i := range 50 {
		editors.Go(func() {
			c := f.client(fmt.Sprint("user-", i))
			c.key = "common"
			wantIn(t, c.initialize(), "capabilities")
			c.send(http.MethodGet, "")
			wantIn(t, c.post(`"id":1,"method":"logging/setLevel","params":{"level":"debug"}`).next(), `"result":{}`)
			wantIn(t, c.post(`"id":1,"method":"ping"`).next(), `"result":{}`)
			wantIn(t, c.list(), "list for common")
			wantIn(t, c.post(`"id":1,"method":"prompts/list"`).next(), `"code":-32601`)
		})
	}
	editors.Wait()
	if got := f.host.Status()[0]; got.Processes != 0 || got.Starts != 1 {
		t.Errorf("got %d processes after %d starts, want none after one start", got.Processes, got.Starts)
	}
	wantIn(t, f.open("bob").list(), "list for key-of-bob")
}

func TestToolListDoesNotRevealFilesInAnotherCallersHomeDirectory(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Idle: Duration(time.Minute)}, isolated)
	ada, bob := f.open("ada"), f.client("bob")
	bob.key = ada.key
	bob.initialize()
	ada.call("sh printf private >~/notes")
	wantIn(t, ada.list(), "(private)")
	wantIn(t, bob.list(), "notes ()")

	stream := ada.send(http.MethodGet, "")
	f.sweepAfter(time.Minute, 0)
	f.waitForProcesses(0)
	ada.call("pid")
	wantIn(t, stream.next(), "tools/list_changed")
}

func TestStatelessListAndSubscribeRequestsDoNotKeepAHostedServerRunning(t *testing.T) {
	t.Parallel()
	c := start(t, "modern", Server{}).client("ada")
	post := func(method, capabilities string) response {
		const members = `"id":"mine","method":%q,"params":{"notifications":{"toolsListChanged":true},"_meta":{%q:"2026-07-28",%q:%s}}`
		return c.post(fmt.Sprintf(members, method, mcp.MetaProtocolVersion, mcp.MetaClientCaps, capabilities))
	}
	wantIn(t, post("tools/list", `{"sampling":{}}`).next(), "sampling")
	wantIn(t, post("tools/list", `{"roots":{}}`).next(), "roots")
	listen := post(methodListen, `{"roots":{}}`)
	wantIn(t, listen.next(), mcp.MethodAcknowledged)
	if got := c.host.Status()[0]; got.Processes != 0 || got.Starts != 2 {
		t.Errorf("got %d processes after %d starts, want none after a start for each set of capabilities", got.Processes, got.Starts)
	}
	c.call("changed")
	wantIn(t, listen.next(), "tools/list_changed", `subscriptionId":"mine"`)
}

func TestProcessLimitEvictsTheLongestIdleProcess(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{}, func(c *Config) { c.MaxProcesses = 2 })
	ada, bob, eve := f.open("ada"), f.open("bob"), f.open("eve")
	bob.post(`"id":1,"method":"logging/setLevel","params":{"level":"error"}`).next()
	pid := ada.call("pid")
	bob.call("pid")
	f.sweepAfter(0, 0)
	ada.call("pid")
	bob.list()
	f.sweepAfter(0, 0)
	wantIn(t, eve.call("env KEY"), eve.key)
	wantIn(t, ada.call("pid"), pid)
	r := bob.begin("pid")
	wantIn(t, r.Header.Get(mcp.HeaderStateLost)+r.next(), "true", string(stopLimit), "has not run")
	wantIn(t, bob.call("level"), "error")
	if got := f.host.Status()[0]; got.Processes != 2 || got.Evictions != 2 {
		t.Errorf("got %d processes and %d evictions, want 2 and 2", got.Processes, got.Evictions)
	}
}

func TestPingsKeepAHostedServerRunningOnlyUntilItsIdleTimeout(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Idle: Duration(4 * time.Minute)})
	c := f.open("ada")
	c.assertion = f.issuer.sign("ada", map[string]any{"exp": time.Now().Add(2 * time.Minute).Unix()})
	ping := func() string { return c.post(`"id":1,"method":"ping"`).Header.Get(mcp.HeaderPingAfter) }
	if got := c.begin("pid").Header.Get(mcp.HeaderPingAfter); got != "15" {
		t.Errorf("a call asks for a ping after %q seconds, want 15", got)
	}
	c.assertion = f.issuer.sign("ada", nil)
	ping()
	if f.sweepAfter(3*time.Minute, 0); ping() == "" {
		t.Error("the host asks for no further ping, want the process kept")
	}
	if f.sweepAfter(4*time.Minute, 0); ping() != "" {
		t.Error("the host asks for a further ping, want the idle process ended")
	}
}

func TestHostDoesNotKillABusyServerWhenACallIsCancelled(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	c := f.open("ada")
	c.begin("hang").next()
	p := f.host.pool.running(processKey{server: f.host.serverAt("/s"), caller: caller{subject: "ada", agent: "Agent"}})
	c.post(`"method":"notifications/cancelled","params":{"requestId":7}`).next()
	if p.probe(time.Now()); p.ctx.Err() != nil {
		t.Errorf("the process has ended, want it to get the whole timeout:\n%s", &f.log)
	}
}

func TestReconfiguringOneServerLeavesOthersRunning(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	c, entry := f.open("ada"), f.host.config.Servers["s"]
	pid, stream := c.call("pid"), c.send(http.MethodGet, "")
	set := func(name string, s Server) {
		if err := f.host.SetServer(name, s); err != nil {
			t.Fatal(err)
		}
	}
	set("s", entry)
	set("other", entry)
	f.host.RemoveServer("other")
	wantIn(t, c.call("pid"), pid)

	entry.Env = map[string]string{"TEST_ROLE": "legacy", "NEW": "value"}
	set("s", entry)
	wantIn(t, stream.next(), "list_changed")
	wantIn(t, c.call("pid"), string(stopEntry), stateLost)
	wantIn(t, c.call("env NEW"), "value")

	entry.Env = map[string]string{"TEST_ROLE": "broken"}
	set("s", entry)
	f.client("Agent").call("pid")
	wantIn(t, f.host.Status()[0].Problem, "exit status 3")
	f.host.RemoveServer("s")
	wantIn(t, c.list(), "no server at this URL")
}

func TestProxyPasswordIsPassedToAServerOnlyIfEnabled(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://ada:canary@127.0.0.1:1")
	t.Setenv("http_proxy", "127.0.0.1:2")
	t.Setenv("SSL_CERT_FILE", "/ca.pem")
	got := start(t, "legacy", Server{}).open("ada").call("sh env")
	if wantIn(t, got, "http_proxy=127.0.0.1:2", "SSL_CERT_FILE=/ca.pem"); strings.Contains(got, "canary") {
		t.Errorf("the server got %s, want no password", got)
	}
	c := start(t, "legacy", Server{ProxyPassword: true}).open("ada")
	wantIn(t, c.call("env HTTPS_PROXY"), "canary")
	wantIn(t, credential{}.masker().Replace("407 for canary"), "for [secret]")
}
