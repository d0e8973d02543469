package permissions

import (
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// narrowToReadOnly replaces the tools of a plan by the names of those among them that are now marked read-only. The upstream chooses both
// marks and names. So the policy must not follow the mark later, and must not take a name that a rule would read as a pattern.
func (in Inspector) narrowToReadOnly(p *Plan) error {
	upstream := p.target.upstream
	var chosen, unaccepted, patterns []string
	var review policy.Review
	if u, exists := in.View.Upstream(upstream); exists {
		review = in.Policies.Review(in.View, u, in.Now)
	}
	hasListed := false
	for t := range in.View.Tools(upstream) {
		hasListed = true
		switch {
		case !t.ReadOnly || !p.target.covers(raftfsm.ToolID(upstream, t.Name), true):
		case toolname.IsPattern(t.Name):
			patterns = append(patterns, t.Name)
		case t.Changed() || len(review.HoldsOf(t)) > 0:
			unaccepted = append(unaccepted, t.Name)
		default:
			chosen = append(chosen, t.Name)
		}
	}
	switch {
	case !hasListed:
		return refusef("no access was given, because the tools of %s are not known yet: test the server (`sallyport tool list %[1]s`)", upstream)
	case len(chosen) == 0 && len(unaccepted) > 0:
		return refusef("no access was given, because the read-only tools of %s have definitions that are not accepted: review them "+
			"(`sallyport tool list %[1]s`)", upstream)
	case len(chosen) == 0:
		return refusef("no access was given, because %s marks none of these tools as read-only: choose the tools by name instead", upstream)
	}
	if len(unaccepted) > 0 {
		addCaveat(&p.preview, "Tools whose definitions are not accepted are left out: "+wire.SomeOf(unaccepted, len(unaccepted))+".")
	}
	if len(patterns) > 0 {
		addCaveat(&p.preview, "Tools whose names would also match other tools are left out: "+wire.SomeOf(patterns, len(patterns))+".")
	}
	addRemark(&p.preview,
		"Only the server says that these tools are read-only, so check their names. Tools that it marks later are not added.")
	p.target.tools = sortedSet(chosen)
	return nil
}

// permitsToWrite names the policies that let a caller use listed tools which are not marked read-only. A grant only adds access, but
// the author of a read-only one expects that its holder cannot write.
func (c *comparison) permitsToWrite(after []policy.Outlook) (permits []string) {
	for i, it := range c.items {
		if it.action != callTool || after[i].Verdict == policytext.Denied {
			continue
		}
		if t, isListed := c.after.View.Tool(c.upstream.Name, it.name); isListed && !t.ReadOnly {
			permits = append(permits, policiesWith(after[i], policytext.EffectPermit)...)
		}
	}
	return permits
}
