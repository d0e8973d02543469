package permissions

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ruleOf returns a rule that has only this caller, and no items yet.
func ruleOf(h wire.Holder) (r manifest.Rule) {
	kind, name := h.Principal()
	*callersOf(&r)[kind] = []string{name}
	return r
}

// callersOf returns the lists of callers in a rule, by their kinds.
func callersOf(r *manifest.Rule) map[string]*[]string {
	return map[string]*[]string{"agent": &r.Agents, "user": &r.Users, "group": &r.Groups, "role": &r.Roles, "provider": &r.EveryoneAt}
}

// Party is a holder that has been looked up.
type Party struct {
	wire.Holder
	// GroupNames has each name by which rules can refer to a group.
	GroupNames []string
	// VouchedIDs is set if User was found by a name that the provider vouches for only under these other ids. An exception names them too,
	// so that it reaches the intended person even if User is somebody who has taken their address.
	VouchedIDs []string
	// Slug goes into the names of policies. It is never a person's name, because teams read policies and the history outlasts an erasure.
	Slug string
	// Description is a phrase such as "the group sales (60 people)".
	Description string
	// Doubt is a sentence, if the holder may be misspelt.
	Doubt string
}

// isEveryone reports whether the party is that of a ToolSwitch, which has no holder.
func (p Party) isEveryone() bool { return p.Holder == wire.Holder{} }

// holders returns each form of the party in policytext.Clause.Holder.
func (p Party) holders() []string {
	all := []string{p.String()}
	for _, name := range p.GroupNames {
		all = append(all, wire.Holder{Group: name}.String())
	}
	return all
}

// standIn returns a subject that has only the party's own permits and those of everybody like it. It lets a preview say something about a
// group without known members, and to a team, which must not learn the facts about a user.
func (in Inspector) standIn(p Party, hostedDomain string) *subject {
	return in.standInWith(p, hostedDomain, in.Team == nil)
}

// standInWith is standIn for a reader who may learn the facts about users only if withUsers is set.
func (in Inspector) standInWith(p Party, hostedDomain string, withUsers bool) *subject {
	if p.Agent != "" || (p.User != "" && withUsers) {
		return in.subject(p.Grantee)
	}
	s := &subject{request: policy.NewRequest(&raftfsm.Agent{Roles: []string{p.Role}}, in.Now)}
	if p.Role == "" {
		idp, _, _ := strings.Cut(cmp.Or(p.Group, p.EveryoneAt), "#")
		s.request = policy.NewRequest(in.View.AgentOrEmpty(raftfsm.AgentInteractive), in.Now)
		s.request.User, s.request.Facts = cmp.Or(p.User, raftfsm.UserID(idp, "")), s.request.WithGroups(p.GroupNames)
	}
	if hostedDomain := cmp.Or(hostedDomain, in.hostedDomainOf(s.request.User)); hostedDomain != "" {
		s.request.Claims = map[string]string{manifest.HostedDomainClaim: hostedDomain}
	}
	s.survey = in.survey(s.request)
	return s
}

// hostedDomainOf returns a domain to which rules limit everyone at a user's provider, or "".
func (in Inspector) hostedDomainOf(user string) string {
	idp, _, _ := strings.Cut(user, "#")
	for p := range in.View.Policies() {
		for _, rule := range p.Rules {
			if rule.HostedDomain != "" && slices.Contains(rule.EveryoneAt, idp) {
				return rule.HostedDomain
			}
		}
	}
	return ""
}

// includes reports whether an agent or user is the party, or one of its members.
func (in Inspector) includes(p Party, s *subject) bool {
	isInAny := func(groups []string) bool {
		return slices.ContainsFunc(groups, func(group string) bool { return slices.Contains(s.request.Groups, group) })
	}
	switch {
	case p.isEveryone():
		return true
	case p.IsSingle():
		return p.Grantee == s.Grantee
	case p.Group != "":
		return isInAny(p.GroupNames)
	case p.EveryoneAt != "":
		return strings.HasPrefix(s.User, raftfsm.UserID(p.EveryoneAt, ""))
	}
	role, _ := in.View.Role(p.Role)
	role = cmp.Or(role, &raftfsm.Role{})
	if s.User != "" {
		return slices.Contains(role.Users, s.User) || isInAny(role.Groups)
	}
	return slices.Contains(role.Agents, s.Agent) || slices.Contains(s.request.Roles, p.Role)
}
