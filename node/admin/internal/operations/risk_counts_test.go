package operations

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type keptCounts struct {
	byKind     map[string]int
	unexamined int
}

func (k *keptCounts) Set(byKind map[string]int, unexamined int) { *k = keptCounts{byKind, unexamined} }

func (k *keptCounts) Clear() { *k = keptCounts{} }

type listedMembers struct {
	Membership
	members []wire.Member
}

func (l listedMembers) Members(context.Context) []wire.Member { return l.members }

func (listedMembers) RemovedUnderAllowance() map[string]time.Time { return nil }

func TestRisksThatCouldNotBeCheckedAreNotReportedAsZeroRisks(t *testing.T) {
	s := newState(t, raftfsm.Level)
	s.Must(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: `forbid (principal, action, resource in Upstream::"typo");`}})
	a := &API{
		Server:  route.New(route.Config{Store: s}, nil),
		Cluster: listedMembers{members: []wire.Member{{ID: "a"}, {ID: "silent"}, {ID: "old"}, {ID: "unreadable"}}},
		Activity: func(context.Context, activity.Query) map[string]*activity.Report {
			return map[string]*activity.Report{
				"a": {Conditions: []health.Condition{{Kind: health.Disk, State: health.OK}}}, "old": {},
				"unreadable": {Conditions: []health.Condition{{Kind: health.Disk, Subject: "forecast", State: health.Unknown}}},
			}
		},
	}
	var counts keptCounts
	_, err := a.countRisksOnce(t.Context(), &counts)
	if voters, ok := counts.byKind["voters"]; err != nil || counts.byKind["guard"] != 1 || !ok || voters != 0 || counts.unexamined != 3 {
		t.Errorf("got %+v (err %v), want one guard, a zero for voters and three unexamined nodes", counts, err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := a.countRisksOnce(ended, &counts); err == nil || counts.byKind != nil {
		t.Errorf("an interrupted count left %+v (err %v), want no counts and an error", counts, err)
	}
}

func TestRiskCountsIncludeUnknownKindsOfRisk(t *testing.T) {
	if got := countByKind([]wire.Risk{{Kind: "future"}, {Kind: "future"}})["future"]; got != 2 {
		t.Errorf("got the count %d, want 2", got)
	}
}

func TestOnlyConfigurationChangesTriggerARiskRecount(t *testing.T) {
	s := newState(t, raftfsm.Level)
	s.putUpstream("https://u.example")
	before := markConfiguration(s.Read())
	s.Must(&raftfsm.PutTools{Upstream: "u", Tools: []raftfsm.Tool{{Name: "t", Digest: []byte{1}}}})
	if before.hasChanged(s.Read()) {
		t.Error("a listed tool counts as a change of the configuration")
	}
	edit := raftfsm.Edit{Kind: "Agent", Name: "A", Outcome: "deleted"}
	s.Must(&raftfsm.CommitChange{Revision: raftfsm.Revision{ID: "rev-1"}, Part: raftfsm.Part{Edits: []raftfsm.Edit{edit}}})
	if !before.hasChanged(s.Read()) {
		t.Error("the deletion of an agent does not count as a change of the configuration")
	}
}

func TestLeaderHoldsNoOldStateBetweenCountsOfRisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newState(t, raftfsm.Level)
		mustBeFreed := s.Mark()
		a := &API{
			Server: route.New(route.Config{Store: s}, nil), Cluster: listedMembers{},
			Activity: func(context.Context, activity.Query) map[string]*activity.Report { return nil },
		}
		go a.CountRisks(t.Context(), new(keptCounts))
		synctest.Wait()
		mustBeFreed()
	})
}
