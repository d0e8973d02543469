package transport

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/turntest"
	"github.com/sallyport-gateway/sallyport/internal/turn"
)

// startBusyServer starts a server that believes its processors to be overloaded, so that clients' work has to wait in a queue, which tests
// can observe. Requests for the path /exempt bypass that queue.
func startBusyServer(t *testing.T) (*testServer, *turntest.Scheduler) {
	scheduler := new(turntest.Scheduler)
	scheduler.Busy.Store(true)
	return startServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/exempt" {
			defer ExemptFromTurns(r.Context())()
		}
		discard(r.Body)
		_, _ = io.WriteString(w, "ok")
	}, func(c *ServerConfig) { c.Turns = turn.New(scheduler) }), scheduler
}

func TestBusyServerQueuesTLSHandshakesByClientIPAddress(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, protocol string) {
		s, scheduler := startBusyServer(t)
		party := "tcp 127.0.0.1/32"
		if protocol == "HTTP/3.0" {
			party = "udp 127.0.0.1/32"
		}
		scheduler.Stall()
		go func() {
			defer scheduler.Resume()
			for !s.turns.Has(turn.Handshakes, party) && t.Context().Err() == nil {
				time.Sleep(time.Millisecond)
			}
		}()
		get(t, s.client(t, protocol), s.url, "ok")
		if handshakes, reads := s.turns.Stats(turn.Handshakes).Turns, s.turns.Stats(turn.Reads).Turns; handshakes != 1 || reads != 0 {
			t.Errorf("the handshake took %d turns and the reads %d, want 1 and 0", handshakes, reads)
		}
	})
}

func TestQueuedTLSHandshakeMayWaitPastTheHeaderTimeoutButNotForever(t *testing.T) {
	pair := newTestPair(t, "test")
	for wait, wantsSuccess := range map[time.Duration]bool{15 * time.Second: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			var scheduler turntest.Scheduler
			scheduler.Stall()
			defer scheduler.Resume()
			time.AfterFunc(wait, scheduler.Resume)
			limits := Limits{}.withDefaults()
			server := newTCPServer(nil, ServerConfig{GetCertificate: pair.always(t), Turns: turn.New(&scheduler)}, limits)
			near, far := net.Pipe()
			defer near.Close()
			// Skip certificate verification, because synctest's clock starts in the year 2000, before the certificate is valid.
			go discard(tls.Client(far, &tls.Config{InsecureSkipVerify: true}))
			_ = near.SetDeadline(time.Now().Add(limits.ReadHeaderTimeout))
			if err := tls.Server(near, server.TLSConfig).HandshakeContext(context.Background()); (err == nil) != wantsSuccess {
				t.Errorf("with a turn after %s, the handshake ended with %v, want success: %t", wait, err, wantsSuccess)
			}
		})
	}
}

func TestBusyServerThrottlesClientsThatSendLargeUploadsOrManyRequests(t *testing.T) {
	for name, test := range map[string]struct {
		path           string
		requests, size int
		least, most    uint64
	}{
		"upload":         {"/", 1, 10 * bytesPerTurn, 8, 100},
		"exempt upload":  {"/exempt", 1, 10 * bytesPerTurn, 0, 0},
		"small requests": {"/", 2 * bytesPerTurn / eventBytes, 0, 3, 10},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := startBusyServer(t)
			client := s.client(t, "HTTP/1.1")
			for range test.requests {
				answer, err := client.Post(s.url+test.path, "text/plain", strings.NewReader(strings.Repeat("x", test.size)))
				if err != nil {
					t.Fatal(err)
				}
				checkAnswer(t, answer, "ok")
			}
			if got := s.turns.Stats(turn.Reads).Turns; got < test.least || got > test.most {
				t.Errorf("the reads took %d turns, want %d to %d", got, test.least, test.most)
			}
		})
	}
}
