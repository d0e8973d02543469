package export

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// serveConnections starts a server that handles each connection with serve, and then closes it. It returns the server's address.
func serveConnections(t *testing.T, config *tls.Config, serve func(net.Conn)) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	if config != nil {
		ln = tls.NewListener(ln, config)
	}
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			serve(conn)
			_ = conn.Close()
		}
	}()
	return ln.Addr().String()
}

func (f *fixture) writeLong(id string) {
	f.Helper()
	f.must(f.Audit.Append(f.Context(), audit.Record{ID: id, Reason: strings.Repeat("x", 9000)}))
}

func TestSyslogNamesARecordThatIsTooLongAndResumesAtIt_Long(t *testing.T) {
	t.Parallel()
	f, got := newFixture(t), new(inbox)
	config, file := mutualTLS(t) // a client certificate must not be blamed
	var limit atomic.Int64
	limit.Store(8192)
	address := serveConnections(t, config, func(conn net.Conn) {
		for in := bufio.NewReader(conn); ; {
			var n int64
			if _, err := fmt.Fscanf(in, "%d ", &n); err != nil || n > limit.Load() {
				return
			}
			_, _ = io.CopyN(got, in, n) // the next read fails too
		}
	})
	e := f.exporter("syslog+tls://" + address + "?ca=" + file + "&cert=" + file + "&key=" + file)
	f.write("a")
	f.writeLong("long")
	f.write("b")
	for range 3 {
		if e.deliver(t.Context()) == nil {
			t.Fatal("the records count as delivered, want a failure")
		}
	}
	f.wantWorst(health.Failing, "too long", "log-msg-size(131072)")

	limit.Store(131072)
	before := len(got.String())
	f.must(e.deliver(t.Context()))
	f.wantIDs(got.String()[before:], "long b")
	f.wantWorst(health.OK)
	if e.sink.confirmInterval() != syslogConfirmInterval {
		t.Error("each batch is still confirmed, want the usual interval")
	}
}

// A load balancer without a working server accepts connections, and closes them.
func TestSyslogDoesNotBlameALongRecordForAnOutage(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	e := f.exporter("syslog+tcp://" + serveConnections(t, nil, func(net.Conn) {}))
	e.sink.(*syslog).refusalWait = time.Minute // a stall of the test's server must not look like a connection that stays open
	f.writeLong("long")
	for range 3 {
		if err := e.deliver(t.Context()); err == nil || strings.Contains(err.Error(), "too long") {
			t.Fatalf("got %v, want an ordinary failure", err)
		}
		f.wantWorst(health.Failing, "Check the receiver")
	}
}
