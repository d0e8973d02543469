package policy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Preview compares the decisions in two states.
type Preview struct{ now, then *compiled }

// Preview returns a comparison of the policies and roles before and after a change.
func (e *Engine) Preview(before, after raftfsm.View) *Preview {
	now := compile(before, e.parsed())
	return &Preview{now, compile(after, now.parsed)}
}

// Compare describes the decision on a call before and after the change. The two requests differ in the agent's roles and labels. The two
// descriptions are equal only if the decision is certain to stay, whatever the inputs that are unknown.
func (p *Preview) Compare(before, after Request, argumentsKnown bool) (now, then string) {
	now, then = p.now.describe(before, argumentsKnown), p.then.describe(after, argumentsKnown)
	if now == then && strings.HasPrefix(now, policytext.Depends) && !slices.Equal(p.now.basis(before), p.then.basis(after)) {
		then += " under changed rules"
	}
	return now, then
}

// describe describes the decision on a request: allowed, denied, the approvals that it needs, or the unknown input that it depends on.
func (c *compiled) describe(r Request, argumentsKnown bool) string {
	read := reads{}
	for _, p := range c.deciding(r) {
		read.add(p.reads)
	}
	switch {
	case read[attrNetwork] && !r.Network.IsValid():
		return policytext.Depends + "the caller's address"
	case read[attrHeaders] && r.Headers == nil:
		return policytext.Depends + "the caller's headers"
	case read[attrTime]:
		return policytext.Depends + "the time"
	case !c.mayList(r):
		return policytext.Denied
	case read[attrArguments] && !argumentsKnown:
		if (Version{c}).Survey(r).ForNow().Alone().Outlook(r.Action, r.Upstream, r.Item).Verdict == policytext.Allowed {
			return policytext.Allowed // a wider permit needs no arguments
		}
		return policytext.Depends + "the arguments"
	}
	d := c.check(&r)
	if d.AwaitsMarks() {
		return policytext.Depends + "earlier calls"
	}
	return d.Summary()
}

// deciding returns the enforced statements that can apply to any reading of a request.
func (c *compiled) deciding(r Request) (found sources) {
	for _, reading := range c.readings(r) {
		for _, who := range principals(r) {
			concerned, _ := c.query(reading).candidates(who.uid)
			found = append(found, concerned.enforced(false)...)
		}
	}
	return found
}

// Summary returns "allowed", "denied", or a text such as "needs approval by role leads".
func (d Decision) Summary() string { return policytext.Summarize(d.Allowed, d.Approvers) }

// basis lists everything in the configuration that can affect the decision on r, in a comparable form.
func (c *compiled) basis(r Request) []string {
	q := c.query(r)
	list := []string{fmt.Sprint(r.Labels), fmt.Sprint(q.parents(q.resource))}
	for _, reading := range c.readings(r) {
		for _, who := range principals(r) {
			list = append(list, fmt.Sprint(who.uid, c.query(reading).parents(who.uid)))
		}
	}
	deciding := c.deciding(r)
	for _, reading := range c.readings(r) {
		deciding = append(deciding, c.query(reading).guards(principals(r)).enforced(false)...)
	}
	for _, p := range deciding {
		list = append(list, string(p.policy.MarshalCedar()))
	}
	return sortedSet(list)
}
