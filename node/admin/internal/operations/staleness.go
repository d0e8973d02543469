package operations

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// stalenessRisks returns a risk if the members differ in their --max-staleness.
func stalenessRisks(v raftfsm.View, members []wire.Member) []wire.Risk {
	byBound := map[time.Duration][]string{}
	for _, m := range members {
		if bound, ok := v.StalenessBound(m.ID); ok {
			byBound[bound] = append(byBound[bound], m.ID)
		}
	}
	if len(byBound) < 2 {
		return nil
	}
	var parts []string
	for _, bound := range slices.Sorted(maps.Keys(byBound)) {
		parts = append(parts, fmt.Sprintf("%s at %s", bound, wire.ShortList(byBound[bound])))
	}
	return []wire.Risk{{
		Kind:    "staleness",
		Message: "the nodes differ in --max-staleness, so some serve revoked callers for longer when cut off: " + strings.Join(parts, "; "),
		Remedy:  "Start every node with the same --preset and --max-staleness.",
	}}
}

// removedNodeRisk describes a removed node that may serve calls under an allowance until stops.
func removedNodeRisk(v raftfsm.View, id string, stops time.Time) wire.Risk {
	precondition := "Switch the node off for good"
	if !v.Has(raftfsm.FeatureRemovedNodeAllowance) {
		precondition += ", start or remove the other nodes that are down"
	}
	return wire.Risk{
		Kind: "staleness", Subject: "node/" + id,
		Message: fmt.Sprintf("the removed node %s has not confirmed that it stopped: onStale lets it serve even revoked callers until %s, "+
			"so `revoke --wait` fails until then", id, stops.UTC().Format(time.RFC3339)),
		Remedy: precondition + ", and then run `sallyport node remove " + id + " --switched-off`.",
	}
}
