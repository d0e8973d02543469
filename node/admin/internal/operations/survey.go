package operations

import (
	"context"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/node/telemetry/chat/events"
)

// Survey collects the conditions that `sallyport doctor` would show, for the webhook for events.
func (a *API) Survey(ctx context.Context) events.Survey {
	return surveyOf(a.Cluster.Members(ctx), a.Activity(ctx, activity.Query{}))
}

func surveyOf(members []wire.Member, reports map[string]*activity.Report) events.Survey {
	survey := events.Survey{}
	for _, m := range members {
		// Doctor shows node/ID only while the node is silent. The state "ok" tells a node that has returned from one that was removed.
		states := map[string]health.State{health.Condition{Kind: health.Node, Subject: m.ID}.Name(): health.OK}
		for _, c := range conditionsOf(m, reports[m.ID]) {
			if c.Kind == health.Upstream && c.State == health.OK && !showsRecovery(reports[m.ID].Evidence[c.Subject]) {
				c.State = health.Unknown
			}
			states[c.Name()] = c.State
		}
		survey[m.ID] = events.Report{Region: m.Region, States: states, IsSilent: reports[m.ID] == nil}
	}
	return survey
}

// showsRecovery reports whether evidence can end an announced failure. After a restart or an edit, a node has forgotten the failure, and
// calls the upstream ok after any list or probe, although those may have passed all along.
func showsRecovery(e health.Evidence) bool { return !e.Answered.IsZero() || !e.Recovered.IsZero() }
