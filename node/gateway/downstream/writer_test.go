package downstream

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// wire is an http.ResponseWriter that writes directly to a connection, so that a write blocks if the client does not read.
type wire struct{ net.Conn }

func (wire) Header() http.Header { return http.Header{} }
func (wire) WriteHeader(int)     {}
func (wire) Flush()              {}

// The type valid is a stub whose checks always pass: the node's state is up to date, and the caller still has access.
type valid struct{}

func (valid) Within(time.Duration) (time.Duration, error)  { return 0, nil }
func (valid) CheckAccess(time.Duration) (time.Time, error) { return time.Time{}, nil }

func TestLargeReplyIsAbortedIfTheClientStallsOrAccessEnds(t *testing.T) {
	for name, test := range map[string]struct {
		client func(net.Conn, *access.Monitor)
		want   error
	}{
		"the client reads nothing": {func(net.Conn, *access.Monitor) {}, pipeline.ErrClientGone},
		"the guard ends the call half way": {func(conn net.Conn, monitor *access.Monitor) {
			_, _ = io.CopyN(io.Discard, conn, pipeline.BodyChunk+1)
			monitor.Stop()
			_, _ = io.Copy(io.Discard, conn)
		}, access.ErrNodeStopped},
	} {
		for _, isStream := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				state, err := raftfsm.New()
				if err != nil {
					t.Fatal(err)
				}
				here, there := net.Pipe()
				defer here.Close()
				monitor := access.NewMonitor(state, valid{})
				go test.client(there, monitor)

				var w Writer
				w.Init(wire{here}, nil)
				out, began := pipeline.NewResponse(monitor.Guard(t.Context(), valid{}, access.Terms{}), &w), time.Now()
				if w.SetCaller(out.Guard.Context(), budget.New(0).Payer("agent", "")); isStream {
					_ = out.Open()
				}
				err = out.Reply(http.StatusOK, make([]byte, 12<<20))
				if !errors.Is(out.Fail(&pipeline.Request{}, err), test.want) || !w.IsPartial() || w.Written() > 2*pipeline.BodyChunk ||
					time.Since(began) > writeTimeout {
					t.Errorf("%s: got %v after %d bytes and %v, want %v within two chunks", name, err, w.Written(), time.Since(began), test.want)
				}
			})
		}
	}
}

// retaining is an http.ResponseWriter that keeps the slice of its last write, as Go's HTTP/2 server may after an error.
type retaining struct {
	wire
	err          error
	kept, copied []byte
}

func (r *retaining) Write(p []byte) (int, error) {
	r.kept, r.copied = p, bytes.Clone(p)
	return len(p), r.err
}

func TestReplyBufferIsReusedOnlyAfterASuccessfulWrite(t *testing.T) {
	reply := mcp.Event{Type: "message", Data: bytes.Repeat([]byte("x"), 20_000)}
	for _, failure := range []error{nil, io.ErrClosedPipe} {
		client := &retaining{err: failure}
		var w Writer
		w.Init(client, nil)
		_ = w.Open()
		_ = w.Reply(http.StatusOK, reply)
		w.Close()
		if !bytes.Equal(client.copied, mcp.AppendEvent(nil, reply)) {
			t.Errorf("the client got %.40q, want the encoded reply", client.copied)
		}
		if isErased := !bytes.Contains(client.kept, []byte("x")); isErased != (failure == nil) {
			t.Errorf("after a write with error %v, the buffer was recycled: %t", failure, isErased)
		}
	}
}

// flushCounter is an http.ResponseWriter that counts its flushes.
type flushCounter struct {
	retaining
	flushes atomic.Int32
}

func (f *flushCounter) Flush() { f.flushes.Add(1) }

func TestReplyEventIsFlushedOnlyIfTheResponseStaysOpen(t *testing.T) {
	for name, reply := range map[string]func(*Writer){
		"whole": func(w *Writer) { _ = w.Reply(http.StatusOK, mcp.Event{Data: []byte("{}")}) },
		"in parts": func(w *Writer) {
			w.BeginBody(http.StatusOK, &mcp.Event{})
			_ = w.WriteBody([]byte("{}"))
			_ = w.EndBody()
		},
	} {
		for openFor, want := range map[time.Duration]int32{0: 0, 2 * maxEndWait: 1} {
			synctest.Test(t, func(t *testing.T) {
				var client flushCounter
				var w Writer
				w.Init(&client, nil)
				_ = w.Open()
				client.flushes.Store(0)
				reply(&w)
				time.Sleep(openFor)
				w.Close()
				time.Sleep(time.Minute)
				if got := client.flushes.Load(); got != want {
					t.Errorf("%s, then open for %v: %d flushes, want %d", name, openFor, got, want)
				}
			})
		}
	}
}
