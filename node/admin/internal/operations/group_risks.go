package operations

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// groupRisks reports the identity providers that seem not to send the groups on which rules depend.
func groupRisks(v raftfsm.View) (risks []wire.Risk) {
	for _, p := range references.ProvidersWithoutGroups(v) {
		r := wire.Risk{
			Kind: "guard", Subject: "identityprovider/" + p.Name,
			Message: "rules name groups of " + p.Name + ", but none of its users has any group",
			Remedy:  "Have the provider send the claim " + p.GroupsClaim + ", which in Keycloak takes a mapper, and sign in again.",
		}
		if p.GroupsClaim == "" {
			r.Remedy = "Set spec.claims.groups and sign in again, or provision the groups by SCIM."
		} else if p.MissingGroupsAreEmpty {
			r.Message += ", so the forbids, redactions and checks for those groups apply to nobody"
		}
		risks = append(risks, r)
	}
	return risks
}
