package events

import (
	"maps"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// roundsToConfirm returns for how many rounds in a row a change must last, so that a condition that flaps does not flood the channel.
func roundsToConfirm(change eventType) int {
	switch change {
	case conditionFailing:
		return 2
	case conditionUnknown:
		// The next call usually shows whether the failure is over. If no call comes, the failure must not stay open, or it would keep
		// a later one from being announced.
		return int(time.Hour / Interval)
	}
	return 4
}

// Survey holds the conditions of every member, by node id.
type Survey map[string]Report

// Report holds one member's conditions.
type Report struct {
	Region string
	// States has the state of each condition, by name.
	States map[string]health.State
	// IsSilent means that the member has not answered. Its only condition then says so.
	IsSilent bool
}

// failing returns the nodes on which each condition fails. It omits the webhook's own condition, which is over when a post arrives.
func (s Survey) failing() map[string][]string {
	nodes := map[string][]string{}
	for _, id := range slices.Sorted(maps.Keys(s)) {
		for name, state := range s[id].States {
			if state == health.Failing && name != string(health.EventWebhook) {
				nodes[name] = append(nodes[name], id)
			}
		}
	}
	return nodes
}

// regionsOf returns the regions of some nodes, or none if those are all the regions of the cluster.
func (s Survey) regionsOf(nodes []string) []string {
	affected := map[string]bool{}
	for _, id := range nodes {
		affected[s[id].Region] = true
	}
	for _, report := range s {
		if !affected[report.Region] {
			return slices.Sorted(maps.Keys(affected))
		}
	}
	return nil
}

// addFailingNodes adds the nodes to which an announced failure has spread, because its recovery needs their word too.
func (s Survey) addFailingNodes(told map[string][]string) {
	for name, nodes := range s.failing() {
		if known, ok := told[name]; ok {
			all := slices.Concat(known, nodes)
			slices.Sort(all)
			told[name] = slices.Compact(all)
		}
	}
}

// changesSince returns the failures that have not been announced, and then the announced ones that are over.
func (s Survey) changesSince(told map[string][]string) (changes []event) {
	failing := s.failing()
	for _, name := range slices.Sorted(maps.Keys(failing)) {
		if _, isTold := told[name]; !isTold {
			nodes := failing[name]
			changes = append(changes, event{Type: conditionFailing, Condition: name, Regions: sampleOf(s.regionsOf(nodes)), nodes: nodes})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(told)) {
		mayStillFail := slices.ContainsFunc(told[name], func(id string) bool { return s[id].IsSilent })
		if len(failing[name]) == 0 && !mayStillFail {
			changes = append(changes, event{Type: s.outcome(name, told[name]), Condition: name})
		}
	}
	return changes
}

// outcome says how a failure has ended. The nodes that saw it are asked first, because another node's "ok" may be older than the failure.
// The others are asked if those no longer have the condition, as when a job has moved to a new leader.
func (s Survey) outcome(name string, failedOn []string) eventType {
	for _, nodes := range [][]string{failedOn, slices.Collect(maps.Keys(s))} {
		has := map[health.State]bool{}
		for _, id := range nodes {
			has[s[id].States[name]] = true
		}
		switch {
		case has[health.Warning]:
			return conditionWarning
		case has[health.OK]:
			return conditionRecovered
		case has[health.Unknown]:
			return conditionUnknown
		}
	}
	return conditionCleared
}

// streaks counts, by condition, the rounds in a row in which it has differed from what the webhook was told.
type streaks map[string]streak

type streak struct{ rounds, needed int }

// confirm counts one round, and returns the changes that have lasted long enough.
func (s *streaks) confirm(changes []event) (confirmed []event) {
	next := streaks{}
	for _, e := range changes {
		current := streak{rounds: 1, needed: roundsToConfirm(e.Type)}
		if last := (*s)[e.Condition]; last.needed == current.needed { // rounds without evidence do not count towards a recovery
			current.rounds += last.rounds
		}
		next[e.Condition] = current
		if current.rounds >= current.needed {
			confirmed = append(confirmed, e)
		}
	}
	*s = next
	return confirmed
}
