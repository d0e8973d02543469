package resources

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// adminsField describes the setting that c changes if the change could grant admin roles through an identity provider, or returns "". Only
// owners may make such a change.
func adminsField(v raftfsm.View, c raftfsm.Command) string {
	const provider = "an identity provider that has spec.admins"
	hasAdmins := func(name string) bool {
		p, ok := v.IdentityProvider(name)
		return ok && p.Admins != nil
	}
	switch c := c.(type) {
	case *raftfsm.PutIdentityProvider:
		if hasAdmins(c.Provider.Name) { // its claims, CA and provisioning token all determine who gets a role
			return provider
		}
		if c.Provider.Admins != nil {
			return "spec.admins"
		}
	case *raftfsm.DeleteIdentityProvider:
		if hasAdmins(c.Name) {
			return provider
		}
	case *raftfsm.PutAccess:
		if !c.Barred && slices.ContainsFunc(v.RevokedWith(c.User), func(id string) bool { return mayRegainAdminRole(v, id) }) {
			return "the access of a user who may have an admin role"
		}
	}
	return ""
}

// mayRegainAdminRole reports whether admitting a user could give them an admin role. SCIM's groups give roles only to users with an active
// account, whom nothing but a suspension blocks.
func mayRegainAdminRole(v raftfsm.View, id string) bool {
	idp, subject, _ := strings.Cut(id, "#")
	p, ok := v.IdentityProvider(idp)
	if !ok {
		return false
	}
	isSuspended := v.BlockOf(&raftfsm.User{ID: id, IdP: idp, Subject: subject}).Suspended != ""
	return slices.Contains(p.Admins.Entries(), raftfsm.AdminUser+subject) || (p.Admins.HasGroups() && (!p.Provisions() || isSuspended))
}

// checkProvisionedAdmins guards the change that makes SCIM groups grant admin roles. Before that change, an admin with the lesser role
// "security" could have set the provisioning token and filled the groups. So the token must be replaced, and the warnings list the members
// for the owner.
func checkProvisionedAdmins(v raftfsm.View, old, next *raftfsm.IdentityProvider) (warnings []string, err error) {
	if old == nil || !next.Provisions() || !next.Admins.HasGroups() {
		return nil, nil
	}
	if !old.Admins.HasGroups() && bytes.Equal(old.ProvisioningHash, next.ProvisioningHash) {
		return nil, manifest.Problems{{
			Pointer: "/spec/provisioning/token",
			Message: "lets its holder join the groups in spec.admins: give a new one in the same change",
		}}
	}
	before, after := old.Admins.Entries(), next.Admins.Entries()
	added := func(id string) bool {
		return slices.Contains(after, raftfsm.AdminGroup+id) && (!old.Provisions() || !slices.Contains(before, raftfsm.AdminGroup+id))
	}
	for g := range v.Groups() {
		if g.IdP != next.Name || (!added(g.ID) && !added(g.ExternalID)) {
			continue
		}
		var members []string
		for _, scimUser := range v.Members(g.ID) {
			members = append(members, cmp.Or(scimUser.User, scimUser.UserName))
		}
		warnings = append(warnings, fmt.Sprintf("the members of group %q become administrators: check that %q should", g.Name, members))
	}
	return warnings, nil
}
