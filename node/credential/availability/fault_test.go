package availability

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestFaultStandsUntilTheUpstreamWorksAndNeverRaisesACondition(t *testing.T) {
	// A duration passes. A number is the status of the following probes.
	for events, want := range map[string]bool{
		"fail":                          false,
		"fault":                         true,
		"call fault":                    true,
		"fault call":                    false,
		"fault edit edit":               true,
		"fault edit call":               false,
		"fault move":                    false,
		"503 fault 1m 401 10s edit":     false,
		"fault cached":                  true,
		"fault 3h":                      true, // probes that have always passed show nothing
		"refused 10s":                   false,
		"503 fault 10m":                 true,
		"503 fault 1m 401 10s":          false,
		"503 fault 1m 401 10s fault":    true,
		"503 fault 1m 401 10s fault 1m": true,
	} {
		n := newIdleNode(t, raftfsm.Level)
		u := n.put("crm")
		for event := range strings.FieldsSeq(events) {
			n.now = n.now.Add(time.Millisecond)
			err := errors.New("broken")
			if event == "refused" {
				err = &net.OpError{Op: "dial", Err: err}
			}
			switch d, notDuration := time.ParseDuration(event); {
			case notDuration == nil:
				n.pass(d)
			case event == "call", event == "cached":
				n.Succeeded(u, event == "cached", n.now)
			case event == "edit":
				u = n.put("crm")
			case event == "move":
				n.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: u.Name, URL: "https://other.example", Grant: u.Grant}})
			case event == "fail":
				n.Failed(u, err, n.now)
			case event == "fault", event == "refused":
				n.Failed(u, err, n.now)
				n.Fault(u, err, n.now)
			default:
				_, n.err = fmt.Sscan(event, &n.status)
			}
		}
		if got := HasFault(n.Evidence(n.state.Read())["crm"]); got != want {
			t.Errorf("after %q, HasFault = %t, want %t", events, got, want)
		}
		if c := n.Condition(u, n.now); c.NeedsAttention() {
			t.Errorf("after %q, the condition is %+v, want none that alerts", events, c)
		}
	}
}

func TestFaultDoesNotStartProbesOfAnExemptUpstream(t *testing.T) {
	n := newIdleNode(t, raftfsm.Level)
	n.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "crm", URL: "https://crm.example", Grant: raftfsm.GrantNone, NoIdleProbes: true,
	}})
	u, _ := n.state.Read().Upstream("crm")
	n.Fault(u, errors.New("broken"), n.now)
	if got := n.pass(time.Hour); got != 0 {
		t.Errorf("%d probes were sent, want none", got)
	}
}
