package resources

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// markSpared finds the deletions of a prune that the author of the files cannot have meant, because the files never showed what would be
// lost: a guard or timed access that was written by hand, what that needs, and an agent of which people have created their own tokens.
func markSpared(v raftfsm.View, edits []*edit, now time.Time) {
	neededBy := sync.OnceValue(func() map[wire.ResourceName]wire.ResourceName { return findNeeded(v, edits, now) })
	for _, e := range edits {
		if e.pointer != prunePointer {
			continue
		}
		switch other, isNeeded := neededBy()[e.ResourceName]; {
		case isNeeded:
			e.whySpared = other.String() + " names it, and was written by hand"
		case e.Kind == manifest.KindAgent:
			if n := countOwnTokens(v, e.Name, now); n > 0 {
				e.whySpared = "that would destroy " + wire.Count(n, "token") + " that people have created for themselves"
			}
		case isByHand(v, e.ResourceName) && isGuard(v, e.ResourceName):
			e.whySpared = "it is a restriction that was written by hand"
		case e.Kind == manifest.KindPolicy:
			e.spareTimedRules(v, now)
		}
	}
}

// keepSpared reports whether an edit would prune a resource that markSpared has chosen, and turns it into a note.
func keepSpared(v raftfsm.View, e *edit, now time.Time) bool {
	if e.whySpared == "" {
		return false
	}
	e.Outcome = wire.Unchanged
	e.Spared = true
	e.addNotes(fmt.Sprintf("is not pruned, because %s: add it to the files, or run `sallyport delete %s %s`",
		e.whySpared, e.Kind.Noun(), e.Name))
	if stored, ok := v.Policy(e.Name); ok && e.Kind == manifest.KindPolicy && len(e.sparedRules) == 0 {
		if access := describePermits(stored, now); len(access) > 0 {
			e.addNotes("the access that it gives stays too: " + wire.ShortList(access))
		}
	}
	return true
}

func describePermits(p *raftfsm.Policy, now time.Time) (texts []string) {
	for _, permit := range policy.PermitsOf(p, now) {
		texts = append(texts, strings.TrimSpace(permit.Holder+" may use "+permit.Scope+" "+permit.Terms()))
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// isGuard reports whether a resource is a redaction, a check, or a policy of v that forbids or requires an approval.
func isGuard(v raftfsm.View, name wire.ResourceName) bool {
	if name.Kind != manifest.KindPolicy {
		return name.Kind.Info().IsGuard
	}
	stored, ok := v.Policy(name.Name)
	return ok && policy.Restricts(stored)
}

// findNeeded maps resources to a guard or timed access that needs them, was written by hand, and is not among the change's documents and
// deletions. Without its role, a forbid would apply to nobody, and an approval would have no approver.
func findNeeded(v raftfsm.View, edits []*edit, now time.Time) map[wire.ResourceName]wire.ResourceName {
	requested := map[wire.ResourceName]bool{}
	for _, e := range edits {
		requested[e.ResourceName] = e.pointer != prunePointer
	}
	neededBy := map[wire.ResourceName]wire.ResourceName{}
	for p := range v.Policies() {
		name := wire.ResourceName{Kind: manifest.KindPolicy, Name: p.Name}
		if !p.ByHand || requested[name] {
			continue
		}
		for _, needed := range neededByTimedRules(v, p.Name, now) {
			neededBy[needed] = name
		}
		if !policy.Restricts(p) {
			continue
		}
		found, _ := policy.References(p.Name, p.Cedar) // the text was parsed before it was stored
		for _, r := range found {
			if r.Type == "Role" || r.Type == policy.TypeApprover {
				neededBy[wire.ResourceName{Kind: manifest.KindRole, Name: r.ID}] = name
			}
		}
	}
	for c := range v.Checks() {
		name := wire.ResourceName{Kind: manifest.KindCheck, Name: c.Name}
		if c.ByHand && !requested[name] && c.Approver != policytext.ApproverUser {
			neededBy[wire.ResourceName{Kind: manifest.KindRole, Name: c.Approver}] = name
		}
	}
	return neededBy
}

// countOwnTokens counts the tokens of an agent that people have created, and that work or would work again with selfService.
func countOwnTokens(v raftfsm.View, agent string, now time.Time) int {
	return lookup.CountIf(v.GatewayTokensOf(agent), func(t *raftfsm.GatewayToken) bool {
		return t.SelfIssued && v.IsGatewayTokenLive(t, now.UnixMilli())
	})
}
