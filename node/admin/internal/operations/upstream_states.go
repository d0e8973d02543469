package operations

import (
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/availability"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// upstreamStates is the only source of the states that the console and the command line show.
func upstreamStates(
	v raftfsm.View, members []wire.Member, conditions []wire.ClusterCondition, reports map[string]*activity.Report, now time.Time,
) map[string]wire.UpstreamState {
	byUpstream := map[string][]wire.ClusterCondition{}
	for _, c := range conditions {
		if c.Kind == health.UserCredentials && c.State == health.Warning { // a person's rejected account is no failure of the server
			continue
		}
		if c.Kind == health.Upstream && c.State == health.Failing {
			if working := regionsStillServed(c, members, reports); len(working) > 0 {
				c.State = health.Warning
				c.Message = "the server answers in " + describeRegions(working) + ", but " + c.Message
			}
		}
		byUpstream[c.Upstream()] = append(byUpstream[c.Upstream()], c)
	}
	states := map[string]wire.UpstreamState{}
	for u := range v.Upstreams() {
		evidence := combineEvidence(reports, u.Name)
		slices.SortStableFunc(byUpstream[u.Name], func(a, b wire.ClusterCondition) int { return b.State.Severity() - a.State.Severity() })
		states[u.Name] = upstreamState(v, u, members, byUpstream[u.Name], availability.Judge(u, evidence, now))
	}
	return states
}

// StatesForUsers returns the upstreams' states without their reasons, which are for operators. It leaves out stopped upstreams. A warning
// means that calls have failed. Other warnings become unknown, because calls fail under some and work under others.
func (a *API) StatesForUsers(ctx context.Context) map[string]health.State {
	return statesForUsers(a.Store.Read(), a.Cluster.Members(ctx), a.Activity(ctx, activity.Query{}), a.Clock())
}

func statesForUsers(v raftfsm.View, members []wire.Member, reports map[string]*activity.Report, now time.Time) map[string]health.State {
	conditions := ClusterConditions(v, members, reports)
	hasFailedCalls := map[string]bool{}
	for _, c := range conditions {
		if c.Kind == health.Upstream && c.NeedsAttention() {
			hasFailedCalls[c.Subject] = true
		}
	}
	states := map[string]health.State{}
	for name, s := range upstreamStates(v, members, conditions, reports, now) {
		switch {
		case s.State == wire.UpstreamStopped:
			continue
		case s.State == wire.UpstreamReachable:
			states[name] = health.OK
		case s.State == string(health.Warning) && !hasFailedCalls[name]:
			states[name] = health.Unknown
		default:
			states[name] = health.State(s.State)
		}
	}
	return states
}

// upstreamState puts a condition that needs attention on any node before the verdict, because a success on one node does not help the
// callers of another. conditions has the worst first.
func upstreamState(
	v raftfsm.View, u *raftfsm.Upstream, members []wire.Member, conditions []wire.ClusterCondition, verdict availability.Verdict,
) wire.UpstreamState {
	if _, stopped := v.Stopped(u.Name); stopped {
		return wire.UpstreamState{State: wire.UpstreamStopped, Reason: "an operator has stopped all calls to the server"}
	}
	// An unknown condition of a credential counts only if a failure is behind it, and not if no credential has been needed yet.
	failure, _ := credential.SharedFailure(v, u)
	for _, c := range conditions {
		switch {
		case c.NeedsAttention():
			return wire.UpstreamState{State: string(c.State), Reason: c.Message, Since: c.Since, Regions: onlyAffectedRegions(c, members)}
		case c.State == health.Unknown && c.Kind != health.Upstream && failure != "":
			return wire.UpstreamState{State: string(c.State), Reason: c.Message}
		}
	}
	isWorking := func(c wire.ClusterCondition) bool { return c.Kind == health.Upstream && c.State == health.OK }
	if verdict.Observed.IsZero() && slices.ContainsFunc(conditions, isWorking) { // only nodes of 0.6.0 have had calls
		return wire.UpstreamState{State: string(health.OK)}
	}
	state := wire.UpstreamState{State: string(verdict.State), Reason: verdict.Message, Observed: verdict.Observed.UTC()}
	if verdict.State == health.OK && verdict.IsFromProbe {
		state.State = wire.UpstreamReachable
	}
	return state
}
