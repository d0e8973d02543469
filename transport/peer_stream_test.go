package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestPeerStreamsReportThePeersIdentityAndAddress(t *testing.T) {
	_, a, b := startTwo(t)
	here, there := a.open(t, b)
	exchange(t, there, here, "and back")
	for conn, want := range map[net.Conn]string{here: "node-b", there: "node-a"} {
		if got := conn.(PeerConn).Peer(); got != want {
			t.Errorf("Peer() is %q, want %q", got, want)
		}
	}
	if here.RemoteAddr().String() != b.Addr().String() || there.RemoteAddr().String() != a.Addr().String() {
		t.Errorf("remote addresses = %s and %s, want the addresses that the nodes listen on", here.RemoteAddr(), there.RemoteAddr())
	}
	if b.streams.Addr() != b.Addr() {
		t.Errorf("stream listener address = %s, want the socket's address %s", b.streams.Addr(), b.Addr())
	}
}

func TestClosedPeerStreamDeliversItsDataAndThenEOF(t *testing.T) {
	_, a, b := startTwo(t)
	for name, swap := range map[string]bool{"the dialler closes": false, "the accepter closes": true} {
		t.Run(name, func(t *testing.T) {
			closer, other := a.open(t, b)
			if swap {
				closer, other = other, closer
			}
			exchange(t, closer, nil, "last words")
			for range 2 {
				if err := closer.Close(); err != nil {
					t.Fatalf("Close: %v", err)
				}
			}
			exchange(t, nil, other, "last words")
			if n, err := other.Read(make([]byte, 1)); n != 0 || err != io.EOF {
				t.Errorf("read after the end: %d, %v; want io.EOF", n, err)
			}
			var err error
			for deadline := time.Now().Add(patience); err == nil && time.Now().Before(deadline); {
				_, err = other.Write(make([]byte, 1000))
			}
			mustBe(t, "write to a closed stream", err, io.ErrClosedPipe)

			_, err = closer.Read(make([]byte, 1))
			mustBe(t, "read after Close", err, net.ErrClosed)
			_, err = closer.Write(make([]byte, 1))
			mustBe(t, "write after Close", err, net.ErrClosed)
			mustBe(t, "deadline after Close", closer.SetDeadline(time.Now()), net.ErrClosed)
			_ = other.Close()
		})
	}
}

// The test opens and closes more streams than QUIC allows at once on a connection. That works only if both sides
// release each closed stream.
func TestClosedPeerStreamsNoLongerCountTowardsTheQUICStreamLimit(t *testing.T) {
	_, a, b := startTwo(t)
	for name, dialler := range map[string]bool{"the dialler closes first": true, "the accepter closes first": false} {
		t.Run(name, func(t *testing.T) {
			var conn any
			for range peerStreams + 200 {
				here, there := a.open(t, b)
				conn = here.(*peerStream).conn
				first, second := here, there
				if !dialler {
					first, second = there, here
				}
				_ = first.Close()
				_ = second.Close()
			}
			last, _ := a.open(t, b)
			if last.(*peerStream).conn != conn {
				t.Error("the streams did not share a connection")
			}
		})
	}
}

func TestUnreadPeerStreamsDoNotStallOthers_Long(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
		a, b := c.start(t, "node-a", conns[0], nil), c.start(t, "node-b", conns[1], nil)

		var writers sync.WaitGroup
		defer writers.Wait()
		const unread = 20
		for range unread {
			here, there := a.open(t, b)
			defer there.Close()
			defer here.Close()
			// Write 8 MiB and read only 3. The reading enlarges the stream's flow control window, so that as much unread data as possible piles up.
			writers.Go(func() { _, _ = here.Write(make([]byte, 8<<20)) })
			if _, err := io.ReadFull(there, make([]byte, 3<<20)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		synctest.Wait()

		here, there := a.open(t, b)
		defer there.Close()
		defer here.Close()
		exchange(t, there, here, "a heartbeat")
	})
}

func TestClosingAPeerStreamUnblocksReadsAndWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, 50*time.Millisecond, 50*time.Millisecond)
		a, b := c.start(t, "node-a", conns[0], nil), c.start(t, "node-b", conns[1], nil)
		for _, dialler := range []bool{true, false} {
			conn, there := a.open(t, b)
			if !dialler {
				conn = there
			}
			read, written := make(chan error, 1), make(chan error, 1)
			go func() {
				_, err := conn.Read(make([]byte, 1))
				read <- err
			}()
			go func() {
				_, err := conn.Write(make([]byte, 8<<20))
				written <- err
			}()
			time.Sleep(time.Second) // Wait until the flow control window is full and the write blocks.
			synctest.Wait()

			begun := time.Now()
			var closers sync.WaitGroup
			for range 3 {
				closers.Go(func() { _ = conn.Close() })
			}
			closers.Wait()
			mustBe(t, "read", <-read, net.ErrClosed)
			mustBe(t, "write", <-written, net.ErrClosed)
			if took := time.Since(begun); took != 0 {
				t.Errorf("Close took %s, want it to return immediately", took)
			}
		}
	})
}

func TestPeerConnectionIsNotReusedAfterAStreamExceedsItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
		a, b := c.start(t, "node-a", conns[0], nil), c.start(t, "node-b", conns[1], nil)
		here, there := a.open(t, b)

		checkTimeout := func(what string, begun time.Time, err error) {
			t.Helper()
			var timeout net.Error
			if !errors.Is(err, os.ErrDeadlineExceeded) || !errors.As(err, &timeout) || !timeout.Timeout() {
				t.Errorf("%s: %v, want a timeout", what, err)
			}
			if took := time.Since(begun); took != time.Second {
				t.Errorf("%s: timeout after %s, want 1s", what, took)
			}
		}
		begun := time.Now()
		_ = here.SetReadDeadline(begun.Add(time.Second))
		_, err := here.Read(make([]byte, 1))
		checkTimeout("read", begun, err)

		begun = time.Now()
		_ = there.SetWriteDeadline(begun.Add(time.Second))
		_, err = there.Write(make([]byte, 8<<20))
		checkTimeout("write", begun, err)

		_ = here.SetDeadline(time.Time{})
		if _, err := io.ReadFull(here, make([]byte, 64<<10)); err != nil {
			t.Errorf("read after the deadline was lifted: %v", err)
		}

		// After a timeout the connection may be dead, so the next stream must use a new one.
		again, _ := a.open(t, b)
		if again.(*peerStream).conn == here.(*peerStream).conn {
			t.Error("after a timeout the connection was used for another stream")
		}
		old := here.(*peerStream).conn
		if old.Context().Err() != nil {
			t.Error("a connection was closed while it had an active stream")
		}
		_ = here.Close()
		synctest.Wait()
		if old.Context().Err() == nil {
			t.Error("the abandoned connection is still open although it has no streams")
		}
	})
}

// If opening a stream times out because a connection is at its stream limit, the peer may be dead. The next dial must use a new connection.
func TestPeerConnectionIsNotReusedAfterOpeningAStreamTimesOut(t *testing.T) {
	_, a, b := startTwo(t)
	b.echo(t)
	first := a.dial(t, "node-b")
	exchange(t, first, first, "hello")
	old := first.(*peerStream).conn
	for range peerStreams - 1 {
		stream, err := old.OpenStream()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
	defer cancel()
	_, err := a.streams.Dial(ctx, "node-b")
	mustFail(t, "Dial", err, "reach node-b at "+b.Addr().String()+" for test-streams/1: context deadline exceeded")

	second := a.dial(t, "node-b")
	defer second.Close()
	if second.(*peerStream).conn == old {
		t.Error("the connection that grants no streams was reused")
	}
	exchange(t, first, first, "still here")
	_ = first.Close()
	await(t, "the connection to close with its last stream", old.Context().Done())
}

func TestClosedStreamListenerRefusesDialsAndCanBeReopened(t *testing.T) {
	_, a, b := startTwo(t)
	here, there := a.open(t, b)
	_, back := a.open(t, b)
	dialled, accepted := b.open(t, a)
	accepting := make(chan error, 1)
	go func() {
		_, err := b.streams.Accept()
		accepting <- err
	}()
	_ = b.streams.Close()
	mustBe(t, "Accept after Close", await(t, "Accept", accepting), net.ErrClosed)
	for _, conn := range []net.Conn{here, there, back, dialled, accepted} {
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("read: %v, want io.EOF", err)
		}
	}
	_, err := b.tryDial("node-a")
	mustBe(t, "Dial after Close", err, net.ErrClosed)
	_, err = a.tryDial("node-b")
	mustFail(t, "Dial to a closed listener", err,
		"reach node-b at "+b.Addr().String()+" for test-streams/1: the peer does not support this protocol")

	b.streams = b.Streams(testStreams)
	a.open(t, b)
	b.open(t, a)
}

func TestSecondStreamListenerForTheSameProtocolPanics(t *testing.T) {
	_, a, _ := startTwo(t)
	defer func() {
		if recover() == nil {
			t.Error("a second listener for the same protocol did not panic")
		}
	}()
	a.Streams(testStreams)
}

func TestConcurrentDialsToAPeerShareOneHandshake(t *testing.T) {
	c, a, b := startTwo(t)
	b.echo(t)
	conns := make([]net.Conn, 20)
	var dials sync.WaitGroup
	for i := range conns {
		dials.Go(func() { conns[i] = a.dial(t, "node-b") })
	}
	dials.Wait()
	for _, conn := range conns {
		if conn == nil || conn.(*peerStream).conn != conns[0].(*peerStream).conn {
			t.Fatal("simultaneous dials made several connections")
		}
		defer conn.Close()
	}

	// Cancelling one dial must not break the handshake that a later dial to the same peer shares.
	c.start(t, "node-c", listenLoopback(t), nil).echo(t)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := a.streams.Dial(ctx, "node-c")
	mustBe(t, "Dial that was cancelled", err, context.Canceled)
	conn := a.dial(t, "node-c")
	exchange(t, conn, conn, "hello")
	_ = conn.Close()
}
