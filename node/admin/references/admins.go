package references

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (c *checker) checkProviderAdmins(s *manifest.IdentityProviderSpec) {
	p, ok := c.view.IdentityProvider(c.head.Metadata.Name)
	if !ok || !s.Provisioning.Token.Given() {
		return
	}
	s.Admins.EachRole(func(role string, entries []string) {
		for i, entry := range entries {
			c.addWarning(Warning{Pointer: fmt.Sprint("/spec/admins/", role, "/", i), Message: c.adminGroup(p, "", entry), IsNote: true})
		}
	})
}

func (c *checker) checkTeamAdmins(admins []string) {
	c.reportEach("/spec/admins", admins, c.userOrGroup)
	for i, qualified := range admins {
		idp, entry, _ := strings.Cut(qualified, "#")
		if p, ok := c.view.IdentityProvider(idp); ok && p.Provisions() {
			c.addWarning(Warning{Pointer: fmt.Sprint("/spec/admins/", i), Message: c.adminGroup(p, idp+"#", entry), IsNote: true})
		}
	}
}

// adminGroup checks an entry of spec.admins for a provider with SCIM, where only the ids of provisioned groups give admin roles. qualifier
// is the text before the entry in its field.
func (c *checker) adminGroup(p *raftfsm.IdentityProvider, qualifier, entry string) string {
	id, isGroup := strings.CutPrefix(entry, raftfsm.AdminGroup)
	_, isExternalID := c.view.GroupByExternalID(p.Name, id)
	if g, ok := c.view.Group(id); !isGroup || isExternalID || (ok && g.IdP == p.Name) {
		return ""
	}
	problem := qualifier + entry + " gives nobody an admin role, because "
	if g, ok := c.view.GroupNamed(p.Name, id); ok {
		return problem + "a group's display name does not count: write " + qualifier + raftfsm.AdminGroup + cmp.Or(g.ExternalID, g.ID)
	}
	if c.isUnused(p) {
		return ""
	}
	return problem + "the groups claim gives none at a provider with SCIM, and SCIM has supplied no group with that id: " +
		"provision the group, or name its members as " + qualifier + raftfsm.AdminUser + "SUBJECT"
}
