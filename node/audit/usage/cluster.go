package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/copier"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	pathUsage = "/audit/usage"
	// collectTimeout limits how long a page waits for other nodes.
	collectTimeout = 2 * time.Second
	// peopleTimeout replaces it for figures by user or group, for which a node may have to read 100,000 users.
	peopleTimeout = 5 * time.Second
)

// Merged holds the figures of the whole cluster.
type Merged struct {
	Report
	Period Period
	// Missing maps each node whose figures are absent or too low to the reason.
	Missing map[string]string
	// LostEnds lists the nodes in Missing whose reason is an audit.LostEndError.
	LostEnds []string
	// CountedSince is set if a search ran out of time. The figures lack the calls before it.
	CountedSince time.Time
}

func newMerged(p Period) Merged {
	return Merged{Report: Report{Series: make([]Figures, p.Intervals)}, Period: p, Missing: map[string]string{}}
}

func (m *Merged) addMissing(node string, why error) {
	m.Missing[node] = why.Error()
	m.LostEnds = slices.DeleteFunc(m.LostEnds, func(other string) bool { return other == node })
	if audit.IsLostEnd(why) {
		m.LostEnds = append(m.LostEnds, node)
	}
}

// Collect answers a query for the whole cluster.
type Collect func(context.Context, Query) (Merged, error)

// Share serves this node's totals to the voters, and returns the function that collects those of all nodes. Call it before the cluster
// starts.
func Share(c *cluster.Node, own *Totals, absent *Absent, copies *copier.Copier) Collect {
	ask := cluster.AskNode(c, rpc.ForVoters(pathUsage, 64<<10), func(ctx context.Context, _ cluster.Peer, q Query) (Report, error) {
		r, err := own.Report(ctx, q)
		r.limitGroups(rpc.MaxMessage * 3 / 4)
		return r, err
	})
	askUnlessStopped := func(ctx context.Context, node string, q Query) (Report, error) {
		ctx, cancel := context.WithTimeout(ctx, copies.Patience(node, peopleTimeout))
		defer cancel()
		return ask(ctx, node, q)
	}
	return func(ctx context.Context, q Query) (Merged, error) {
		p, err := PeriodNamed(q.Period)
		if err != nil {
			return Merged{}, err
		}
		all, down := collect(ctx, c.Members(), askUnlessStopped, q, p)
		// A node that was removed during the query is in the totals of removed nodes, so it must not count as down too.
		removed := copier.RemovedBetween(c.Read(), p.Start(q.Now), time.Time{})
		down = slices.DeleteFunc(down, func(a copier.Absence) bool { return slices.Contains(nodesOf(removed), a.Node) })
		for _, r := range absent.report(ctx, q, p, nodesOf(removed), nodesOf(down)) {
			all.add(r.Report, r.nodes...)
		}
		for _, a := range slices.Concat(removed, down) {
			if gap := copies.Gap(a, p.Start(q.Now), time.Time{}); gap != nil && all.Missing[a.Node] == "" {
				all.addMissing(a.Node, gap)
			}
		}
		return all.merged(), nil
	}
}

// RemovedSince returns the function that NewAbsent needs.
func RemovedSince(read func() raftfsm.View) func(time.Time) []string {
	return func(since time.Time) []string { return nodesOf(copier.RemovedBetween(read(), since, time.Time{})) }
}

func nodesOf(absences []copier.Absence) (nodes []string) {
	for _, a := range absences {
		nodes = append(nodes, a.Node)
	}
	return nodes
}

// limitGroups drops the smallest groups until the rest takes at most maxBytes in JSON.
func (r *Report) limitGroups(maxBytes int) {
	for i, g := range r.Groups {
		text, _ := json.Marshal(g) // strings and integers always encode
		if maxBytes -= len(text) + len(","); maxBytes < 0 {
			r.Groups, r.Incomplete = r.Groups[:i], true
			return
		}
	}
}

// collect adds up the figures of the members, and returns those that are down or do not answer.
func collect(
	ctx context.Context, members []cluster.Member, ask func(context.Context, string, Query) (Report, error), q Query, p Period,
) (all *sum, down []copier.Absence) {
	timeout := collectTimeout
	if q.isBy("user") || q.UsesGroups() {
		timeout = peopleTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reports := make([]Report, len(members))
	absences := make([]copier.Absence, len(members))
	var asking task.WaitGroup
	for i, m := range members {
		if m.IsDown() {
			absences[i] = copier.AbsenceOfDown(m)
			continue
		}
		asking.Go(func() {
			r, err := ask(ctx, m.Record.ID, q)
			switch {
			case err != nil:
				absences[i] = copier.Absence{Node: m.Record.ID, Why: fmt.Errorf("the node did not answer: %w", err)}
			case q.UsesPeople() && !r.HasPeople:
				reports[i].Problem = "the node does not count calls by user until it is upgraded"
			case q.Filter.hasPattern() && !r.HasPatterns:
				reports[i].Problem = "the node does not count calls by pattern until it is upgraded"
			default:
				reports[i] = r
			}
		})
	}
	asking.Wait()
	all = &sum{Merged: newMerged(p), groups: groupSet{}}
	all.LastCalls = map[string]int64{}
	for i, r := range reports {
		all.add(r, members[i].Record.ID)
	}
	return all, slices.DeleteFunc(absences, func(a copier.Absence) bool { return a.Why == nil })
}

// sum is the unfinished result of a Collect.
type sum struct {
	Merged
	groups groupSet
}

// add adds a report, whose Problem applies to the given nodes.
func (s *sum) add(r Report, nodes ...string) {
	s.GroupsUnknown += r.GroupsUnknown
	for id, last := range r.LastCalls {
		s.LastCalls[id] = max(s.LastCalls[id], last)
	}
	s.Incomplete = s.Incomplete || r.Incomplete
	if r.Problem != "" {
		for _, node := range nodes {
			s.Missing[node] = r.Problem
		}
	}
	for at := range min(len(r.Series), len(s.Series)) {
		s.Series[at].Add(&r.Series[at])
	}
	for _, g := range r.Groups {
		s.groups.add(g.Names, &g.Figures)
	}
}

func (s *sum) merged() Merged {
	s.Groups = s.groups.sorted()
	return s.Merged
}
