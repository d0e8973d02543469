//go:build unix

package host

import (
	"bufio"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestHostAcceptsOnlyValidIdentityAssertionsForTheServer(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	for name, assertion := range map[string]string{
		"none":             "",
		"gateway token":    "spt_0123456789",
		"another key":      newIssuer(t).sign("ada", map[string]any{"iss": f.issuer.URL + issuerPath}),
		"another upstream": f.issuer.sign("ada", map[string]any{"aud": testURL + "/other"}),
		"another issuer":   f.issuer.sign("ada", map[string]any{"iss": f.issuer.URL}),
		"no subject":       f.issuer.sign("", nil),
		"expired":          f.issuer.sign("ada", map[string]any{"exp": time.Now().Unix() - 1}),
		"long-lived":       f.issuer.sign("ada", map[string]any{"exp": time.Now().Add(time.Hour).Unix()}),
		"no expiry":        f.issuer.sign("ada", map[string]any{"exp": nil}),
	} {
		r := (&client{fixture: f, assertion: assertion, key: "k"}).begin("pid")
		if body := r.next(); r.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s: got status %d and %s, want 401", name, r.StatusCode, body)
		}
	}
	if strings.Contains(f.log.String(), "has started") {
		t.Errorf("a refused request started a process:\n%s", &f.log)
	}
	f.issuer.rotate(t)
	f.open("ada")
}

func TestHostRunsOneProcessPerUserWithOnlyThatUsersSecrets(t *testing.T) {
	t.Setenv("HOST_ONLY", "visible")
	f := start(t, "legacy", Server{Env: map[string]string{"FILE": "memory-{caller}"}})
	ada, again, bob := f.open("ada"), f.open("ada"), f.open("bob")
	if a, b, c := ada.call("pid"), again.call("pid"), bob.call("pid"); a != b || a == c {
		t.Errorf("got the processes %s and %s for ada and %s for bob, want one for each user", a, b, c)
	}
	if a, b, own := ada.call("env KEY"), bob.call("env KEY"), ada.call("env HOST_ONLY"); a != ada.key || b != bob.key || own != "" {
		t.Errorf("got the keys %q and %q and the host's variable %q, want each user's key and nothing of the host's", a, b, own)
	}
	if a, b := ada.call("env FILE"), bob.call("env FILE"); a == b {
		t.Errorf("{caller} gave both users %s, want different names", a)
	}
	bob.session, bob.key = ada.session, ada.key
	wantIn(t, bob.call("pid"), "the session has ended")
	bob.key = ""
	wantIn(t, bob.initialize(), "needs KEY, but the gateway sent no header X-Key")
}

func TestUsersOfASharedServerShareAProcessIfTheirCredentialsMatch(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Shared: true})
	ada, bob := f.open("ada"), f.client("bob")
	bob.key = ada.key
	bob.initialize()
	if a, b, other := ada.call("pid"), bob.call("pid"), f.open("eve").call("pid"); a != b || a == other {
		t.Errorf("got the processes %s and %s, and %s with another key; want one for each key", a, b, other)
	}
	wantIn(t, ada.call("ask sampling/createMessage"), "no client can answer")

	adas, bobs := ada.send(http.MethodGet, ""), bob.send(http.MethodGet, "")
	ada.post(`"id":1,"method":"resources/subscribe","params":{"uri":"file:///a"}`).next()
	for _, method := range []string{"message", "resources/updated", "tools/list_changed"} {
		bob.call("notify notifications/" + method)
	}
	wantIn(t, adas.next(), "resources/updated")
	wantIn(t, bobs.next(), "tools/list_changed")
}

func TestHostedServerServesOnlyClientsOfACompatibleMCPRevision(t *testing.T) {
	t.Parallel()
	wantIn(t, start(t, "legacy", Server{}).client("ada").call("pid"), `"code":-32022`, `"supported":["2025-06-18"]`)
	c := start(t, "modern", Server{}).client("ada")
	wantIn(t, c.initialize(), `"id":0`, "use 2026-07-28")
	wantIn(t, c.call("env KEY"), c.key)
	listen := c.post(`"id":"mine","method":"subscriptions/listen","params":{"_meta":{"` + mcp.MetaProtocolVersion + `":"2026-07-28"}}`)
	wantIn(t, listen.next(), mcp.MethodAcknowledged, `subscriptionId":"mine"`)
	c.stop()
	wantIn(t, listen.next(), `"id":"mine","result"`)
}

func TestInvalidInitializeResultIsReported(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{}, func(c *Config) {
		c.Servers["s"].Env["INITIALIZE_RESULT"] = `{"protocolVersion":"2025-06-18","capabilities":{},"capabilities":{}}`
	})
	wantIn(t, f.client("ada").initialize(), "the server s sent an invalid result for initialize")
}

func TestProgressAndCancellationReachOnlyTheirOwnCall(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	c, other := f.open("ada"), f.open("ada")
	const cancel = `"method":"notifications/cancelled","params":{"requestId":7}`
	r := c.begin("wait")
	wantIn(t, r.next(), `"progressToken":"p"`)
	other.post(cancel).next()
	wantIn(t, c.call("cancelled"), "0")
	c.post(cancel).next()
	wantIn(t, r.next(), `"id":7`, "cancelled")
	wantIn(t, c.call("cancelled"), "1")

	modern := start(t, "modern", Server{}).client("ada")
	r = modern.begin("wait")
	wantIn(t, r.next(), `"progressToken":"p"`)
	_ = r.Body.Close()
	modern.waitFor("the closed connection cancels the call", func() bool { return modern.call("cancelled") == "1" })
}

func TestInterruptedCallSaysThatItMayHaveRun(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		server    Server
		interrupt func(*client)
	}{
		"timeout":      {Server{Timeout: Duration(time.Second)}, func(*client) {}},
		"session ends": {Server{}, func(c *client) { c.send(http.MethodDelete, "").next() }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			caller := start(t, "legacy", c.server).open("ada")
			r := caller.begin("wait")
			c.interrupt(caller)
			last := r.next()
			if strings.Contains(last, "progressToken") {
				last = r.next()
			}
			wantIn(t, last, `"id":7`, mcp.AdviceMayHaveRun)
		})
	}
}

func TestServerRequestsReachOnlyTheClientThatMadeTheCall(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	c, other := f.open("ada"), f.open("ada")
	r := c.begin("ask sampling/createMessage")
	wantIn(t, r.next(), `"id":"q","method":"sampling/createMessage"`)
	other.post(`"id":"q","result":{"from":"other"}`).next()
	c.post(`"id":"q","result":{"from":"caller"}`).next()
	wantIn(t, r.next(), `"id":7`, "caller")
	wantIn(t, c.call("ask elicitation/create"), "no client can answer")
}

// MCP roots are off by default, because a client could use them to widen a server's access: the filesystem server replaces its allowed
// directories with the client's roots.
func TestRootsAreOfferedToAServerOnlyIfEnabled(t *testing.T) {
	t.Parallel()
	c := start(t, "legacy", Server{}).open("ada")
	if declared := c.call("declared"); strings.Contains(declared, "roots") {
		t.Errorf("the host declared %s, want no roots", declared)
	}
	wantIn(t, c.call("ask roots/list"), "no client can answer")
	c = start(t, "legacy", Server{Roots: true}).open("ada")
	first := c.begin("roots")
	wantIn(t, first.next(), `"id":"roots","method":"roots/list"`)
	c.post(`"id":"roots","result":{"roots":["of the client"]}`).next()
	wantIn(t, first.next(), "of the client")
	wantIn(t, c.call("ask roots/list"), `"method":"roots/list"`)
}

func TestFailingServerDoesNotAffectOtherServers_Long(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{IgnoreNonJSON: new(false)})
	bystander := f.open("bob")
	pid := bystander.call("pid")
	for tool, want := range map[string]string{
		"crash":   "the server s exited (exit status 3)",
		"garbage": "the server s wrote text that is not JSON-RPC",
		"long":    "the server s floods its output: it wrote a line of more than 16 MiB",
		"flood":   "the server s floods its output",
	} {
		c := f.open(tool)
		wantIn(t, c.call(tool), `"code":1003`, want)
		wantIn(t, c.call("env KEY"), c.key)
	}
	if got := bystander.call("pid"); got != pid {
		t.Errorf("the other caller's process is %s, want %s as before", got, pid)
	}
	wantIn(t, start(t, "legacy", Server{}).open("ada").call("garbage"), "survived")
}

func TestHangingServerIsTerminated_Long(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Timeout: Duration(50 * time.Millisecond)})
	r := f.open("ada").begin("hang")
	last := ""
	for message := r.next(); message != "end" && !strings.Contains(last, "error"); {
		if last = message; strings.Contains(message, "notifications/progress") {
			message = r.next()
		}
	}
	wantIn(t, last, "sent neither a response nor progress for 50ms")
	f.waitForLog(`reason="hangs`)
	silent := start(t, "silent", Server{StartTimeout: Duration(time.Millisecond)})
	wantIn(t, silent.client("ada").initialize(), "did not respond within 1ms of its start")
}

func TestRestartsOfACrashingServerBackOff(t *testing.T) {
	t.Parallel()
	c := start(t, "broken", Server{}).client("ada")
	c.waitFor("a restart is refused", func() bool {
		got := c.initialize()
		wantIn(t, got, "exited (exit status 3)")
		return strings.Contains(got, "can be started again in")
	})
	c.key = "corrected"
	if got := c.initialize(); strings.Contains(got, "started again") {
		t.Errorf("a new credential got %s, want a new attempt", got)
	}
}

func TestProcessCountIsLimitedInTotalAndPerCaller(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{}, func(c *Config) { c.MaxProcesses, c.MaxProcessesPerCaller = 2, 1 })
	ada := f.open("ada")
	ada.begin("wait").next()
	ada.key = "new"
	wantIn(t, ada.call("pid"), `"code":1005`, "maxProcessesPerCaller (1)")
	f.open("bob").begin("wait").next()
	wantIn(t, f.open("eve").call("pid"), `"code":1005`, "maxProcesses (2)")
}

func TestNewCredentialStopsTheOldProcessAfterItsCallsFinish(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	old, renewed := f.open("ada"), f.client("ada")
	r := old.begin("ask sampling/createMessage")
	r.next()
	old.key, renewed.key = "new", "new"
	wantIn(t, old.call("pid"), stateLost)
	renewed.initialize()
	wantIn(t, renewed.call("env KEY"), "new")
	old.post(`"id":"q","result":{"finished":true}`).next()
	wantIn(t, r.next(), "finished")
	f.waitForLog(string(stopCredential))
}

func TestHostStopsAProcessWhenTheGatewayStopsConfirmingItsUsersIdentity(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{})
	ada, bob := f.client("ada"), f.client("bob")
	var streams []response
	for user, c := range map[string]*client{"ada": ada, "bob": bob} {
		c.assertion = f.issuer.sign(user, map[string]any{"exp": time.Now().Add(3 * time.Minute).Unix()})
		c.initialize()
		streams = append(streams, c.send(http.MethodGet, ""))
		c.call("pid")
	}
	pid := ada.call("pid")
	f.sweepAfter(95*time.Second, 0)
	for _, stream := range streams {
		wantIn(t, stream.next(), `"method":"ping"`)
	}
	ada.assertion = f.issuer.sign("ada", nil)
	ada.post(`"id":"sallyport-host-1","result":{}`).next()
	f.sweepAfter(3*time.Minute-stopMargin, 0)
	f.waitForLog(string(stopLease))
	wantIn(t, bob.call("pid"), stateLost)
	wantIn(t, ada.call("pid"), pid)
}

func TestIdleProcessIsStopped(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Idle: Duration(2 * time.Minute)})
	busy, idle := f.open("ada"), f.open("bob")
	idle.call("pid")
	busy.begin("wait").next()
	f.sweepAfter(2*time.Minute, 1)
	f.waitForLog(string(stopIdle))
	wantIn(t, idle.call("pid"), string(stopIdle), stateLost)
	wantIn(t, idle.call("env KEY"), idle.key)
	wantIn(t, busy.call("env KEY"), busy.key)
}

func TestStderrOfAHostedServerIsLoggedWithoutSecrets(t *testing.T) {
	t.Parallel()
	c := start(t, "legacy", Server{}).client("ada")
	const key = "canary-\"one\"\ncanary-two"
	c.key = mcp.EncodeHeaderValue(key)
	c.initialize()
	wantIn(t, c.call("env KEY"), key)
	c.call("leak")
	c.waitForLog(`[secret], or \"[secret]\"`)
	if strings.Contains(c.log.String(), "canary") {
		t.Errorf("the log has a secret:\n%s", &c.log)
	}
}

// The server spawns a child process that ignores SIGTERM and keeps a FIFO open. End-of-file on the FIFO proves that
// the child has been killed.
func TestNoDescendantOutlivesTheHost(t *testing.T) {
	t.Parallel()
	check := func(f *fixture, end func()) {
		path := filepath.Join(t.TempDir(), "fifo")
		if err := syscall.Mkfifo(path, 0o600); err != nil {
			t.Fatal(err)
		}
		opened := make(chan *os.File)
		go func() { opened <- must(os.Open(path)) }()
		wantIn(t, f.open("ada").call("spawn "+path), "<nil>")
		fifo := <-opened
		defer fifo.Close()
		end()
		began := time.Now()
		if _, err := io.ReadAll(fifo); err != nil || time.Since(began) > 45*time.Second {
			t.Errorf("the descendant ran for %s after the host (err %v), want it killed", time.Since(began), err)
		}
	}
	f := start(t, "legacy", Server{})
	check(f, f.stop)

	killed := exec.CommandContext(t.Context(), must(os.Executable()), f.issuer.URL)
	killed.Env = []string{"TEST_ROLE=host"}
	out := bufio.NewReader(must(killed.StdoutPipe()))
	if err := killed.Start(); err != nil {
		t.Fatal(err)
	}
	f.address = "http://" + strings.TrimSpace(must(out.ReadString('\n')))
	check(f, func() { _, _ = killed.Process.Kill(), killed.Wait() })
}

// BenchmarkWarmCall measures a whole call: the client, HTTP on loopback, the host and the server.
func BenchmarkWarmCall(b *testing.B) {
	c := start(b, "legacy", Server{}).open("ada")
	var took []time.Duration
	for b.Loop() {
		began := time.Now()
		c.call("pid")
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds()), "median-µs")
}
