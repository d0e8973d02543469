package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestFaultIsAWarningUntilAnyNodeSeesTheServerWork(t *testing.T) {
	state := statetest.New(t, "https://gateway.example")
	state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.example", Grant: raftfsm.GrantNone}})
	now := time.Unix(1_800_000_000, 0)
	before, then := now.Add(-2*time.Minute), now.Add(-time.Minute)
	report := func(s health.State, e health.Evidence) *activity.Report {
		return &activity.Report{
			Conditions: []health.Condition{{Kind: health.Upstream, Subject: "crm", State: s}}, Evidence: map[string]health.Evidence{"crm": e},
		}
	}
	fault := func(at time.Time) *activity.Report {
		return report(health.Unknown, health.Evidence{Failed: at, Faulted: at, Fault: "no route"})
	}
	unknown := func(e health.Evidence) *activity.Report { return report(health.Unknown, e) }
	answered := func(at time.Time) *activity.Report { return report(health.OK, health.Evidence{Answered: at}) }
	for name, test := range map[string]struct {
		a, b       *activity.Report
		conditions string
		state      health.State
	}{
		"a fault after a success":   {answered(before), fault(then), "warning [b]", health.Warning},
		"faults on both nodes":      {fault(before), fault(then), "warning [a b]", health.Warning},
		"a success after a fault":   {answered(now), fault(then), "unknown [b], ok [a]", health.OK},
		"and an edit since":         {unknown(health.Evidence{WorkedBeforeEdit: now}), fault(then), "unknown [a b]", health.Unknown},
		"a list after a fault":      {report(health.OK, health.Evidence{Listed: now}), fault(then), "warning [b]", health.Warning},
		"no fault":                  {answered(before), unknown(health.Evidence{Failed: then}), "unknown [b], ok [a]", health.Unknown},
		"a node reports the outage": {report(health.Failing, health.Evidence{}), fault(then), "failing [a], unknown [b]", health.Failing},
	} {
		members, reports := []wire.Member{{ID: "a"}, {ID: "b"}}, map[string]*activity.Report{"a": test.a, "b": test.b}
		conditions := ClusterConditions(state.Read(), members, reports)
		var described []string
		for _, c := range conditions {
			described = append(described, fmt.Sprint(c.State, " ", c.Nodes))
		}
		if got := strings.Join(described, ", "); got != test.conditions {
			t.Errorf("%s: the conditions are %q, want %q", name, got, test.conditions)
		}
		forAdmins := health.State(upstreamStates(state.Read(), members, conditions, reports, now)["crm"].State)
		if forUsers := statesForUsers(state.Read(), members, reports, now)["crm"]; forAdmins != test.state || forUsers != test.state {
			t.Errorf("%s: administrators see %s and users %s, want %s", name, forAdmins, forUsers, test.state)
		}
		if got := surveyOf(members, reports)["b"].States["upstream/crm"]; got != health.Unknown {
			t.Errorf("%s: the webhook sees %s at the node with one failure, want unknown", name, got)
		}
	}
}
