package bridge

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/transport"
)

const slowCallTime = 5 * time.Minute

// slowNode is a fake of a healthy node whose tool calls take slowCallTime. It uses no sockets, so it works with the fake clock of synctest.
type slowNode struct {
	name     string
	rtt      time.Duration
	pingTime time.Duration
	pings    atomic.Int32
}

func (n *slowNode) given() Node {
	return Node{URL: "https://" + n.name + ".example/mcp/u", Token: crypto.SecretString(canary), Transport: n}
}

func (n *slowNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.Method != http.MethodPost {
		return w.Result(), nil
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	m, err := parseMessage(body)
	if err != nil {
		return nil, err
	}
	if m.Method == "tools/call" {
		if err := retry.Sleep(r.Context(), slowCallTime); err != nil {
			return nil, err
		}
	}
	answerJSON(w, http.StatusOK, result(m, `{"by":"`+n.name+`"}`))
	return w.Result(), nil
}

func (n *slowNode) Ping(ctx context.Context, _ string) error {
	n.pings.Add(1)
	return retry.Sleep(ctx, n.pingTime)
}

func (n *slowNode) RTT(string) (time.Duration, bool)           { return n.rtt, true }
func (n *slowNode) Knock(context.Context, string) error        { return nil }
func (n *slowNode) HangUp(string)                              {}
func (n *slowNode) SwitchToTCP(string) *transport.StrandedConn { return nil }

// The relay must keep waiting for a slow call as long as the node answers pings. That applies even if the pings are slow
// and another node is ready.
func TestSlowCallIsNotCancelledWhileItsNodeAnswersPings(t *testing.T) {
	for name, pingTime := range map[string]time.Duration{"prompt pings": time.Millisecond, "late pings": defaultProbeTimeout * 9 / 10} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first := &slowNode{name: "first", rtt: time.Millisecond, pingTime: pingTime}
				second := &slowNode{name: "second", rtt: 50 * time.Millisecond}
				client := newLineClient(t, startNodes(t, first.given(), second.given()))
				client.send(modern("1", "tools/call", `,"name":"write"`))
				time.Sleep(slowCallTime)
				client.expect(`{"jsonrpc":"2.0","id":1,"result":{"by":"first"}}`)
				client.end()
				if first.pings.Load() == 0 {
					t.Error("the relay never pinged the silent node")
				}
				if strings.Contains(client.logs.String(), "stopped answering") {
					t.Error("the relay abandoned a node that was alive")
				}
			})
		})
	}
}
