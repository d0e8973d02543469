package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
)

// An HTTP/1.1 connection can carry the next call only if the last response was read to its end.
func TestPooledSessionWaitsBrieflyForTheEndOfAnAnsweredStream(t *testing.T) {
	for name, test := range map[string]struct {
		size        int
		endsAfter   time.Duration
		isBrokenOff bool
	}{
		"a small result":           {size: 1, endsAfter: 10 * time.Millisecond},
		"a large result":           {size: 2 * budget.Small, endsAfter: 10 * time.Millisecond},
		"a stream that stays open": {size: 1, endsAfter: time.Second, isBrokenOff: true},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				ended := make(chan error, 1)
				s := r.upstream("u", &server{intercept: func(w http.ResponseWriter, call *http.Request, m serverMessage) bool {
					if m.Method != "tools/call" {
						return false
					}
					w.Header().Set("Content-Type", "text/event-stream")
					fmt.Fprintf(w, `data: {"jsonrpc":"2.0","id":%s,"result":{"done":%q}}`+"\n\n", m.ID, strings.Repeat("x", test.size))
					ended <- retry.Sleep(call.Context(), test.endsAfter)
					return true
				}})
				response := r.agent("A", "").initialize().call("t")
				if !response.ended.Load() {
					t.Error("the client waits for the end of the upstream's stream")
				}
				response.wants(`"done"`)
				if err := <-ended; (err != nil) != test.isBrokenOff {
					t.Errorf("the upstream's stream ended with %v, want it broken off = %t", err, test.isBrokenOff)
				}
				if n := s.count("notifications/cancelled"); n != 0 {
					t.Errorf("the upstream got %d cancellations of an answered call, want none", n)
				}
			})
		})
	}
}
