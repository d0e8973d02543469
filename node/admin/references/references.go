// Package references finds the parts of a configuration that have no effect: names that match nothing, and bounds without a value. These
// are warnings and not errors, because the missing resource or tool may be added later.
//
// The check is a function of a state, so it judges the stored configuration, the result of a planned change and a directory of files alike.
package references

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Warning describes one field of a resource that is probably a mistake.
type Warning struct {
	Kind    manifest.Kind
	Name    string
	Pointer string // the field, as a JSON pointer
	Message string
	// IsNote means that the warning does not fail a strict change, because it is uncertain, only informs, or leaves nothing unguarded.
	IsNote bool
	// Remedy is the advice for doctor, if correcting a name is not what helps.
	Remedy string

	about string // the name in the field, if the warning is about one
}

// Public returns the warning as clients get it.
func (w Warning) Public() wire.Warning {
	return wire.Warning{Kind: w.Kind, Name: w.Name, Pointer: w.Pointer, Message: w.Message}
}

// Text returns the field and the message.
func (w Warning) Text() string { return w.Public().Text() }

// String returns the resource, the field and the message.
func (w Warning) String() string { return w.Public().String() }

// NamesOtherTeam reports whether the warning is about a team's reference to an agent, role or upstream of another team.
func (w Warning) NamesOtherTeam(v raftfsm.View) bool {
	own := manifest.Owner(v, w.Kind, w.Name)
	name, _, _ := strings.Cut(w.about, "/")
	isForeign := func(k manifest.Kind) bool {
		owner := manifest.Owner(v, k, name)
		return owner != nil && owner.Name != own.Name
	}
	return own != nil && slices.ContainsFunc([]manifest.Kind{manifest.KindAgent, manifest.KindRole, manifest.KindUpstream}, isForeign)
}

// Check returns the warnings about all resources in v.
func Check(ctx context.Context, v raftfsm.View) []Warning { return CheckSelected(ctx, v, Selection{}) }

// Selection selects resources. An empty field selects all.
type Selection struct {
	Kind manifest.Kind
	Name string
}

// Has reports whether a resource is selected.
func (s Selection) Has(k manifest.Kind, name string) bool {
	return (s.Kind == "" || s.Kind == k) && (s.Name == "" || s.Name == name)
}

// CheckSelected returns the warnings of Check that are about some resources, and examines no others.
func CheckSelected(ctx context.Context, v raftfsm.View, s Selection) []Warning {
	warnings := checkNames(ctx, v, s)
	for _, g := range OwnTokenGaps(v) {
		if s.Has(g.Kind, g.Name) {
			warnings = append(warnings, g.warning(true)) // only the change that opens a gap fails
		}
	}
	return warnings
}

// CheckNames is Check without the OwnTokenGaps.
func CheckNames(ctx context.Context, v raftfsm.View) []Warning {
	return checkNames(ctx, v, Selection{})
}

func checkNames(ctx context.Context, v raftfsm.View, s Selection) (warnings []Warning) {
	x := newIndex(v)
	for r := range s.resources(v) {
		warnings = append(warnings, x.check(ctx, r).warnings...)
	}
	return warnings
}

// Of returns the warnings about one resource, which need not be in v.
func Of(ctx context.Context, v raftfsm.View, r manifest.Resource) []Warning {
	c := newIndex(v).check(ctx, r)
	return append(c.warnings, c.notes...)
}

// OfChange returns the warnings that concern the author of a change: all those about the written resources, and those that the change
// causes in other resources, as a rename or a deletion does. It also says if the tools of a written guard could not be checked.
func OfChange(ctx context.Context, before, after raftfsm.View, written func(manifest.Kind, string) bool) (warnings []Warning) {
	old, next := newIndex(before), newIndex(after)
	mayAffectOthers := !next.keepsNamesOf(before)
	hasSecondNames := len(next.servers()) < len(next.upstreams()) // a new guard may leave one of them out
	for r := range (Selection{}).resources(after) {
		isWritten := written(r.Head().Kind, r.Head().Metadata.Name)
		if !isWritten && !mayAffectOthers && (!hasSecondNames || r.Head().Kind != manifest.KindUpstream) {
			continue // checking would parse every stored policy
		}
		c := next.check(ctx, r)
		switch {
		case isWritten:
			c.warnings = slices.Concat(c.warnings, c.notes, allowanceNotes(after, c.head), regionNotes(after, r))
			if c.unlisted != "" && isGuard(r) {
				c.warnings = append(c.warnings, Warning{
					Kind: c.head.Kind, Name: c.head.Metadata.Name, IsNote: true,
					Message: "the names of tools are not checked, because " + c.unlisted + " has not listed its tools yet: run sallyport tool list " +
						c.unlisted,
				})
			}
		case len(c.warnings) > 0 && ctx.Err() == nil:
			known := old.check(ctx, r).warnings
			c.warnings = slices.DeleteFunc(c.warnings, func(w Warning) bool { return slices.Contains(known, w) })
		}
		warnings = append(warnings, c.warnings...)
	}
	return append(warnings, ownTokenWarnings(before, after)...)
}

// keepsNamesOf reports whether every name that matches something in before still does, and no role has become unfit for its rules.
// Tools change only together with their upstream.
func (x *index) keepsNamesOf(before raftfsm.View) bool {
	c, old := checker{index: x}, checker{index: newIndex(before)}
	for a := range before.Agents() {
		if now, _ := x.view.Agent(a.Name); now == a {
			continue // an unchanged agent still has its roles
		}
		if c.agent(a.Name) != "" || slices.ContainsFunc(a.Roles, func(role string) bool { return c.role(role) != "" }) {
			return false
		}
	}
	for r := range before.Roles() {
		if problem := c.approver(r.Name); c.role(r.Name) != "" || (problem != "" && problem != old.approver(r.Name)) {
			return false
		}
	}
	for r := range x.view.Roles() {
		if then, _ := before.Role(r.Name); then != r && x.mayMislead(r) {
			return false
		}
	}
	for p := range before.IdentityProviders() {
		now, ok := x.view.IdentityProvider(p.Name)
		if !ok || now.Provisions() != p.Provisions() || now.GroupsClaim != p.GroupsClaim {
			return false
		}
	}
	for now := range x.view.IdentityProviders() { // these settings decide which claims rules can read, and which patterns match
		p, ok := before.IdentityProvider(now.Name)
		if !ok {
			p = &raftfsm.IdentityProvider{}
		}
		if !slices.Equal(now.Attributes, p.Attributes) || now.AgentClaim != p.AgentClaim || now.Issuer != p.Issuer {
			return false
		}
	}
	return slices.Equal(slices.Collect(before.Upstreams()), x.upstreams()) // records are immutable, so a change replaces the pointer
}

// isGuard reports whether a wrong tool name in r may go unnoticed. In a permit or a tool set it does not, because the tool is then missing.
func isGuard(r manifest.Resource) bool {
	if p, ok := r.(*manifest.Policy); ok {
		return strings.Contains(p.Spec.Cedar, "forbid") && (len(p.Spec.Allow) == 0 || strings.Contains(p.Spec.Cedar, "@approval"))
	}
	kind := r.Head().Kind
	return kind.Info().IsGuard || kind == manifest.KindUpstream // an upstream names tools in its limits
}

// resources yields the documents of the selected resources in v.
func (s Selection) resources(v raftfsm.View) iter.Seq[manifest.Resource] {
	return func(yield func(manifest.Resource) bool) {
		for _, k := range manifest.Kinds() {
			if !s.Has(k, s.Name) {
				continue
			}
			if s.Name != "" {
				if r, _ := k.Info().Find(v, s.Name); r != nil && !yield(r) {
					return
				}
				continue
			}
			for r := range k.Info().All(v) {
				if !yield(r) {
					return
				}
			}
		}
	}
}
