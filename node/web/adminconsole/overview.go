package adminconsole

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// overviewPage tolerates partial failures, because the overview is needed most on a node that is cut off from its cluster. Its queries run
// together, so that an unreachable node delays the page only once.
func overviewPage(q *request) error {
	const few, fewDenials, fewFailures = 8, 4, 2 // so that the page fits three screens of a phone
	ctx, cancel := context.WithTimeout(q.ctx, 3*time.Second)
	var asking task.WaitGroup
	defer asking.Wait()
	defer cancel()
	var examined wire.Health
	var denials, failures wire.AuditList
	var usageErr, risksErr, denialsErr, failuresErr error
	usage := usageView{Query: wire.UsageQuery{Period: "1h", By: "upstream"}}
	asking.Go(func() { usage.Usage, usageErr = q.api.Usage(ctx, usage.Query) })
	asking.Go(func() { examined, risksErr = q.api.Health(ctx) })
	if since := time.Now().Add(-time.Hour); q.WhyNotAllRecords() == "" {
		asking.Go(func() {
			denials, denialsErr = q.api.SearchAudit(ctx, client.AuditQuery{Only: "calls", Decision: "denied", Since: since, Limit: repeatWindow})
		})
		asking.Go(func() {
			failures, failuresErr = q.api.SearchAudit(ctx, client.AuditQuery{Only: "failures", Since: since, Limit: repeatWindow})
		})
	}
	members, o, err := q.members()
	if err != nil {
		return err
	}
	attention, unknown, names := sortConditions(o.Conditions)
	first, err := q.ownResources(manifest.KindUpstream, few)
	asking.Wait()
	for _, g := range usage.Groups {
		if g.Failed > 0 && len(names) < few && !slices.Contains(names, g.Upstream) {
			names = append(names, g.Upstream)
		}
	}
	var busiest []string
	for _, g := range usage.Groups {
		if g.Allowed > 0 && q.isOwn(manifest.KindUpstream, g.Upstream) {
			busiest = append(busiest, g.Upstream)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !q.isOwn(manifest.KindUpstream, name) })
	for _, name := range slices.Concat(busiest, first) {
		if len(names) < few && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	var steps *firstSteps
	if q.team == nil && !q.isLiveUpdate() && usageErr == nil && isIdle(usage.Usage) {
		steps = q.readFirstSteps(ctx)
	}
	names = names[:min(len(names), few)]
	return q.render("overview", "Overview", data{
		"Overview": o, "Members": members, "Attention": attention, "Unknown": unknown, "Upstreams": names, "UpstreamsProblem": err,
		"Usage": usage, "UsageProblem": usageErr, "Risks": examined.Risks, "RisksProblem": risksErr,
		"Denials": groupRepeats(denials, fewDenials), "Failures": groupRepeats(failures, fewFailures),
		"AuditProblem": cmp.Or(denialsErr, failuresErr), "Steps": steps,
	})
}

// upstreamHealth is an upstream's state, with those of its conditions that need attention.
type upstreamHealth struct {
	wire.UpstreamState
	Conditions []wire.ClusterCondition
}

// Stopped reports whether the upstream is under an emergency stop.
func (h upstreamHealth) Stopped() bool { return h.State == wire.UpstreamStopped }

// HealthOf returns the health of an upstream. The page's data must contain an Overview.
func (q *request) HealthOf(upstream string) upstreamHealth {
	o, _ := q.Data["Overview"].(wire.Overview)
	h := upstreamHealth{UpstreamState: o.StateOf(upstream)}
	for _, c := range o.Conditions {
		if c.NeedsAttention() && c.Upstream() == upstream {
			h.Conditions = append(h.Conditions, c)
		}
	}
	return h
}

// sortConditions returns the conditions that need attention, the unknown ones, and the upstreams that the former are about.
func sortConditions(all []wire.ClusterCondition) (attention, unknown []wire.ClusterCondition, upstreams []string) {
	for _, c := range all {
		if c.State == health.Unknown {
			unknown = append(unknown, c)
		}
		if !c.NeedsAttention() {
			continue
		}
		attention = append(attention, c)
		if name := c.Upstream(); name != "" && !slices.Contains(upstreams, name) {
			upstreams = append(upstreams, name)
		}
	}
	return attention, unknown, upstreams
}
