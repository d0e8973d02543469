package operations

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
)

// A node judges an upstream by its own calls and probes, so the cause of a failure may be that node's network. The functions in this file
// keep one region's failure from being reported as an outage for everybody.

// regionsOf returns the sorted regions of the members for which include is true.
func regionsOf(members []wire.Member, include func(wire.Member) bool) (regions []string) {
	for _, m := range members {
		if include(m) {
			regions = append(regions, m.Region)
		}
	}
	slices.Sort(regions)
	return slices.Compact(regions)
}

func regionsReporting(c wire.ClusterCondition, members []wire.Member) []string {
	return regionsOf(members, func(m wire.Member) bool { return slices.Contains(c.Nodes, m.ID) })
}

// onlyAffectedRegions returns the regions in which an upstream's calls or probes fail. It returns none if those are all the regions, or if
// the condition is of another kind.
func onlyAffectedRegions(c wire.ClusterCondition, members []wire.Member) []string {
	if c.Kind != health.Upstream || !c.NeedsAttention() {
		return nil
	}
	affected := regionsReporting(c, members)
	if !slices.ContainsFunc(members, func(m wire.Member) bool { return !slices.Contains(affected, m.Region) }) {
		return nil
	}
	return affected
}

func messageWithRegions(c wire.ClusterCondition, members []wire.Member) string {
	if affected := onlyAffectedRegions(c, members); len(affected) > 0 {
		return fmt.Sprintf("in %s: %s", describeRegions(affected), c.Message)
	}
	return c.Message
}

// regionsStillServed returns the other regions in which an upstream has answered a call or a probe since a condition began to fail. An
// earlier answer would not do, because a region without calls notices an outage late.
func regionsStillServed(failing wire.ClusterCondition, members []wire.Member, reports map[string]*activity.Report) []string {
	affected := regionsReporting(failing, members)
	return regionsOf(members, func(m wire.Member) bool {
		report := reports[m.ID]
		if report == nil || slices.Contains(affected, m.Region) {
			return false
		}
		seen := report.Evidence[failing.Subject]
		hasAnswered := seen.Answered.After(failing.Since) || seen.Probed.After(failing.Since)
		return hasAnswered && seen.Failed.IsZero() && seen.ProbeProblem == ""
	})
}

func describeRegions(regions []string) string {
	if len(regions) == 1 {
		return "region " + regions[0]
	}
	return "regions " + strings.Join(regions, ", ")
}
