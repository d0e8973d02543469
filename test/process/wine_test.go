//go:build wine

package process

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// laptop simulates a user's Windows machine: it runs sallyport.exe under Wine, as prepared by `make test-windows`. The commands use HTTP/2
// instead of HTTP/3, because Go cannot open UDP sockets under Wine 10, which lacks SIO_UDP_NETRESET.
type laptop struct {
	t   *testing.T
	dir string // dir is the working directory of the Windows commands.
	env []string
}

// newLaptop returns a simulated Windows machine without saved sallyport settings. Wine opens URLs with xdg-open, so a fake xdg-open writes
// them to a file for the test to read.
func newLaptop(t *testing.T) *laptop {
	l := &laptop{t: t, dir: t.TempDir()}
	l.env = []string{"PATH=" + l.dir + ":/usr/bin", "LANG=C.UTF-8"}
	l.save("xdg-open", []byte("#!/bin/sh\necho \"$1\" >"+l.dir+"/opening && mv "+l.dir+"/opening "+l.dir+"/opened\n"))
	if err := os.RemoveAll(userFile("AppData/Roaming/sallyport")); err != nil {
		t.Fatal(err)
	}
	return l
}

func userFile(name string) string {
	return filepath.Join(os.Getenv("WINEPREFIX"), "drive_c/users", os.Getenv("USER"), name)
}

func (l *laptop) save(name string, content []byte) {
	l.t.Helper()
	if !filepath.IsAbs(name) {
		name = filepath.Join(l.dir, name)
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		l.t.Fatal(err)
	}
	if err := os.WriteFile(name, content, 0o700); err != nil {
		l.t.Fatal(err)
	}
}

// redirected encodes text as the redirection operator > of Windows PowerShell does.
func redirected(text string) []byte {
	encoded, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
	return []byte(encoded)
}

func (l *laptop) command(args ...string) *exec.Cmd {
	c := exec.Command(os.Getenv("WINE"), append([]string{"/sallyport.exe"}, args...)...)
	c.Dir, c.Env = l.dir, testnode.Environ(l.env...)
	return c
}

// commandWithout prepares a sallyport command that runs without the given environment variables. A batch file unsets them, because Wine
// always sets them for the process that it starts.
func (l *laptop) commandWithout(variables []string, command string) *exec.Cmd {
	var script strings.Builder
	for _, name := range variables {
		fmt.Fprintf(&script, "set %s=\r\n", name)
	}
	l.save("run.bat", []byte(script.String()+`Z:\sallyport.exe `+command+"\r\n"))
	c := l.command()
	c.Args = []string{c.Args[0], "cmd", "/q", "/c", "run.bat"}
	return c
}

// expectOutput runs a sallyport command under Wine, and checks that it exits with the given status and prints the given text.
func (l *laptop) expectOutput(status int, text, command string) string {
	l.t.Helper()
	return l.finish(launch(l.t, l.command(strings.Fields(command)...)), status, text)
}

func (l *laptop) finish(p *process, status int, text string) string {
	l.t.Helper()
	if got := p.waitForExit(); got != status || !strings.Contains(p.out.String()+p.errOut.String(), text) {
		l.t.Errorf("%q: exit status %d, want %d and %q in:\n%s%s", p.cmd.Args[2:], got, status, text, p.out, p.errOut)
	}
	return p.out.String()
}

func (l *laptop) connect(url string) *stdio {
	cmd := l.command("connect", url)
	in, err := cmd.StdinPipe()
	if err != nil {
		l.t.Fatal(err)
	}
	return &stdio{process: launch(l.t, cmd), in: in}
}

// openedPage waits for the address that a command opens in the browser.
func (l *laptop) openedPage() string {
	l.t.Helper()
	var address []byte
	path := filepath.Join(l.dir, "opened")
	if err := testnode.Await(l.t.Context(), func(context.Context) (err error) { address, err = os.ReadFile(path); return err }); err != nil {
		l.t.Fatalf("no browser was opened: %v", err)
	}
	if err := os.Remove(path); err != nil {
		l.t.Fatal(err)
	}
	return string(bytes.TrimSpace(address))
}

func (l *laptop) trust(n *node) {
	l.save("ca.pem", redirected(n.readFile("ca.pem")))
	l.env = append(l.env, "SALLYPORT_CACERT=ca.pem", "SALLYPORT_ADDR="+n.url)
}

func TestWindowsBuildRefusesToRunServerCommands(t *testing.T) {
	l := newLaptop(t)
	for _, command := range []string{"node start --bootstrap --data-dir data", "node join 127.0.0.1:1", "host host.yaml", "demo"} {
		l.expectOutput(1, "needs Linux or macOS", command)
	}
}

func TestWindowsBuildRunsAdminImportAndCallCommands(t *testing.T) {
	s := newServer(t)
	n := newNode(t, "--listen", freeAddr(t))
	l := newLaptop(t)
	n.start()
	l.trust(n)
	l.save("admin.token", redirected(n.readFile("admin.token")+"\n"))
	admin := func(text, command string) string { return l.expectOutput(0, text, command+" --token-file admin.token") }

	l.save("resources/agent.yaml", redirected("apiVersion: sallyport/v1\nkind: Agent\nmetadata:\n  name: B\n"))
	admin("agent/B created", `apply -f .\resources`)
	l.save("all.yaml", redirected(admin("name: B", "get agents -o yaml")))
	admin("unchanged", "apply -f all.yaml")
	admin("leader", "node list")
	admin("saved cluster", "backup save state.tar.gz")
	admin("saved cluster", "backup save state.tar.gz")
	l.save("node.key", []byte(n.readFile("node.key")+"\n"))
	l.expectOutput(0, "", "backup inspect state.tar.gz --key node.key")

	l.save(userFile("AppData/Local/Packages/Claude_pzs8sxrjxfjjc/LocalCache/Roaming/Claude/claude_desktop_config.json"),
		redirected(fmt.Sprintf(`{"mcpServers": {"u": {"url": %q, "headers": {"X-Api-Key": %q}},
			"memory": {"command": "cmd", "args": ["/c", "npx", "-y", "@modelcontextprotocol/server-memory"]}}}`, s.URL, upstreamSecret)))
	admin("in the keyring of the operating system", "import --agent A")
	l.expectOutput(0, "u__echo", "tools")
	l.expectOutput(0, "done", "call u/echo text=grüße")
	piped := l.command("call", "u/echo", "--arg-json", "-")
	piped.Stdin = strings.NewReader("\ufeff" + `{"text":"grüße"}` + "\r\n")
	l.finish(launch(t, piped), 0, "done")
	if got := s.counts(); got[`{"text":"grüße"}`] != 2 {
		t.Errorf("the upstream received %v, want the same arguments twice", got)
	}
	l.connect(n.url + "/mcp").runSession("u__")
	admin("u/echo", "audit search --agent A")
	admin("sallyport host sallyport-host.yaml", "import --host http://127.0.0.1:8450")

	c := l.connect(n.url + "/mcp")
	call := func() string { return c.ask("tools/call", `"name":"u__echo","arguments":{},`) }
	call()
	n.kill()
	l.expectOutput(1, "check that the node is running", "call u/echo")
	n.start()
	call() // The result of the first call after the restart is ignored, because that call may be sent on the dead connection.
	c.runSession("u__")
}

func TestWindowsBuildSignsTheUserInThroughABrowser(t *testing.T) {
	s := newServer(t)
	n := newNode(t)
	l := newLaptop(t)
	n.start()
	n.addUpstream(s)
	n.enableSignIn()
	l.trust(n)

	// The sign-in must work without APPDATA and PATH, because some MCP clients start `sallyport connect` without them.
	p := launch(t, l.commandWithout([]string{"APPDATA", "PATH"}, "connect --save "+n.url+"/mcp"))
	newBrowser(t, n).signIn(l.openedPage())
	l.finish(p, 0, "signed in for")
	l.expectOutput(0, "corp#alice", "whoami")
	l.connect(n.url + "/mcp").runSession("u__")
	l.expectOutput(0, "$env:", "connect --print claude")

	n.makeAliceOwner()
	p = launch(t, l.command("login"))
	newBrowser(t, n).signIn(l.openedPage())
	l.finish(p, 0, "signed in as corp#alice")
	l.expectOutput(0, "name: u", "get upstreams -o yaml")
	l.expectOutput(0, "signed out", "logout")
	l.expectOutput(1, "no token is known", "get upstreams")
}
