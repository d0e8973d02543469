package permissions

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Name is an upstream, agent, role or identity provider, to which rules can refer.
type Name struct {
	Kind manifest.Kind
	Name string
}

// nameOfCaller returns the resource on which a caller in a rule depends. Groups and users depend on their identity provider.
func nameOfCaller(kind, id string) Name {
	switch kind {
	case "agent":
		return Name{manifest.KindAgent, id}
	case "role":
		return Name{manifest.KindRole, id}
	}
	provider, _, _ := strings.Cut(id, "#")
	return Name{manifest.KindIdentityProvider, provider}
}

// isVacant reports whether a name stands for nothing. The built-in agent needs no resource, and neither does a role that an agent lists.
func (in Inspector) isVacant(n Name) bool {
	if n.Kind == manifest.KindRole {
		return !in.isKnownRole(n.Name)
	}
	stored, _ := n.Kind.Info().Find(in.View, n.Name)
	return stored == nil && n != Name{manifest.KindAgent, raftfsm.AgentInteractive}
}

// HasDeletedHolder reports whether a permit at the withdrawal's upstream names its holder, whose agent or identity provider is gone.
func (in Inspector) HasDeletedHolder(w wire.Withdrawal) bool {
	isHeld := func(c policy.WrittenClause) bool {
		return c.Effect == policytext.EffectPermit && c.Holder == w.Holder.String()
	}
	return w.Role == "" && in.isVacant(nameOfCaller(w.Principal())) && slices.ContainsFunc(in.Policies.StatementsOn(w.Upstream), isHeld)
}

// Cleanup is a policy without the permits of deleted names. It may have no rules left.
type Cleanup struct {
	Policy  *manifest.Policy
	Removed map[Name]bool
}

// CleanUpAfter takes deleted names out of the permits that were written by hand. It needs only the View, from after the deletions.
//
// No possible call is decided differently, and a later resource of the same name can only have less access: denials stay, and so do rules
// with an approval, which also restrict what other rules permit. Patterns and Cedar text are left alone.
func (in Inspector) CleanUpAfter(deleted []Name) (cleanups []Cleanup) {
	isGone := map[Name]bool{}
	for _, n := range deleted {
		isGone[n] = in.isVacant(n)
	}
	for stored := range in.View.Policies() {
		if !stored.ByHand {
			continue
		}
		c := Cleanup{Policy: documentOf(stored), Removed: map[Name]bool{}}
		var left []manifest.Rule
		for _, r := range c.Policy.Spec.Allow {
			if r.Approval == nil {
				c.removeNames(&r, isGone)
			}
			left = appendRemainder(left, r)
		}
		if len(c.Removed) > 0 && !in.mayComeFromFiles(stored.Name) {
			c.Policy.Spec.Allow = left
			cleanups = append(cleanups, c)
		}
	}
	return cleanups
}

func (c Cleanup) removeNames(r *manifest.Rule, isGone map[Name]bool) {
	removeFrom := func(list *[]string, nameOf func(id string) Name) {
		removed, kept := partition(*list, func(id string) bool { return isGone[nameOf(id)] })
		*list = kept
		for _, id := range removed {
			c.Removed[nameOf(id)] = true
		}
	}
	for kind, callers := range callersOf(r) {
		removeFrom(callers, func(id string) Name { return nameOfCaller(kind, id) })
	}
	for _, items := range []*[]string{&r.Tools, &r.Prompts, &r.Resources} {
		removeFrom(items, func(id string) Name {
			upstream, _, _ := strings.Cut(id, "/")
			return Name{manifest.KindUpstream, upstream}
		})
	}
}
