package wire

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
)

// UsageSource answers queries for usage, as the client and a node itself do.
type UsageSource interface {
	Usage(context.Context, UsageQuery) (Usage, error)
}

// UsageTable is the answer for one value of UsageQuery.By.
type UsageTable struct {
	By string
	Usage
}

// UsageReport holds the tables for one set of filters.
type UsageReport struct {
	// Tables begins with the answer to the query itself.
	Tables []UsageTable
	// Refused has a sentence for each breakdown that could not be read.
	Refused []string
}

// ReadUsageReport answers a query. If that asks for neither a breakdown nor what is unused, it adds each breakdown that the caller may see,
// and that the node's release has.
func ReadUsageReport(ctx context.Context, source UsageSource, q UsageQuery) (UsageReport, error) {
	whole, err := source.Usage(ctx, q)
	if err != nil {
		return UsageReport{}, err
	}
	report := UsageReport{Tables: []UsageTable{{q.By, whole}}}
	if q.By != "" || q.Unused || len(whole.UnknownNames) > 0 {
		return report, nil
	}
	for _, by := range q.Breakdowns() {
		q.By = by
		u, err := source.Usage(ctx, q)
		refused, isRefused := errors.AsType[huma.StatusError](err)
		switch {
		case isRefused && refused.GetStatus() == http.StatusUnprocessableEntity: // the node has accepted the same query without By
			report.Refused = append(report.Refused, "no table by "+by+": the node's release does not count that, so ask an upgraded voter")
		case isRefused && refused.GetStatus() == http.StatusForbidden:
			report.Refused = append(report.Refused, "no table by "+by+": "+err.Error())
		case err != nil:
			return UsageReport{}, err
		default:
			report.Tables = append(report.Tables, UsageTable{by, u})
		}
	}
	return report, nil
}

// Missing returns the nodes whose figures some table lacks, each with the reason.
func (r UsageReport) Missing() map[string]string {
	missing := map[string]string{}
	for _, t := range r.Tables {
		maps.Copy(missing, t.Missing)
	}
	return missing
}

// LacksNodes reports whether some table lacks more of a node's figures than the last calls of a removed node.
func (r UsageReport) LacksNodes() bool {
	for _, t := range r.Tables {
		for node := range t.Missing {
			if !slices.Contains(t.LostEnds, node) {
				return true
			}
		}
	}
	return false
}

// Gaps names once each reason why calls may be missing from the figures.
func (r UsageReport) Gaps() (gaps []string) {
	nodes, missing := map[string][]string{}, r.Missing()
	for _, node := range slices.Sorted(maps.Keys(missing)) {
		nodes[missing[node]] = append(nodes[missing[node]], node)
	}
	for _, why := range slices.Sorted(maps.Keys(nodes)) {
		gaps = append(gaps, "records of "+strings.Join(nodes[why], ", ")+" are missing: "+why)
	}
	var countedSince time.Time
	for _, t := range r.Tables {
		if t.CountedSince.After(countedSince) {
			countedSince = t.CountedSince
		}
	}
	if !countedSince.IsZero() {
		gaps = append(gaps, "the search for users' calls of tools ran out of time, and reaches back only to "+
			countedSince.UTC().Format(time.DateTime)+" UTC: add a filter")
	}
	if slices.ContainsFunc(r.Tables, func(t UsageTable) bool { return t.Incomplete }) {
		gaps = append(gaps, "there were too many names to count each apart, so some calls are missing")
	}
	return gaps
}

// Notes says what else the tables leave out, apart from the rows beyond the query's limit.
func (r UsageReport) Notes() []string {
	var groupsUnknown uint64
	for _, t := range r.Tables {
		groupsUnknown = max(groupsUnknown, t.GroupsUnknown)
	}
	notes := slices.Clone(r.Refused)
	if groupsUnknown > 0 {
		notes = append(notes, fmt.Sprintf("calls that count for no group, because their users' groups are unknown: %d", groupsUnknown))
	}
	return notes
}
