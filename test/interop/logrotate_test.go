//go:build interop

package interop

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// An operator points logrotate at the audit directory of a node that is serving calls.
func TestLogrotateTakesNoAuditRecord(t *testing.T) {
	t.Parallel()
	logrotate, env := debianProgram(t, "logrotate")
	exported := filepath.Join(t.TempDir(), "exported")
	export := "--audit-export=file://" + exported
	n := launchNode(t, "start", "--bootstrap", export)
	n.readAdmin(t)
	n.serve(t, startEcho(t))
	n.issue(t)
	dir := filepath.Join(n.Dir, "audit")

	calls := 0
	for _, options := range []string{"create", "nocreate\ncompress", "copytruncate", "copytruncate\ncompress"} {
		configuration := writeTemp(t, "logrotate.conf", fmt.Sprintf("%s/*.jsonl {\nrotate 1\n%s\n}\n", dir, options))
		session := connectEcho(t, n.endpoint(), n.token, n.client().Transport, nil)
		rotated := make(chan error, 1)
		go func() {
			_, err := run(t, env, logrotate, "--force", "--state", configuration+".state", configuration)
			rotated <- err
		}()
		for isLast := false; !isLast; calls++ {
			isLast = len(rotated) > 0
			if _, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: "echo", Arguments: echoArguments{"hello"}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(<-rotated, session.Close()); err != nil {
			t.Fatalf("%q: %v", options, err)
		}
		n.awaitCondition(t, health.AuditLog, health.Warning, "with all its records")
		n.end(t, syscall.SIGTERM)

		files, _ := filepath.Glob(filepath.Join(dir, "*.jsonl"))
		written, _ := os.ReadFile(files[0])
		if got := strings.Count(string(written), `"item":"echo"`); got != 2*calls {
			t.Errorf("%q: the log has %d records of %d calls, want a use and an outcome of each", options, got, calls)
		}
		if got, err := os.ReadFile(exported); string(got) != string(written) {
			t.Errorf("%q: the export has %d bytes (err %v), want the %d of the log", options, len(got), err, len(written))
		}
		n.restart(t, export)
		n.sallyport(t, "audit", "verify", dir)
	}
}
