package operations

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// riskInterval is the time between two counts while the configuration stays the same.
	riskInterval = 5 * time.Minute
	riskTimeout  = 2 * time.Minute
	// A count reads every user, so it is followed by a pause of riskPauseFactor times its duration, and at least minRiskPause.
	minRiskPause, riskPauseFactor = 5 * time.Second, 20
)

// RiskMetrics exports the counts of CountRisks.
type RiskMetrics interface {
	// Set replaces the counts. unexaminedNodes is the number of members whose conditions or risks are unknown.
	Set(byKind map[string]int, unexaminedNodes int)
	// Clear withdraws the counts, which is different from counts of zero.
	Clear()
}

// CountRisks runs on the leader, and counts what `sallyport doctor` would report: at once, after each change of the configuration, and
// every riskInterval. There are no counts after a failure, or once it has returned.
func (a *API) CountRisks(ctx context.Context, metrics RiskMetrics) {
	defer metrics.Clear()
	for ctx.Err() == nil {
		before := markConfiguration(a.Store.Read())
		took, err := a.countRisksOnce(ctx, metrics)
		health.ReportJob(ctx, err)
		due := time.Now().Add(riskInterval)
		if retry.Sleep(ctx, min(max(minRiskPause, riskPauseFactor*took), riskInterval)) != nil {
			return
		}
		for range retry.Poll(ctx, time.Second) {
			if err != nil || time.Now().After(due) || before.hasChanged(a.Store.Read()) {
				break
			}
		}
	}
}

// countRisksOnce returns how long it has worked, without the wait for other nodes.
func (a *API) countRisksOnce(ctx context.Context, metrics RiskMetrics) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, riskTimeout)
	defer cancel()
	members := a.Cluster.Members(ctx)
	reports := a.Activity(ctx, activity.Query{Forecast: true})
	began := time.Now()
	risks := findRisks(ctx, a.Store.Read(), a.Policies, members, reports, a.Cluster.RemovedUnderAllowance())
	if err := ctx.Err(); err != nil { // findRisks has stopped early
		metrics.Clear()
		return time.Since(began), fmt.Errorf("examine the cluster for risks: %w", err)
	}
	metrics.Set(countByKind(risks), countUnexamined(members, reports))
	return time.Since(began), nil
}

// countByKind counts every risk, whatever its kind. The kinds that the API declares are present even if they have none.
func countByKind(risks []wire.Risk) map[string]int {
	counts := map[string]int{}
	field, _ := reflect.TypeFor[wire.Risk]().FieldByName("Kind")
	for kind := range strings.SplitSeq(field.Tag.Get("enum"), ",") {
		counts[kind] = 0
	}
	for _, r := range risks {
		counts[r.Kind]++
	}
	return counts
}

// countUnexamined counts the members about which doctor reports something that they do not export themselves.
func countUnexamined(members []wire.Member, reports map[string]*activity.Report) (n int) {
	for _, m := range members {
		if r := reports[m.ID]; r == nil || len(r.Conditions) == 0 || r.HasFailedForecast() {
			n++
		}
	}
	return n
}

// configurationMark identifies the configuration in a view. Unlike the view, it does not keep replaced records in memory.
type configurationMark struct {
	revision string
	watches  []raftfsm.Watch
}

func markConfiguration(v raftfsm.View) configurationMark {
	return configurationMark{newestRevision(v), []raftfsm.Watch{v.WatchPins(), v.WatchNodes(), v.WatchLevel()}}
}

// hasChanged reports whether a resource, a pin, the membership or the command level has changed since the mark.
func (m configurationMark) hasChanged(now raftfsm.View) bool {
	return m.revision != newestRevision(now) || slices.ContainsFunc(m.watches, raftfsm.Watch.Fired)
}

func newestRevision(v raftfsm.View) string {
	for r := range v.Revisions() {
		return r.ID
	}
	return ""
}
