package permissions

import (
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Approvals name a role, so an approving group gets one. It comes and goes with the rules that need it.

// standsForGroup reports whether a role is as roleOf has made it.
func standsForGroup(r *raftfsm.Role) bool {
	return strings.Contains(r.Name, policytext.ApproversPrefix) && generatedName.MatchString(r.Name) &&
		len(r.Groups) == 1 && len(r.Users)+len(r.Agents) == 0
}

// roleOf returns a role whose only member is a group, and adds it to the plan if it is new. Teams cannot protect their roles.
func (in Inspector) roleOf(group Party, p *Plan) string {
	isProtected := in.Team == nil
	addCaveat(&p.preview, group.Doubt)
	for r := range in.View.Roles() {
		if standsForGroup(r) && r.Groups[0] == group.Group && r.Protected == isProtected && in.mayEdit(manifest.KindRole, r.Name) {
			return r.Name
		}
	}
	name := in.newName(manifest.KindRole, policytext.ApproversPrefix+group.Slug, group.Group)
	role := manifest.RoleOf(&raftfsm.Role{Name: name, Groups: []string{group.Group}, Protected: isProtected})
	p.PutRoles = append(p.PutRoles, manifest.Declared(role).(*manifest.Role))
	if idp, _, _ := strings.Cut(group.Group, "#"); isProtected {
		addRemark(&p.preview, "The approvers get the protected role "+name+". So that no operator can act as one of them, only the admin "+
			"roles security and owner can then issue tokens for users of "+idp+".")
	}
	return name
}

// dropUnusedRoles deletes the roles of approving groups whose last rule the plan removes.
func (in Inspector) dropUnusedRoles(p *Plan) error {
	after, err := in.after(*p)
	for r := range in.View.Roles() {
		isPlainGroupRole := standsForGroup(r) && r.WebhookGeneration == 0
		if isPlainGroupRole && !after.namesRole(r.Name) && in.namesRole(r.Name) && in.mayEdit(manifest.KindRole, r.Name) {
			p.DeleteRoles = append(p.DeleteRoles, r.Name)
		}
	}
	return err
}

func (in Inspector) namesRole(name string) bool {
	quoted := strconv.Quote(name)
	isInPolicy := func(p *raftfsm.Policy) bool { return strings.Contains(p.Cedar, quoted) }
	return slices.ContainsFunc(slices.Collect(in.View.Policies()), isInPolicy) ||
		slices.ContainsFunc(slices.Collect(in.View.Checks()), func(c *raftfsm.Check) bool { return c.Approver == name }) ||
		slices.ContainsFunc(slices.Collect(in.View.Agents()), func(a *raftfsm.Agent) bool { return slices.Contains(a.Roles, name) })
}
