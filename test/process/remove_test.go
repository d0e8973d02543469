package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNodeRemovalListsExposedCredentialsOnlyForACompromisedNode(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	file := filepath.Join(t.TempDir(), "crm.yaml")
	const crm = `{apiVersion: sallyport/v1, kind: Upstream, metadata: {name: crm},
  spec: {url: "http://127.0.0.1:1/mcp", credential: {grant: static, header: {name: X-Key, value: not-a-real-key}}}}`
	if err := os.WriteFile(file, []byte(crm), 0o600); err != nil {
		t.Fatal(err)
	}
	n.mustRun("apply", "-f", file)
	n.startMember("e", "edge").kill()
	text := runExpectingStatus(t, 0, "node", "remove", "e", "--data-dir", n.dir)
	if !strings.Contains(text, "could decrypt: 1 ") || !strings.Contains(text, "can decrypt cookies") || strings.Contains(text, "crm:") {
		t.Errorf("an ordinary removal printed %s, want a count of credentials and the price of keeping the sessions", text)
	}
	text = runExpectingStatus(t, 0, "node", "remove", "e", "--compromised", "--data-dir", n.dir)
	if !strings.Contains(text, "credential crm:gateway") || !strings.Contains(text, "sessions end") {
		t.Errorf("the removal as compromised printed %s, want each credential and the end of the sessions", text)
	}
}

// The cluster cannot tell a killed node from one that is cut off and serves under its allowance.
func TestRevokeCommandFailsUntilEveryRemovedNodeIsKnownToHaveStopped_Long(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	n.addUpstream(newServer(t))
	n.mustRun("set", "upstream", "u", "onStale.serve=1h", "--yes")
	n.startMember("leaves", "edge").mustRun("node", "leave")
	n.startMember("hears", "edge")
	n.mustRun("node", "remove", "hears")
	n.startMember("silent", "edge").kill()
	const remedy = "sallyport node remove silent --switched-off"
	for _, command := range []string{"node remove silent", "doctor", "revoke agent A --wait"} {
		status, out, errOut := n.runCommand(strings.Fields(command)...)
		if !strings.Contains(out+errOut, remedy) {
			t.Errorf("%s printed %s%s, want %q", command, out, errOut, remedy)
		}
		if strings.HasSuffix(command, "--wait") && status != 1 {
			t.Errorf("%s exited with %d, want 1", command, status)
		}
	}
	n.mustRun("node", "remove", "silent", "--switched-off")
	n.mustRun("revoke", "agent", "A", "--wait")
}
