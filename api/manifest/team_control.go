package manifest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Controls reports whether a team owns a name, and the resource that has it, if any, is not read-only to the team.
func Controls(v raftfsm.View, t *raftfsm.Team, k Kind, name string) bool {
	return t != nil && Owns(t, k, name) && len(k.Info().StoredFits(v, t, name)) == 0
}

// withAnyCaller returns the team as it is judged against stored resources. After its callers are narrowed, the team must still be able to
// correct or delete what names the former ones.
func withAnyCaller(t *raftfsm.Team) *raftfsm.Team {
	wide := *t
	wide.Callers = []raftfsm.NamePattern{"*"}
	return &wide
}

// MayChange reports whether a stored resource is not read-only to the team.
func (t *Team) MayChange(stored Resource) bool {
	return len(DocumentFits(withAnyCaller(new(t.Record())), stored)) == 0
}

// MayNameGroup reports whether a team's policies and roles may name a group, which is given as IDP#NAME.
func MayNameGroup(t *raftfsm.Team, id string) bool { return matchesAny(t.Callers, "group", id) }

// MayNameAgent reports whether a team's policies and roles may name an agent.
func MayNameAgent(t *raftfsm.Team, name string) bool {
	return textFits(t, "", "caller:agent", name) == nil
}

// UnlistedCallers returns the problem of a team's stored policy or role that names a caller outside spec.callers, or nil.
func UnlistedCallers(v raftfsm.View, t *raftfsm.Team, r Resource) Problems {
	if head := r.Head(); (head.Kind != KindPolicy && head.Kind != KindRole) || !Controls(v, t, head.Kind, head.Metadata.Name) {
		return nil
	}
	if len(DocumentFits(withAnyCaller(t), r)) > 0 {
		return nil
	}
	return DocumentFits(t, r)
}

// RedactionProbes returns the problem of a team's redaction that applies to an upstream which the team may not change, or nil. Whether a
// redaction matches shows in refusals and in the audit log, so the team could guess what passes through that upstream.
func RedactionProbes(v raftfsm.View, t *raftfsm.Team, r *raftfsm.Redaction) (p Problems) {
	for i, name := range r.Upstreams {
		if !Controls(v, t, KindUpstream, name) {
			p.add(fmt.Sprint("/spec/upstreams/", i), "%q is read-only to team %s, which could guess its data by what the redaction matches: "+
				"have an administrator apply the redaction under a name outside the team", name, t.Name)
			break
		}
	}
	return p
}

// ApprovalProbes returns the problem of a team's policy that shows arguments to approvers whom the team chooses, at an upstream which the
// team may not change. It returns nil if there is none.
func ApprovalProbes(v raftfsm.View, t *raftfsm.Team, policy *raftfsm.Policy) (p Problems) {
	for i, rule := range policy.Rules {
		if rule.Approval == nil || rule.Approval.By == "user" || !Controls(v, t, KindRole, rule.Approval.By) {
			continue
		}
		for u := range v.Upstreams() {
			isAtUpstream := func(tool string) bool {
				pattern, _, _ := strings.Cut(tool, "/")
				return toolname.Match(pattern, u.Name)
			}
			if slices.ContainsFunc(rule.Tools, isAtUpstream) && !Controls(v, t, KindUpstream, u.Name) {
				p.add(fmt.Sprint("/spec/allow/", i, "/approval/by"), "%q is a role whose members team %s chooses, and they would read the "+
					"arguments of calls to %s, which is read-only to it: use user, or a protected role", rule.Approval.By, t.Name, u.Name)
				return p
			}
		}
	}
	return nil
}

// TeamPrefix returns the prefix that makes a new name a team's own. It is empty if none is needed, or if the team has none.
func TeamPrefix(t *raftfsm.Team, k Kind, name string) string {
	if t == nil || Owns(t, k, name) {
		return ""
	}
	for _, pattern := range t.Owns {
		if _, prefix, isPrefix := pattern.Split(); isPrefix && Owns(t, k, prefix+name) {
			return prefix
		}
	}
	return ""
}
