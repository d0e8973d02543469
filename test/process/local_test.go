package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A command with --data-dir must reach the node that owns the directory, even if that node's advertised URL leads to
// another node, as a load balancer's might.
func TestDataDirFlagSendsCommandsToTheNodeThatOwnsTheDirectory_Long(t *testing.T) {
	t.Parallel()
	a := newNode(t, "--id", "a")
	a.start()
	token := a.addUpstream(newServer(t))
	b, e := a.startMember("b", "voter", "--advertise", a.url), a.startMember("e", "edge")
	a.waitForMembers(3, 2)
	// The test's helper gave these nodes a copy of admin.token. It is removed, because a node that has joined normally has none.
	for _, n := range []*node{b, e} {
		if err := os.Remove(filepath.Join(n.dir, "admin.token")); err != nil {
			t.Fatal(err)
		}
	}
	says := func(n *node, want int, text string, args ...string) {
		t.Helper()
		if status, out, errOut := n.runCommand(args...); status != want || !strings.Contains(out+errOut, text) {
			t.Errorf("%v at %s: exit status %d, want %d and %q:\n%s%s", args, n.id(), status, want, text, out, errOut)
		}
	}

	says(b, 0, `"id": "b"`, "node", "status", "-o", "json")
	says(b, 0, "through node b at "+a.url, "keys", "rotate")
	says(e, 0, "A ", "get", "agents")
	says(e, 1, "of an edge may only read", "token", "issue", "--agent", "A")
	owner := strings.TrimSpace(b.mustRun("token", "issue", "--admin", "owner"))
	withToken := sallyport(t, "token", "issue", "--agent", "A", "--data-dir", e.dir)
	withToken.Env = append(withToken.Env, "SALLYPORT_TOKEN="+owner)
	if p := launch(t, withToken); p.waitForExit() != 0 {
		t.Errorf("the command with an owner's token failed at an edge: %s", p.errOut)
	}

	file := filepath.Join(t.TempDir(), "agent.token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	b.mustRun("call", "u/echo", "--token-file", file)
	says(a, 0, `"kind": "use"`, "audit", "search", "--agent", "A", "--node", "b", "-o", "json")

	// Hide node b's admin socket, which earlier versions did not have. Commands then use b's advertised URL, which leads to node a. A command
	// that is meant only for b, such as `node leave`, must fail.
	socket := filepath.Join(b.dir, "admin.sock")
	rename := func(from, to string) {
		t.Helper()
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	rename(socket, socket+".away")
	b.copyAdminToken(a)
	says(b, 0, "A ", "get", "agents")
	says(b, 1, "node a responded at the address of node b", "node", "leave")
	rename(socket+".away", socket)

	says(b, 0, "node b at "+a.url+" is leaving cluster ", "node", "leave")
	if status := b.waitForExit(); status != 0 {
		t.Errorf("the node that left exited with %d, want 0:\n%s", status, b.errOut)
	}
	says(b, 1, "no node is running with the data directory "+b.dir, "node", "leave")
	says(b, 1, "no node is running with the data directory "+b.dir, "call", "u/echo", "--token-file", file)
	a.waitForMembers(2, 1)
	says(a, 0, "removing node e at "+e.url+" from cluster ", "node", "remove", "e")
}
