package bridge

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/transport"
)

// pingedNode is a fake transport to a node, defined by a function that answers pings. HTTP requests always succeed, and attempts to open a
// new connection always fail.
type pingedNode func(ctx context.Context) error

func (pingedNode) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func (p pingedNode) Ping(ctx context.Context, _ string) error { return p(ctx) }
func (pingedNode) RTT(string) (time.Duration, bool)           { return time.Millisecond, true }
func (pingedNode) Knock(context.Context, string) error        { return errSilent }
func (pingedNode) HangUp(string)                              {}
func (pingedNode) SwitchToTCP(string) *transport.StrandedConn { return nil }

func TestRelayAbandonsANodeOnlyIfTheNodeStaysSilentAfterAPing(t *testing.T) {
	for name, test := range map[string]struct{ answersPing, sendsData, wantLeft bool }{
		"nothing arrives":                         {wantLeft: true},
		"the answer is noticed after the timeout": {answersPing: true},
		"a response arrives instead":              {sendsData: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var pool *nodes
				ping := pingedNode(func(ctx context.Context) error {
					if test.sendsData {
						pool.markSeen(pool.list[0])
					}
					if <-ctx.Done(); test.answersPing {
						time.Sleep(time.Millisecond)
						return nil
					}
					return ctx.Err()
				})
				pool = find(t, Node{URL: "https://first/mcp", Transport: ping}, Node{URL: "https://second/mcp", Transport: ping})
				defer pool.close()
				synctest.Wait()
				probed := pool.list[0]
				pool.probe(probed)
				pool.mu.Lock()
				defer pool.mu.Unlock()
				if left := probed.condition == unreachable; left != test.wantLeft {
					t.Errorf("the node was left: %t, want %t", left, test.wantLeft)
				}
			})
		})
	}
}
