package availability

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// idleNode runs a Tracker's rounds on a clock of its own. Every probe gets status and err.
type idleNode struct {
	Tracker
	t        *testing.T
	state    *statetest.State
	now      time.Time
	isProber bool
	status   int
	err      error
	probes   atomic.Int32
}

func newIdleNode(t *testing.T, level uint16) *idleNode {
	state := statetest.NewAt(t, level, "https://gateway.example")
	return &idleNode{t: t, state: state, now: time.Unix(1_800_000_000, 0), isProber: true, status: 401}
}

func (n *idleNode) put(name string) *raftfsm.Upstream {
	n.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: "https://crm.example", Grant: raftfsm.GrantNone}})
	u, _ := n.state.Read().Upstream(name)
	return u
}

// pass lets time pass, and returns the number of probes in it.
func (n *idleNode) pass(d time.Duration) int {
	probe := func(context.Context, *raftfsm.Upstream) (int, error) {
		n.probes.Add(1)
		return n.status, n.err
	}
	isProber := func(*raftfsm.Upstream) bool { return n.isProber }
	for end := n.now.Add(d); n.now.Before(end); n.now = n.now.Add(minPause) {
		n.Recheck(n.t.Context(), n.state.Read(), isProber, probe, n.now)
		n.ProbeIdle(n.t.Context(), n.state.Read(), isProber, probe, n.now)
	}
	return int(n.probes.Swap(0))
}

func TestIdleProbesRaiseNoFalseAlarmAndGiveNoFalseComfort(t *testing.T) {
	const reachable = "ok: the server answers a probe"
	refused := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	// A duration passes. A number, "refused" or "slow" is the result of the following probes.
	for _, test := range []struct {
		events, want string
		probes       int
	}{
		{"15m", "unknown: there has been no call", 0},
		{"16m", reachable, 1},
		{"call 61m", reachable, 4},
		{"call 14m call 14m", "ok", 0},
		{"502 14m cached 2m cached", "failing", 3},
		{"call 502 15m30s", "ok", 2},
		{"call 502 15m30s 401 1m", reachable, 3},
		{"call 503 16m", "failing: probes fail: the server responds with status 503", 3},
		{"504 16m call", "ok", 3},
		{"refused 21m", "failing: probes fail: dial: connection refused", 6},
		{"refused 21m 10h 200 5m", reachable, 127},
		{"refused 16m 401 1m fail", "unknown: no call has succeeded", 4},
		{"call 500 1h", "unknown: the last probe did not pass", 3},
		{"429 1h", "unknown", 3},
		{"slow 1h", "unknown", 3},
		{"call fail 3h", "unknown: no call has succeeded since this failure: broken", 11},
		{"call fail 502 15m10s 401 1m", "unknown: no call has succeeded", 2},
		{"call fail 502 16m 401 1m", reachable, 4},
		{"fail fail fail fail fail refused 24h", "failing: 5 of the last 5 calls failed", 318},
		{"fail fail fail fail fail refused 24h 401 5m", reachable, 319},
		{"relieved fail fail fail fail fail refused 14m", "failing", 29},
		{"relieved fail fail fail fail fail refused 24h", "unknown: no call has succeeded since this failure", 29},
		{"relieved 1h", "unknown", 0},
		{"502 16m relieved 401 30m", reachable, 4},
		{"stop 1h", "unknown", 0},
		{"never 1h", "unknown: there has been no call since the node started or the server changed; the server is not probed", 0},
	} {
		t.Run(test.events, func(t *testing.T) {
			n := newIdleNode(t, raftfsm.Level)
			u := n.put("crm")
			probes := 0
			for event := range strings.FieldsSeq(test.events) {
				switch d, err := time.ParseDuration(event); {
				case err == nil:
					probes += n.pass(d)
				case event == "call", event == "cached":
					n.Succeeded(u, event == "cached", n.now)
				case event == "fail":
					n.Failed(u, errors.New("broken"), n.now)
				case event == "refused":
					n.err = refused
				case event == "slow":
					n.err = ErrSlow
				case event == "relieved":
					n.isProber = false
				case event == "stop":
					n.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUpstream, Subject: "crm"}})
				case event == "never":
					n.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: u.Name, URL: u.URL, Grant: u.Grant, NoIdleProbes: true}})
					u, _ = n.state.Read().Upstream("crm")
				default:
					_, n.err = fmt.Sscan(event, &n.status)
				}
			}
			c := n.Condition(u, n.now)
			if got := fmt.Sprintf("%s: %s", c.State, c.Message); !strings.HasPrefix(got, test.want) || probes != test.probes {
				t.Errorf("got %q after %d probes, want %q after %d", got, probes, test.want, test.probes)
			}
		})
	}
}

func TestIdleProbesWaitUntilOperatorsCanTurnThemOff(t *testing.T) {
	n := newIdleNode(t, raftfsm.FeatureProbeSetting.Level()-1)
	n.put("crm")
	if got := n.pass(time.Hour); got != 0 {
		t.Errorf("%d probes were sent before the upgrade was finished, want none", got)
	}
}

func TestIdleProbesAreSpreadOverRoundsAndReachEveryUpstream(t *testing.T) {
	n := newIdleNode(t, raftfsm.Level)
	n.status = 502
	for i := range 5 * maxIdleProbes {
		n.put(fmt.Sprint("u", i))
	}
	n.pass(idleAfter)
	for range 5 * idleTries {
		if got := n.pass(minPause); got != maxIdleProbes {
			t.Fatalf("a round has %d probes, want %d", got, maxIdleProbes)
		}
	}
	for u := range n.state.Read().Upstreams() {
		if got := n.Condition(u, n.now).State; got != health.Failing {
			t.Fatalf("%s is %s, want failing", u.Name, got)
		}
	}
}
