package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

// udpPath is a UDP relay in front of a server. A test sets the field cut to make it drop all datagrams, or narrow to make it drop those
// that exceed an MTU of 1280.
type udpPath struct {
	url    string
	host   string
	cut    atomic.Bool
	narrow atomic.Bool
}

func (p *udpPath) passes(payloadBytes int) bool {
	const ipv6AndUDPHeaders = 48
	isTooLarge := p.narrow.Load() && payloadBytes+ipv6AndUDPHeaders > 1280
	return !p.cut.Load() && !isTooLarge
}

func startPath(t *testing.T, server net.Addr) *udpPath {
	t.Helper()
	front, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	back, err := net.DialUDP("udp", nil, server.(*net.UDPAddr))
	if err != nil {
		t.Fatal(err)
	}
	p := &udpPath{host: front.LocalAddr().String(), url: "https://" + front.LocalAddr().String()}
	var client atomic.Pointer[net.UDPAddr]
	done := make(chan struct{}, 2)
	go func() {
		defer func() { done <- struct{}{} }()
		buffer := make([]byte, 64<<10)
		for {
			n, from, err := front.ReadFromUDP(buffer)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			client.Store(from)
			if err == nil && p.passes(n) {
				_, _ = back.Write(buffer[:n])
			}
		}
	}()
	go func() {
		defer func() { done <- struct{}{} }()
		buffer := make([]byte, 64<<10)
		for {
			n, err := back.Read(buffer)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if to := client.Load(); err == nil && to != nil && p.passes(n) {
				_, _ = front.WriteToUDP(buffer[:n], to)
			}
		}
	}()
	t.Cleanup(func() {
		_ = front.Close()
		_ = back.Close()
		<-done
		<-done
	})
	return p
}

func within(t *testing.T, limit time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return ctx
}

func TestPingSucceedsOnlyWhileTheConnectedServerResponds(t *testing.T) {
	server := startServer(t, echo, nil)
	path := startPath(t, server.udp.LocalAddr())
	client := newTestClient(t, server.pair)
	mustBe(t, "Ping before the first call", client.Ping(within(t, patience), path.host), ErrNoConnection)
	if _, known := client.RTT(path.host); known {
		t.Error("RTT is known although there is no connection")
	}
	get(t, &http.Client{Transport: client, Timeout: patience}, path.url, "HTTP/3.0 ")
	// Each ping uses a QUIC stream. Send more pings than the stream limit, to check that the streams are released.
	for range 3 * uniStreams {
		if err := client.Ping(within(t, patience), path.host); err != nil {
			t.Fatalf("Ping of a live server: %v", err)
		}
	}
	if rtt, known := client.RTT(path.host); !known || rtt <= 0 {
		t.Errorf("RTT = %v, %t, want a positive known value", rtt, known)
	}

	path.cut.Store(true)
	var err error
	// Try up to five times, because a packet that was already in flight when the path was cut can still make a ping succeed.
	for i := 0; err == nil && i < 5; i++ {
		err = client.Ping(within(t, 300*time.Millisecond), path.host)
	}
	mustBe(t, "Ping of a server that is silent", err, context.DeadlineExceeded)
	if err := client.Knock(within(t, 300*time.Millisecond), path.host); err == nil {
		t.Error("Knock at an unresponsive server succeeded, want an error")
	}
	path.cut.Store(false)
	if err := client.Ping(within(t, patience), path.host); err != nil {
		t.Errorf("Ping of a recovered server failed: %v", err)
	}
}

// A server that is shutting down refuses new calls, but must still answer pings, so that clients do not abandon their calls in flight.
func TestPingSucceedsWhileTheServerDrains(t *testing.T) {
	handler := newBlockingHandler()
	server := startServer(t, handler.serve, nil)
	client := newTestClient(t, server.pair)
	host := strings.TrimPrefix(server.url, "https://")
	answer, err := (&http.Client{Transport: client, Timeout: patience}).Get(server.url + "/stream")
	if err != nil {
		t.Fatal(err)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- server.Shutdown(within(t, patience)) }()
	for client.Knock(within(t, patience), host) == nil {
		time.Sleep(time.Millisecond)
	}
	if err := client.Ping(within(t, patience), host); err != nil {
		t.Errorf("Ping while the server drains: %v", err)
	}
	close(handler.release)
	checkAnswer(t, answer, "data: first\n\nlast")
	if err := await(t, "Shutdown", stopped); err != nil {
		t.Error(err)
	}
}

func TestClientProbesAServerWithoutReplacingTheConnectionInUse(t *testing.T) {
	server := startServer(t, echo, nil)
	host := strings.TrimPrefix(server.url, "https://")
	client := newTestClient(t, server.pair)
	calls := &http.Client{Transport: client, Timeout: patience}
	if err := client.Knock(within(t, patience), host); err != nil {
		t.Fatal(err)
	}
	mustBe(t, "Ping on the connection of a Knock", client.Ping(within(t, patience), host), ErrNoConnection)
	get(t, calls, server.url, "HTTP/3.0 ")
	before := client.connection(host)
	if err := client.Knock(within(t, patience), host); err != nil {
		t.Fatal(err)
	}
	if client.connection(host) != before {
		t.Error("the connection in use was replaced")
	}
	stranger := newTestClient(t, newTestPair(t, "stranger"))
	if err := stranger.Knock(within(t, patience), host); err == nil {
		t.Error("Knock accepts a certificate of an unknown authority")
	}
}

func TestHangUpClosesTheConnectionAndTheNextCallRedials(t *testing.T) {
	handler := newBlockingHandler()
	server := startServer(t, handler.serve, nil)
	client := newTestClient(t, server.pair)
	calls := &http.Client{Transport: client, Timeout: patience}
	host := strings.TrimPrefix(server.url, "https://")
	client.HangUp(host) // Check that HangUp is harmless before any connection exists.
	answer, err := calls.Get(server.url + "/stream")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	conn := client.connection(host)
	client.HangUp(host)
	var closed *quic.ApplicationError
	if _, err := io.ReadAll(answer.Body); err == nil {
		t.Error("the call in flight completed after HangUp, want an error")
	}
	if !errors.As(context.Cause(conn.Context()), &closed) || closed.Remote {
		t.Errorf("the connection was closed with %v, want a local application close", context.Cause(conn.Context()))
	}
	get(t, calls, server.url, "at once") // After HangUp, the next request must succeed on a new connection.
	close(handler.release)
}

func TestAddressWithoutAPortDefaultsToPort443(t *testing.T) {
	for host, want := range map[string]string{
		"a.example":      "a.example:443",
		"a.example:8443": "a.example:8443",
		"192.0.2.1":      "192.0.2.1:443",
		"[2001:db8::1]":  "[2001:db8::1]:443",
		"[::1]:8443":     "[::1]:8443",
	} {
		if got := withPort(host); got != want {
			t.Errorf("withPort(%q) = %q, want %q", host, got, want)
		}
	}
}
