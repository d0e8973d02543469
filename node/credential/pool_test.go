package credential

import (
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/memnet"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestPoolDropsTheTransportsThatEditsLeaveBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool()
		defer p.Close()
		for i := range int64(20) {
			editTimeout(t, p, i+1)
		}
		if got := p.transports.Len(); got != 2 {
			t.Errorf("the pool holds %d transports, want those of the last 2 versions", got)
		}
	})
}

func TestResponseOutlivesItsDroppedTransport(t *testing.T) {
	for _, method := range []string{http.MethodPost, http.MethodGet} { // calls and streams have different kinds of connection
		synctest.Test(t, func(t *testing.T) {
			network := new(memnet.Network)
			defer network.Serve("127.0.0.1:1", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.(http.Flusher).Flush()
				time.Sleep(4 * transportIdleTime)
				_, _ = io.WriteString(w, "done")
			})).Close()
			p := NewPool()
			p.Dialer = network
			first := editTimeout(t, p, 1)
			resp, err := first.Do(t.Context(), &transport.Call{Method: method, URL: "http://127.0.0.1:1/mcp", Header: http.Header{}})
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			editTimeout(t, p, 2)
			editTimeout(t, p, 3)
			if editTimeout(t, p, 1) == first {
				t.Fatal("the pool has kept the first transport")
			}
			if body, err := io.ReadAll(resp.Body); string(body) != "done" || err != nil {
				t.Errorf("%s: got %q and %v, want the whole response", method, body, err)
			}
		})
	}
}

// editTimeout waits for transportIdleTime, and returns the transport of an upstream with this timeout.
func editTimeout(t *testing.T, p *Pool, seconds int64) *transport.CallTransport {
	t.Helper()
	time.Sleep(transportIdleTime)
	found, err := p.transport(&raftfsm.Upstream{TimeoutMillis: seconds * 1000})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
