package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// batchingPipe returns the two ends of a net.Pipe, of which the first combines small writes into batches. Sending a batch blocks
// until the second end reads it.
func batchingPipe(t *testing.T) (*batchingConn, net.Conn) {
	near, far := net.Pipe()
	t.Cleanup(func() { _ = far.Close() })
	if err := far.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	conn := &batchingConn{Conn: near, buffers: newBatchingListener(t.Context(), nil).buffers, aborted: t.Context()}
	conn.isEnabled.Store(true)
	return conn, far
}

func TestBatchedWritesArriveInOrderThroughABoundedBuffer(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	want := make([]byte, 4<<20)
	_, _ = source.Read(want)
	conn, far := batchingPipe(t)
	var accepted atomic.Int64
	go func() {
		for rest := want; len(rest) > 0; {
			part := bytes.Clone(rest[:min(len(rest), 1+random.IntN(2*maxBatch>>random.IntN(8)))])
			n, err := conn.Write(part)
			if err != nil {
				return
			}
			clear(part) // Overwrite the buffer after the write, as TLS does, to check that the connection has copied the bytes.
			accepted.Add(int64(n))
			rest = rest[n:]
		}
	}()
	got := make([]byte, 4<<10)
	for at := 0; at < len(want); at += len(got) {
		if held := accepted.Load() - int64(at); held > maxBatch {
			t.Fatalf("the connection holds %d bytes, want at most %d", held, maxBatch)
		}
		if _, err := io.ReadFull(far, got); err != nil || !bytes.Equal(got, want[at:at+len(got)]) {
			t.Fatalf("the bytes at %d differ from those that were written (error %v)", at, err)
		}
	}
}

func TestClosingTLSDeliversBufferedWrites(t *testing.T) {
	pair := newTestPair(t, "test")
	conn, far := batchingPipe(t)
	server := tls.Server(conn, &tls.Config{GetCertificate: pair.always(t), SessionTicketsDisabled: true})
	go func() {
		_, _ = io.WriteString(server, "last words")
		_ = server.Close()
	}()
	got, err := io.ReadAll(tls.Client(far, &tls.Config{RootCAs: pair.pool(t), ServerName: "127.0.0.1"}))
	if string(got) != "last words" || err != nil {
		t.Errorf("the client read %q with error %v, want all that was written", got, err)
	}
}

func TestBufferedWritesAreDeliveredEvenIfTheTLSCloseAlertTimesOut_Long(t *testing.T) {
	conn, far := batchingPipe(t)
	_, _ = io.WriteString(conn, "last words")
	deadline := time.Now().Add(time.Second)
	go func() {
		_ = conn.SetWriteDeadline(deadline)
		_, _ = io.WriteString(conn, "alert")
		_ = conn.Close()
	}()
	// Start reading only after the write deadline has passed. This sleep is in real time, because synctest's clock stops while a
	// goroutine waits for a mutex.
	time.Sleep(2 * time.Until(deadline))
	if got, err := io.ReadAll(far); string(got) != "last words" {
		t.Errorf("after a pause, the client read %q with error %v, want the last batch", got, err)
	}
}

func TestWriteTimesOutForAStalledClientButNotForASlowOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, far := batchingPipe(t)
		_ = far.SetDeadline(time.Time{})
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		go func() { // The client keeps sending data even after it has stopped reading. That must not extend the server's write timeout.
			for _, err := io.WriteString(far, "ping"); err == nil; _, err = io.WriteString(far, "ping") {
				time.Sleep(time.Second)
			}
		}()
		// Make each write too large to be batched. A batched write would wait for a mutex, during which synctest's clock cannot advance.
		failed, part := make(chan time.Time), make([]byte, maxBatch+1)
		go func() {
			for _, err := conn.Write(part); err == nil; {
				_, err = conn.Write(part)
			}
			failed <- time.Now()
		}()
		for i := range 10 {
			time.Sleep(batchTimeout - time.Second)
			if _, err := io.ReadFull(far, make([]byte, len(part))); err != nil {
				t.Fatalf("read %d of a slow client failed: %v", i, err)
			}
		}
		stopped := time.Now()
		select {
		case at := <-failed:
			if got := at.Sub(stopped); got != batchTimeout {
				t.Errorf("the write failed after %s, want %s", got, batchTimeout)
			}
		case <-time.After(time.Hour):
			t.Fatal("the write still blocks an hour after the client stopped reading")
		}
		// Let the client's goroutine wake up and exit, because synctest fails a test that leaves a goroutine behind.
		time.Sleep(time.Second)
	})
}

func TestWriteBatchingOnHTTP1StartsOnlyWithALargeWrite(t *testing.T) {
	for size, wantBatch := range map[int]bool{http1Buffer - 1: false, http1Buffer: true} {
		near, far := net.Pipe()
		// Close the other end to reveal whether a write is batched: a direct write then fails, while a batched one is only buffered and succeeds.
		_ = far.Close()
		conn := &batchingConn{Conn: near, buffers: newBatchPool(), aborted: t.Context()}
		enableBatching(&tls.ClientHelloInfo{Conn: conn, SupportedProtos: []string{"http/1.1"}})
		if _, err := conn.Write(make([]byte, size)); (err == nil) != wantBatch {
			t.Errorf("a write of %d bytes got %v, want a batch: %t", size, err, wantBatch)
		}
	}
}

// resetConn simulates a connection that the peer has reset: writes fail, but data that the peer sent earlier can still be read.
type resetConn struct{ net.Conn }

func (resetConn) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func TestReceivedDataCanStillBeReadAfterAWriteFailsWithAConnectionReset(t *testing.T) {
	conn, far := batchingPipe(t)
	conn.Conn = resetConn{conn.Conn}
	_, _ = io.WriteString(conn, "a window update")
	conn.flush()
	go func() { _, _ = io.WriteString(far, "!") }()
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Errorf("the read after a failed batch got %v, want the peer's last byte", err)
	}
}

func TestAbortClosesTheConnectionWithoutWaitingForBufferedWrites(t *testing.T) {
	conn, _ := batchingPipe(t)
	aborted, abort := context.WithCancel(t.Context())
	conn.aborted = aborted
	_, _ = io.WriteString(conn, "never read")
	_ = conn.SetReadDeadline(time.Now().Add(batchTimeout / 2))
	go func() { _ = conn.SetWriteDeadline(time.Now().Add(time.Hour)) }()
	abort()
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("Read returned %v, want a closed connection", err)
	}
}

func TestFailedBatchWriteClosesTheConnection(t *testing.T) {
	conn, _ := batchingPipe(t)
	if _, err := io.WriteString(conn, "never read"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(conn.SetReadDeadline(time.Now().Add(patience)), conn.SetWriteDeadline(time.Now())); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("Read returned %v, want a closed connection", err)
	}
	_ = conn.SetWriteDeadline(time.Time{})
	if _, err := io.WriteString(conn, "more"); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write returned %v, want the error of the lost batch", err)
	}
}

// writeCounter is a listener that counts the writes to all its connections.
type writeCounter struct {
	net.Listener
	writes atomic.Int64
}

func (l *writeCounter) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countedWrites{conn, &l.writes}, err
}

type countedWrites struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedWrites) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func TestHTTP2ServerCombinesSeveralTLSRecordsIntoOneSocketWrite(t *testing.T) {
	// Run on one processor. With two, the sending goroutine could flush each write at once, and no writes would be combined.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const records, recordSize = 256, 16 << 10
	body := bytes.Repeat([]byte("x"), records*recordSize)
	var counter writeCounter
	server := startServer(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(body) }, func(c *ServerConfig) {
		c.Accepting = func(l net.Listener) net.Listener {
			counter.Listener = l
			return &counter
		}
	})
	get(t, server.client(t, "HTTP/2.0"), server.url, string(body))
	if got := counter.writes.Load(); got >= records {
		t.Errorf("%d TLS records took %d writes, want fewer", records, got)
	}
}

// stallingListener accepts connections whose writes, once isStalled is set, block until the connection is closed.
type stallingListener struct {
	net.Listener
	isStalled atomic.Bool
	// When a write blocks, this channel receives a context that is cancelled once the write's connection is closed.
	blocked chan context.Context
}

func (l *stallingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	open, markClosed := context.WithCancel(context.Background())
	return stallingConn{Conn: conn, listener: l, open: open, markClosed: markClosed}, err
}

type stallingConn struct {
	net.Conn
	listener   *stallingListener
	open       context.Context
	markClosed context.CancelFunc
}

func (c stallingConn) Write(p []byte) (int, error) {
	if c.listener.isStalled.Load() {
		c.listener.blocked <- c.open
		<-c.open.Done()
	}
	return c.Conn.Write(p)
}

func (c stallingConn) Close() error {
	defer c.markClosed()
	return c.Conn.Close()
}

func TestShutdownPastItsDeadlineDoesNotWaitForBufferedWrites(t *testing.T) {
	stalling := stallingListener{blocked: make(chan context.Context, 1)}
	server := startServer(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") }, func(c *ServerConfig) {
		c.Accepting = func(l net.Listener) net.Listener {
			stalling.Listener = l
			return &stalling
		}
	})
	get(t, server.client(t, "HTTP/2.0"), server.url, "ok")
	stalling.isStalled.Store(true)
	ctx, giveUp := context.WithCancel(t.Context())
	go func() { _ = server.Shutdown(ctx) }()
	open := <-stalling.blocked
	giveUp()
	select {
	case <-open.Done():
	case <-time.After(batchTimeout / 2):
		t.Error("the connection is still open after the shutdown was cut short")
	}
}
