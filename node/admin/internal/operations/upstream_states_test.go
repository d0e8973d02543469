package operations

import (
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUpstreamStateFollowsTheLatestEvidenceOfAllNodes(t *testing.T) {
	state := statetest.New(t, "https://gateway.example")
	state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.example", Grant: raftfsm.GrantNone}})
	now := time.Unix(1_800_000_000, 0)
	old, recent := now.Add(-30*time.Minute), now.Add(-time.Minute)
	saw := func(e health.Evidence) *activity.Report {
		return &activity.Report{Evidence: map[string]health.Evidence{"crm": e}}
	}
	has := func(kind health.Kind, subject string, s health.State) *activity.Report {
		return &activity.Report{Conditions: []health.Condition{{Kind: kind, Subject: subject, State: s}}}
	}
	answered, failed, probed := saw(health.Evidence{Answered: recent}), saw(health.Evidence{Failed: old}), saw(health.Evidence{Probed: now})
	idle := has(health.Upstream, "crm", health.Unknown)
	for name, test := range map[string]struct {
		a, b *activity.Report
		want string
	}{
		"no evidence":                   {idle, idle, "unknown"},
		"one node without evidence":     {idle, answered, "ok"},
		"a failure after a success":     {answered, saw(health.Evidence{Failed: now}), "unknown"},
		"a success after a failure":     {failed, answered, "ok"},
		"a cached list after a failure": {failed, saw(health.Evidence{Listed: now}), "unknown"},
		"a probe after a failure":       {failed, probed, "unknown"},
		"probes saw the outage end":     {failed, saw(health.Evidence{Probed: now, Recovered: now}), "reachable"},
		"a probe of a busy server":      {answered, probed, "ok"},
		"a probe of an idle server":     {saw(health.Evidence{Answered: old}), probed, "reachable"},
		"failing on one node":           {answered, has(health.Upstream, "crm", health.Failing), "failing"},
		"an expired client certificate": {answered, has(health.Credential, "crm:tls", health.Failing), "failing"},
		"the token endpoint":            {probed, has(health.TokenEndpoint, "crm/revocation", health.Warning), "warning"},
		"no credential needed yet":      {probed, has(health.Credential, "crm", health.Unknown), "reachable"},
		"one person's rejected key":     {answered, has(health.UserCredentials, "crm", health.Warning), "ok"},
		"another server":                {answered, has(health.Upstream, "crm2", health.Failing), "ok"},
		"a node of 0.6.0":               {idle, has(health.Upstream, "crm", health.OK), "ok"},
		"which cancels no failure":      {failed, has(health.Upstream, "crm", health.OK), "unknown"},
	} {
		reports := map[string]*activity.Report{"a": test.a, "b": test.b}
		members := []wire.Member{{ID: "a"}, {ID: "b"}}
		if got := upstreamStates(state.Read(), members, mergeConditions(members, reports), reports, now)["crm"]; got.State != test.want {
			t.Errorf("%s: got %+v, want %s", name, got, test.want)
		}
	}
}

func TestFailureInOneRegionIsReportedAsThatRegions(t *testing.T) {
	state := statetest.New(t, "https://gateway.example")
	state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.example", Grant: raftfsm.GrantNone}})
	now := time.Unix(1_800_000_000, 0)
	since := now.Add(-time.Minute)
	failing := &activity.Report{
		Conditions: []health.Condition{{Kind: health.Upstream, Subject: "crm", State: health.Failing, Message: "no route", Since: since}},
	}
	saw := func(e health.Evidence) *activity.Report {
		return &activity.Report{Evidence: map[string]health.Evidence{"crm": e}}
	}
	members := []wire.Member{{ID: "voter", Region: "hq"}, {ID: "edge", Region: "site"}}
	const regional = "warning: the server answers in region hq, but in region site: no route"
	for name, test := range map[string]struct {
		voter *activity.Report
		want  string
	}{
		"calls succeed elsewhere":   {saw(health.Evidence{Answered: now}), regional},
		"a probe passes elsewhere":  {saw(health.Evidence{Probed: now}), regional},
		"a probe fails elsewhere":   {saw(health.Evidence{Probed: now, ProbeProblem: "status 500"}), "failing: in region site: no route"},
		"no call elsewhere since":   {saw(health.Evidence{Answered: since.Add(-time.Second)}), "failing: in region site: no route"},
		"a later failure elsewhere": {saw(health.Evidence{Answered: now, Failed: now}), "failing: in region site: no route"},
		"failing everywhere":        {failing, "failing: no route"},
	} {
		reports := map[string]*activity.Report{"voter": test.voter, "edge": failing}
		got := upstreamStates(state.Read(), members, mergeConditions(members, reports), reports, now)["crm"]
		if got := got.State + ": " + got.Reason; got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
		if namesSite := slices.Equal(got.Regions, []string{"site"}); namesSite != (test.voter != failing) {
			t.Errorf("%s: the regions are %q, want site unless the failure is everywhere", name, got.Regions)
		}
	}
}
