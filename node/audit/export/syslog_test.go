package export

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// mutualTLS returns a server's TLS configuration that requires a client certificate, and a PEM file for the client. One self-signed
// certificate serves as the server's, the client's and the CA's.
func mutualTLS(t *testing.T) (config *tls.Config, file string) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	file = filepath.Join(t.TempDir(), "both.pem")
	text := append(pemfile.EncodeChain([][]byte{der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if config, err = (tlsFiles{file, file, file}).load(); err != nil {
		t.Fatal(err)
	}
	config.ClientCAs, config.ClientAuth = config.RootCAs, tls.RequireAndVerifyClientCert
	return config, file
}

// listen starts a fake syslog server, and returns its address and the messages that it receives. If the function first is not nil, it
// handles the first connection instead, so that a test can make that connection fail.
func listen(t *testing.T, config *tls.Config, first func(net.Conn)) (address string, got *inbox) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	if got = new(inbox); config != nil {
		ln = tls.NewListener(ln, config)
	}
	go func() {
		for ; ; first = nil {
			conn, err := ln.Accept()
			switch {
			case err != nil:
				return
			case first != nil:
				go first(conn)
			default:
				go readFrames(conn, got)
			}
		}
	}()
	return ln.Addr().String(), got
}

func readFrames(conn net.Conn, to io.Writer) {
	defer conn.Close()
	for in := bufio.NewReader(conn); ; fmt.Fprintln(to) {
		var n int64
		if _, err := fmt.Fscanf(in, "%d ", &n); err != nil {
			return
		}
		if _, err := io.CopyN(to, in, n); err != nil {
			return
		}
	}
}

// sendUntilEnded exports the audit log to a syslog server that drops the connection, and checks that the records do not count as delivered.
func (f *fixture) sendUntilEnded(e *exporter) {
	f.Helper()
	if err := e.sendNew(f.Context()); err != nil {
		e.rewind(f.Context(), err)
		return
	}
	ended := e.sink.(*syslog).ended
	ended <- <-ended
	if e.deliver(f.Context()) == nil {
		f.Error("the records count as delivered, want them in doubt")
	}
}

func TestSyslogResendsRecordsAfterTheServerDropsTheConnection(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]func(net.Conn){
		"closed at once":       func(c net.Conn) { _ = c.Close() },
		"closed after reading": func(c net.Conn) { _, _ = c.Read(make([]byte, 4096)); _ = c.Close() },
		"reset":                func(c net.Conn) { _, _ = c.Read(make([]byte, 1)); _ = c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			address, got := listen(t, nil, first)
			e := f.exporter("syslog+tcp://" + address)
			f.write("a", "b")
			f.sendUntilEnded(e)
			f.wantWorst(health.Failing)
			f.write("c")
			f.must(e.deliver(t.Context()))
			f.wantIDs(got.String(), "a b c")
			f.wantWorst(health.OK)
			if want := regexp.MustCompile(`^(<110>1 2\S+Z n1 sallyport - use - \{.*\}\n)+$`); !want.MatchString(got.String()) {
				t.Errorf("got the messages %q, want %s", got.String(), want)
			}
		})
	}
}

func TestExportPositionDoesNotAdvanceIfTheSyslogServerDoesNotRead(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	address, _ := listen(t, nil, func(c net.Conn) { <-t.Context().Done(); _ = c.Close() })
	e := f.exporter("syslog+tcp://" + address)
	f.write("a")
	ctx, cancel := context.WithTimeout(t.Context(), 2*refusalWait)
	defer cancel()
	if err := e.deliver(ctx); err == nil || e.sent != (audit.Position{}) {
		t.Errorf("got %v and the position %v, want an error and the start of the log", err, e.sent)
	}
}

func TestSyslogOverTLSExplainsMissingOrRejectedCertificates(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	config, file := mutualTLS(t)
	_, foreign := mutualTLS(t)
	address, got := listen(t, config, nil)
	f.write("a", "b")
	for query, remedy := range map[string]string{
		"":           "?ca=FILE",
		"ca=" + file: "?cert=FILE&key=FILE",
		"ca=" + file + "&cert=" + foreign + "&key=" + foreign: "accepts the client certificate",
	} {
		f.sendUntilEnded(f.exporter("syslog+tls://" + address + "?" + query))
		f.wantWorst(health.Failing, remedy)
	}
	f.must(f.exporter("syslog+tls://" + address + "?ca=" + file + "&cert=" + file + "&key=" + file).deliver(t.Context()))
	f.wantIDs(got.String(), "a b")
}

func TestSyslogOverUDPSkipsAndReportsRecordsTooLargeForADatagram(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	f.must(err)
	defer conn.Close()
	e := f.exporter("syslog+udp://" + conn.LocalAddr().String())
	f.write("a")
	// Append the largest record that the audit log accepts, found by shrinking it until Append succeeds. It does not fit in a UDP datagram.
	for size := 64 << 10; f.Audit.Append(t.Context(), audit.Record{ID: "huge", Reason: strings.Repeat("x", size)}) != nil; {
		size--
	}
	f.write("b")
	f.must(e.deliver(t.Context()))
	f.wantWorst(health.Warning, "(id huge)", "does not fit")
	for _, id := range []string{"a", "b"} {
		datagram := make([]byte, 4096)
		n, _, err := conn.ReadFrom(datagram)
		f.must(err)
		f.wantIDs(string(datagram[:n]), id)
	}
}

func TestSyslogIgnoresUnknownParametersWithAWarning(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	address, got := listen(t, nil, nil)
	f.write("a")
	f.must(f.exporter("syslog+tcp://" + address + "?facility=canary&ca=/missing.pem").deliver(t.Context()))
	f.wantIDs(got.String(), "a")
	if log := f.log.String(); strings.Count(log, "level=WARN") != 2 || !strings.Contains(log, "parameter=facility") ||
		strings.Contains(log, "canary") {
		t.Errorf("got the log %q, want a warning for each parameter, with its name and without its value", log)
	}
}
