package gateway

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The fake upstream imitates `sallyport host`, which asks the gateway for regular pings through a response header.

func TestUpstreamIsPingedWhileItRequestsPingsAndTheCallerHasAccess(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var pings atomic.Int32
		r.upstream("u", &server{}).intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "tools/call" || (m.Method == "ping" && pings.Add(1) != 3) {
				w.Header().Set(mcp.HeaderPingAfter, "10")
			}
			return false
		}
		r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gateway.example"}})
		r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
		c := r.agent("A", "u").initialize()
		wantPingsAfter := func(d time.Duration, want int32) {
			t.Helper()
			if time.Sleep(d); pings.Load() != want {
				t.Errorf("the upstream got %d pings, want %d", pings.Load(), want)
			}
		}
		c.call("t").wants(`"result"`)
		c.call("t").wants(`"result"`)
		wantPingsAfter(time.Minute, 3)
		c.call("t").wants(`"result"`)
		wantPingsAfter(15*time.Second, 4)
		r.revoke(raftfsm.RevokeAgent, "A")
		wantPingsAfter(time.Minute, 4)
	})
}

func TestOnlyClientsWithASessionAreToldThatAHostedServerLostItsState(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var isLost atomic.Bool
		r.upstream("u", &server{}).intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method != "tools/call" || !isLost.Swap(false) {
				return false
			}
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set(mcp.HeaderStateLost, "true")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":1003,"message":"the state is lost"}}`, m.ID)
			return true
		}
		isLost.Store(true)
		r.agent("A", "u").call("t").wants(`"result"`)
		isLost.Store(true)
		c := r.agent("B", "u").initialize()
		c.call("t").wants("the state is lost")
		c.call("t").wants(`"result"`)
	})
}
