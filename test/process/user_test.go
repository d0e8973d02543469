package process

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// relay forwards TCP connections to a node and drops UDP packets, as many firewalls do.
type relay struct {
	url   string
	taken atomic.Int64 // taken counts the accepted TCP connections.
	lost  atomic.Int64 // lost counts the dropped UDP datagrams.
}

func newRelay(t testing.TB, node string) *relay {
	t.Helper()
	var tcp net.Listener
	var udp net.PacketConn
	for range 20 {
		var err error
		if tcp, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		if udp, err = net.ListenPacket("udp", tcp.Addr().String()); err == nil {
			break
		}
		_ = tcp.Close()
	}
	if udp == nil {
		t.Fatal("no port is free for TCP and UDP")
	}
	t.Cleanup(func() { _, _ = tcp.Close(), udp.Close() })
	r := &relay{url: "https://" + tcp.Addr().String()}
	go func() {
		for b := make([]byte, 2048); ; r.lost.Add(1) {
			if _, _, err := udp.ReadFrom(b); err != nil {
				return
			}
		}
	}()
	go func() {
		for {
			in, err := tcp.Accept()
			if err != nil {
				return
			}
			r.taken.Add(1)
			go pass(in, strings.TrimPrefix(node, "https://"))
		}
	}()
	return r
}

// pass dials the given address, and copies data between the two connections until both directions are closed.
func pass(in net.Conn, to string) {
	defer in.Close()
	out, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer out.Close()
	back := make(chan struct{})
	go func() {
		defer close(back)
		_, _ = io.Copy(in, out)
		_ = in.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(out, in)
	_ = out.(*net.TCPConn).CloseWrite()
	<-back
}

// stdio is an MCP client that talks to a command over its stdin and stdout.
type stdio struct {
	*process
	in io.WriteCloser
	id int
}

func newStdio(t testing.TB, env []string, args ...string) *stdio {
	t.Helper()
	cmd := sallyport(t, args...)
	cmd.Env = append(cmd.Env, env...)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	return &stdio{process: launch(t, cmd), in: in}
}

// ask sends a request and returns the line with its response.
func (s *stdio) ask(method, params string) string {
	s.t.Helper()
	s.id++
	const meta = `"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}`
	if _, err := fmt.Fprintf(s.in, `{"jsonrpc":"2.0","id":"q%d","method":%q,"params":{%s%s}}`+"\n", s.id, method, params, meta); err != nil {
		s.t.Fatal(err)
	}
	return s.waitForStdout(fmt.Sprintf(`"id":"q%d"`, s.id))
}

// runSession checks that server/discover, tools/list and tools/call work, and then closes the command's stdin. prefix is the expected
// prefix of the tool names.
func (s *stdio) runSession(prefix string) {
	s.t.Helper()
	for _, step := range []struct{ method, params, want string }{
		{"server/discover", "", `serverInfo"`},
		{"tools/list", "", `"` + prefix + `echo"`},
		{"tools/call", `"name":"` + prefix + `echo","arguments":{"text":"grüße\u0000"},`, `"done"`},
	} {
		if got := s.ask(step.method, step.params); !strings.Contains(got, step.want) {
			s.t.Errorf("%s returned %s, want %s in it", step.method, got, step.want)
		}
	}
	if err := s.in.Close(); err != nil {
		s.t.Fatal(err)
	}
	if status := s.waitForExit(); status != 0 {
		s.t.Errorf("exit status %d, want 0:\n%s", status, s.errOut)
	}
	for line := range strings.Lines(s.out.String()) {
		if !json.Valid([]byte(line)) {
			s.t.Errorf("stdout has a line that is not JSON: %q", line)
		}
	}
}

func TestImportedServerIsReachableThroughTheConnectCommand(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	n := newNode(t)
	n.start()
	dir := t.TempDir()
	file := filepath.Join(dir, "mcp.json")
	config := fmt.Sprintf(
		`{"mcpServers": {"u": {"url": %q, "headers": {"X-Api-Key": "${env:UPSTREAM_KEY}"}}, "local": {"command": "local-server"}}}`, s.URL,
	)
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	env := []string{"SALLYPORT_CONFIG_DIR=" + filepath.Join(dir, "profile"), "UPSTREAM_KEY=" + upstreamSecret}

	cmd := sallyport(t, "import", file, "--agent", "A", "--data-dir", n.dir)
	cmd.Env = append(cmd.Env, env...)
	p := launch(t, cmd)
	if status := p.waitForExit(); status != 0 {
		t.Fatalf("import: exit status %d, want 0:\n%s", status, p.errOut)
	}
	if !strings.Contains(p.errOut.String(), "local") {
		t.Errorf("import does not name the entry \"local\" that it skipped:\n%s", p.errOut)
	}
	if all := p.out.String() + p.errOut.String(); strings.Contains(all, upstreamSecret) {
		t.Errorf("import shows the secret:\n%s", all)
	}
	var replacement struct {
		MCPServers map[string]struct {
			Command string
			Args    []string
		} `json:"mcpServers"`
	}
	if err := json.Unmarshal([]byte(p.out.String()), &replacement); err != nil {
		t.Fatalf("import printed invalid JSON %s: %v", p.out, err)
	}
	entry, ok := replacement.MCPServers["sallyport"]
	if !ok || len(entry.Args) == 0 || entry.Args[0] != "connect" {
		t.Fatalf("import printed %s, want an entry that runs connect", p.out)
	}
	newStdio(t, env, entry.Args...).runSession("u__")
	n.stop()
}

func TestConnectAndCallCommandsFallBackToHTTP2WhenUDPIsBlocked_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	n := newNode(t)
	n.start()
	r := newRelay(t, n.url)
	env := []string{"SALLYPORT_CACERT=" + filepath.Join(n.dir, "ca.pem"), "SALLYPORT_TOKEN=" + n.addUpstream(s), "SALLYPORT_ADDR=" + r.url}
	newStdio(t, env, "connect", r.url+"/mcp/u").runSession("")

	cmd := sallyport(t, "call", "u/echo", "n=10", "text=x y")
	cmd.Env = append(cmd.Env, env...)
	if p := launch(t, cmd); p.waitForExit() != 0 || strings.TrimSpace(p.out.String()) != "done" {
		t.Errorf("call: %s, want success and \"done\":\n%s%s", p.cmd.ProcessState, p.out, p.errOut)
	}
	if s.counts()[`{"n":10,"text":"x y"}`] != 1 {
		t.Errorf("the upstream received %v, want the call once with its arguments", s.counts())
	}
	if r.taken.Load() == 0 || r.lost.Load() == 0 {
		t.Errorf("%d TCP connections and %d dropped datagrams, want both transports to be tried", r.taken.Load(), r.lost.Load())
	}
	n.stop()
}

// A client of `sallyport connect` keeps working after its node has restarted.
func TestConnectCommandKeepsWorkingAfterANodeRestart_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	n := newNode(t, "--listen", freeAddr(t))
	n.start()
	env := []string{"SALLYPORT_CACERT=" + filepath.Join(n.dir, "ca.pem"), "SALLYPORT_TOKEN=" + n.addUpstream(s)}
	c := newStdio(t, env, "connect", n.url+"/mcp/u")
	call := func() string { return c.ask("tools/call", `"name":"echo","arguments":{},`) }
	if got := call(); !strings.Contains(got, `"done"`) {
		t.Errorf("call = %s, want \"done\"", got)
	}
	n.kill()
	n.start()
	// The first call after the restart may fail, because it may be sent on the dead connection. `sallyport connect` does not retry such a
	// call, since it cannot know whether the call ran.
	if got := call(); !strings.Contains(got, `"done"`) && !strings.Contains(got, `"error"`) {
		t.Errorf("first call after the restart = %s, want \"done\" or an error", got)
	}
	if got := call(); !strings.Contains(got, `"done"`) {
		t.Errorf("call after the restart = %s, want \"done\"", got)
	}
	if err := c.in.Close(); err != nil {
		t.Fatal(err)
	}
	if status := c.waitForExit(); status != 0 {
		t.Errorf("connect: exit status %d, want 0:\n%s", status, c.errOut)
	}
	n.stop()
}
