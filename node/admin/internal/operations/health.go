package operations

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// diskHorizon is the number of days beyond which a disk that fills up is not a risk.
const diskHorizon = 180

func (a *API) serveGetHealth(ctx context.Context, _ *struct{}) (*wire.Health, error) {
	examined := a.examine(ctx)
	if ctx.Err() != nil { // each check that was cut short would otherwise appear as a risk
		return nil, huma.Error503ServiceUnavailable("the examination did not finish in time, perhaps because a node does not respond")
	}
	return &examined, nil
}

func (a *API) examine(ctx context.Context) wire.Health {
	members := a.Cluster.Members(ctx)
	reports := a.Activity(ctx, activity.Query{Forecast: true})
	if len(members) == 0 {
		return examineAlone(a.Cluster.Status(ctx))
	}
	view := a.Store.Read()
	return wire.Health{
		Conditions:     ClusterConditions(view, members, reports),
		Risks:          findRisks(ctx, view, a.Policies, members, reports, a.Cluster.RemovedUnderAllowance()),
		PendingUpgrade: a.Cluster.Status(ctx).PendingUpgrade, Grace: countAccountsInGrace(view),
	}
}

// examineAlone is for a node that has reached no leader since its start, and so knows no members. An empty report would pass for health.
func examineAlone(own wire.Status) wire.Health {
	reports := map[string]*activity.Report{own.ID: {Conditions: own.Conditions}}
	return wire.Health{Conditions: mergeConditions([]wire.Member{{ID: own.ID}}, reports), Risks: []wire.Risk{}}
}

// mergeConditions combines the nodes' conditions. A member that has reported none gets a condition that says so.
func mergeConditions(members []wire.Member, reports map[string]*activity.Report) []wire.ClusterCondition {
	type key struct {
		name  string
		state health.State
	}
	merged := map[key]wire.ClusterCondition{}
	for _, m := range members {
		for _, c := range conditionsOf(m, reports[m.ID]) {
			known, ok := merged[key{c.Name(), c.State}]
			if !ok || c.Since.Before(known.Since) {
				known.Condition = c
			}
			known.Nodes = append(known.Nodes, m.ID)
			merged[key{c.Name(), c.State}] = known
		}
	}
	all := []wire.ClusterCondition{}
	for _, c := range merged {
		c.Message = messageWithRegions(c, members)
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b wire.ClusterCondition) int { return health.Compare(a.Condition, b.Condition) })
	return all
}

func conditionsOf(m wire.Member, report *activity.Report) []health.Condition {
	c := health.Condition{Kind: health.Node, Subject: m.ID, State: health.Warning}
	switch {
	case report != nil && len(report.Conditions) > 0:
		return report.Conditions
	case report != nil:
		c.State = health.Unknown
		c.Message = fmt.Sprintf("node %s runs version %s, which reports no conditions", m.ID, m.Version)
		c.Remedy = "Upgrade the node."
	case m.Health == "dead" || m.Health == "left":
		c.State = health.Failing
		c.Message = fmt.Sprintf("node %s is down, so its conditions are unknown", m.ID)
		c.Remedy = "Start the node, or restore its connection: removing a node that is only cut off does not stop it. " +
			"If it is switched off for good, run `sallyport node remove " + m.ID + " --switched-off`."
	default:
		c.Message = fmt.Sprintf("node %s did not respond, so its conditions are unknown", m.ID)
		c.Remedy = "Check that the node is running and that other nodes can reach it."
	}
	return []health.Condition{c}
}

// findRisks is the only source of risks, for both doctor and the metric sallyport_risks. The result is incomplete if ctx has ended.
// removed is the result of Membership.RemovedUnderAllowance.
func findRisks(
	ctx context.Context, v raftfsm.View, policies resources.Policies,
	members []wire.Member, reports map[string]*activity.Report, removed map[string]time.Time,
) []wire.Risk {
	risks := []wire.Risk{}
	voters := 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
		if r := reports[m.ID]; r != nil && r.Forecast != nil && r.Forecast.Days <= diskHorizon {
			risks = append(risks, wire.Risk{
				Kind: "disk", Subject: "node/" + m.ID,
				Message: fmt.Sprintf("at %.1f MiB a day, the audit log will fill the disk in %.1f days, and the node will then refuse calls",
					r.Forecast.BytesPerDay/(1<<20), r.Forecast.Days),
				Remedy: "Set or shorten --audit-retention, or enlarge the disk.",
			})
		}
	}
	risks = append(risks, stalenessRisks(v, members)...)
	for _, id := range slices.Sorted(maps.Keys(removed)) {
		risks = append(risks, removedNodeRisk(v, id, removed[id]))
	}
	risks = append(risks, lifetimeRisks(v)...)
	risks = append(risks, backupRisks(v, time.Now())...)
	if voters == 2 {
		risks = append(risks, wire.Risk{
			Kind: "voters", Message: "the cluster has two voters, so it stops serving calls if either fails",
			Remedy: "Add a third voter: `sallyport node token create --role voter` prints the command that joins it.",
		})
	}
	for m := range v.Nodes() {
		if err := (pki.EdgeName{Node: m}).Check(v); err != nil && !m.Removed() {
			risks = append(risks, wire.Risk{
				Kind: "name", Subject: "node/" + m.ID, Message: "this edge has a certificate with which it can pose as another: " + err.Error(),
				Remedy: "Remove the edge, and join it again with a name of its own in --advertise, or with a token that has --shared-name.",
			})
		}
	}
	for p := range v.IdentityProviders() {
		for _, warning := range identity.LeaverWarnings(v, p) {
			risks = append(risks, wire.Risk{
				Kind: "leavers", Subject: "identityprovider/" + p.Name, Message: warning,
				Remedy: "Change the identity provider as described. Until then, run `sallyport revoke user` for each user who leaves, " +
					"because the tokens that administrators have issued for them do not lapse.",
			})
		}
	}
	risks = append(risks, lostSignInRisks(v, time.Now())...)
	risks = append(risks, disasterRisks(v, time.Now())...)
	for _, w := range references.CheckNames(ctx, v) {
		subject := strings.ToLower(string(w.Kind)) + "/" + w.Name
		remedy := cmp.Or(w.Remedy, "Correct or remove the name, and apply "+subject+" again.")
		risks = append(risks, wire.Risk{Kind: "guard", Subject: subject, Message: w.Text(), Remedy: remedy})
	}
	risks = append(risks, groupRisks(v)...)
	risks = append(risks, ownTokenRisks(v)...)
	risks = append(risks, resources.PinRisks(v, time.Now())...)
	risks = append(risks, waitingToolRisks(v, policies, time.Now())...)
	risks = append(risks, expiryRisks(v, time.Now())...)
	slices.SortStableFunc(risks, func(a, b wire.Risk) int { return cmp.Compare(a.Kind, b.Kind) })
	return risks
}
