//go:build interop

package interop

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// The test runs rsyslog with the configuration from the manual. Every audit record must arrive unchanged despite three disruptions:
// rsyslog at first refuses the node, rsyslog restarts, and the node stops right after writing its last record.
func TestRsyslogReceivesEveryAuditRecord(t *testing.T) {
	t.Parallel()
	ca := newCertificate(t, "ca.example", nil)
	address := testnode.FreeAddr()
	received := filepath.Join(t.TempDir(), "received")
	server, client := newCertificate(t, "logs.example", ca), newCertificate(t, "gateway.example", ca)
	host, port, _ := net.SplitHostPort(address)
	configuration := writeTemp(t, "rsyslog.conf", printedConfiguration(t, "rsyslog", "0.0.0.0", host, "6514", port,
		"/etc/rsyslog.d/ca.pem", ca.certFile, "/etc/rsyslog.d/logs.pem", server.certFile, "/etc/rsyslog.d/logs.key", server.keyFile,
		"/var/log/sallyport.jsonl", received))
	startRsyslog := func() *process { return startService(t, "rsyslogd", address, "-n", "-iNONE", "-f", configuration) }
	exportWith := func(c *certificate) string {
		return "--audit-export=syslog+tls://" + address + "?ca=" + ca.certFile + "&cert=" + c.certFile + "&key=" + c.keyFile
	}

	rsyslog := startRsyslog()
	n := launchNode(t, "start", "--bootstrap", "--audit-export=syslog+tls://"+address+"?ca="+ca.certFile)
	n.readAdmin(t)
	n.serve(t, startEcho(t))
	n.issue(t)
	n.awaitCondition(t, health.AuditExport, health.Failing, "asks for a client certificate")
	n.end(t, syscall.SIGKILL)

	n.restart(t, exportWith(newCertificate(t, "stranger.example", ca)))
	n.awaitCondition(t, health.AuditExport, health.Failing, "accepts the client certificate")
	n.end(t, syscall.SIGKILL)

	n.restart(t, exportWith(client), "--audit-arguments")
	n.awaitCondition(t, health.AuditExport, health.OK, "")
	allArrived := func() error {
		got, _ := os.ReadFile(received)
		segments, _ := filepath.Glob(filepath.Join(n.Dir, "audit", "*.jsonl"))
		written, err := os.ReadFile(segments[0])
		for line := range strings.Lines(string(written)) {
			if !strings.Contains(string(got), line) {
				return fmt.Errorf("rsyslog lacks %.300s", line)
			}
		}
		return err
	}
	rsyslog.await(t, "the records from before rsyslog accepted the node", allArrived)

	rsyslog.end(t, syscall.SIGTERM)
	n.issue(t)
	n.awaitCondition(t, health.AuditExport, health.Failing, "connection refused")
	rsyslog = startRsyslog()
	n.awaitCondition(t, health.AuditExport, health.OK, "")

	long := strings.Repeat("x", 15<<10)
	session := connectEcho(t, n.endpoint(), n.token, n.client().Transport, nil)
	if _, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: "echo", Arguments: echoArguments{long}}); err != nil {
		t.Fatal(err)
	}
	n.end(t, syscall.SIGTERM)
	rsyslog.await(t, "the last records", allArrived)
	if got, _ := os.ReadFile(received); !strings.Contains(string(got), long) {
		t.Error("rsyslog has no record with the long arguments")
	}
}
