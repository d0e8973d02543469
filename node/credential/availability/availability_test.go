package availability

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type notFound struct{ error }

func (notFound) UpstreamStatus() int { return 404 }

type outage struct{ error }

func (outage) IsOutage() bool { return true }

func TestUpstreamHealthReflectsTheResultsOfCallsAndProbes(t *testing.T) {
	// Each character of the field events is one event:
	//   - A call succeeds (s), succeeds but may have been cached (c), gets 404 (f), cannot connect (d) or reports an outage (o).
	//   - A call of caller A or B fails in a way that may concern only that caller (A, B).
	//   - A health probe gets 401 (p), 404 (n) or 502 (x).
	//   - A minute (m) or an hour (h) passes, or the upstream is edited (e) or stopped (!).
	for name, c := range map[string]struct {
		events string
		want   health.State
	}{
		"never called":                         {"", health.Unknown},
		"one success":                          {"s", health.OK},
		"an old success":                       {"sh", health.Unknown},
		"only a few failures":                  {"ff", health.Unknown},
		"a few failures after a success":       {"sff", health.Unknown},
		"a success after them":                 {"sffs", health.OK},
		"only a cached list after them":        {"sffc", health.Unknown},
		"every other call fails":               {"fsfsfs", health.Warning},
		"such failures stop":                   {"fsfsfsmp", health.OK},
		"five failures":                        {"sssssssssfffff", health.Failing},
		"a reported outage counts at once":     {"ssoxhx", health.Failing},
		"and ends when probes pass":            {"op", health.OK},
		"a success ends an outage":             {"ffffffffs", health.OK},
		"a cached list does not":               {"fffffc", health.Failing},
		"an edit starts afresh":                {"fffffe", health.Unknown},
		"probes fail too":                      {"fffffxhx", health.Failing},
		"the URL is wrong":                     {"fffffnhn", health.Failing},
		"probes recover":                       {"fffffxp", health.OK},
		"the port opens":                       {"dddddp", health.OK},
		"a number in a message is no status":   {"dddddn", health.OK},
		"no probe under a stop":                {"ddddd!p", health.Failing},
		"probes always passed":                 {"fffffp", health.Failing},
		"and no call has failed for a minute":  {"fffffmp", health.Unknown},
		"one caller's errors":                  {"sAAAAAAAAAA", health.OK},
		"two callers' errors":                  {"sAAABA", health.Failing},
		"with a success between them":          {"AAAAAsBBBBB", health.OK},
		"with a cached list between them":      {"AAAcBB", health.Failing},
		"one caller's errors are no relapse":   {"ABABAmpAAAAA", health.Unknown},
		"nor do they end an outage":            {"fffffA", health.Failing},
		"nor prolong it":                       {"fffffmAp", health.Unknown},
		"a relapse counts at once, and longer": {"fffffmpfmp", health.Failing},
	} {
		t.Run(name, func(t *testing.T) {
			state := statetest.New(t, "https://gateway.example")
			apply := func(command raftfsm.Command) *raftfsm.Upstream {
				state.Must(command)
				u, _ := state.Read().Upstream("crm")
				return u
			}
			put := func() *raftfsm.Upstream {
				return apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.example", Grant: raftfsm.GrantNone}})
			}
			var tracker Tracker
			u, now := put(), time.Unix(1_800_000_000, 0)
			for _, event := range c.events {
				switch now = now.Add(time.Millisecond); event {
				case 's', 'c':
					tracker.Succeeded(u, event == 'c', now)
				case 'f':
					tracker.Failed(u, notFound{errors.New("no such path")}, now)
				case 'A', 'B':
					tracker.FailedFor(u, string(event), errors.New("no such issue"), now)
				case 'd':
					tracker.Failed(u, &net.OpError{Op: "dial", Err: errors.New("port 4040 is closed")}, now)
				case 'o':
					tracker.Failed(u, outage{errors.New("every start fails")}, now)
				case 'm', 'h':
					now = now.Add(map[rune]time.Duration{'m': time.Minute, 'h': time.Hour}[event])
				case 'e':
					u = put()
				case '!':
					apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUpstream, Subject: "crm"}})
				default:
					mayProbe := func(*raftfsm.Upstream) bool { return true }
					tracker.Recheck(t.Context(), state.Read(), mayProbe, func(context.Context, *raftfsm.Upstream) (int, error) {
						return map[rune]int{'p': 401, 'n': 404, 'x': 502}[event], nil
					}, now)
				}
			}
			if got := tracker.Condition(u, now); got.State != c.want {
				t.Errorf("after %q got %+v, want %s", c.events, got, c.want)
			}
		})
	}
}

// A node knows only of the calls since it started. After a restart it must not claim "no call in the last hour", which the usage statistics
// might contradict.
func TestHealthMessageOfAnIdleUpstreamSaysHowLongItHasHadNoCalls(t *testing.T) {
	var tracker Tracker
	u, now := &raftfsm.Upstream{Name: "crm"}, time.Unix(1_800_000_000, 0)
	if got, want := tracker.Condition(u, now).Message, "there has been no call since the node started or the server changed"; got != want {
		t.Errorf("before any call, the message is %q, want %q", got, want)
	}
	tracker.Succeeded(u, false, now)
	if got, want := tracker.Condition(u, now.Add(time.Hour)).Message, "no call in the last hour"; got != want {
		t.Errorf("an hour after a call, the message is %q, want %q", got, want)
	}
}
