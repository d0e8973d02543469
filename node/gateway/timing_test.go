package gateway

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/timing"
)

func wantTiming(r *http.Request) { r.Header.Set(timing.HeaderWant, "1") }

// timing waits for the end of the response, and returns its trailer.
func (a *received) timing() string {
	for synctest.Wait(); !a.ended.Load(); synctest.Wait() {
		time.Sleep(time.Second)
	}
	return a.header.Get(timing.Trailer)
}

func TestTimingDividesACallBetweenGatewayAndServer(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method != "tools/call" {
				return false
			}
			time.Sleep(time.Second)
			w.Header().Set("Content-Type", "text/event-stream")
			w.WriteHeader(http.StatusOK)
			time.Sleep(2 * time.Second)
			fmt.Fprintf(w, `data: {"jsonrpc":"2.0","id":%s,"result":{"content":[]}}`+"\n\n", m.ID)
			return true
		}
		if got := c.call("t").timing(); got != "" {
			t.Errorf("a client that did not ask got the timing %q", got)
		}
		c.prepare = wantTiming
		c.credentialGate.lock()
		call := c.call("t")
		time.Sleep(time.Second)
		c.credentialGate.unlock()
		if got, want := call.timing(), "gateway;dur=1000.000, server;dur=3000.000"; got != want {
			t.Errorf("got the timing %q, want %q", got, want)
		}
		c.token = "unknown"
		if got := c.call("t").timing(); got != "" {
			t.Errorf("a stranger got the timing %q", got)
		}
	})
}

func TestRefusedCallGetsNoTiming(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		c := r.agent("A", "")
		c.prepare = wantTiming
		if got := c.ask("tools/call", `"name":"absent__t"`).timing(); got != "" {
			t.Errorf("got the timing %q, want none", got)
		}
	})
}

func TestWaitForAnotherCallsHandshakeCountsAsTheServersTime(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u")
		s.intercept = func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "initialize" {
				time.Sleep(time.Second)
			}
			return false
		}
		c.prepare = wantTiming
		for i, call := range []*received{c.call("t"), c.call("t")} {
			if got, want := call.timing(), "gateway;dur=0.000, server;dur=1000.000"; got != want {
				t.Errorf("call %d got the timing %q, want %q", i, got, want)
			}
		}
	})
}
