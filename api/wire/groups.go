package wire

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// Group describes a group of an identity provider's users.
type Group struct {
	ID      string   `json:"id" doc:"IDP#NAME: the first of names, if there is one."`
	IdP     string   `json:"identityProvider"`
	Name    string   `json:"name" doc:"The name at the identity provider."`
	Names   []string `json:"names" nullable:"false" doc:"Each IDP#NAME by which rules can refer to the group."`
	AdminID string   `json:"adminID,omitempty" doc:"The id to write after group: in an admin role. Without one, the group can have no role."`
	Source  string   `json:"source" enum:"scim,claim" doc:"claim is that of users' last sign-ins, so other members are not known."`
	Members int      `json:"members" doc:"Includes blocked users."`
	// Unlinked is set only for a single group.
	Unlinked int         `json:"unlinked,omitempty" doc:"The members whose SCIM accounts name no user. No rule applies to them."`
	Rules    []GroupRule `json:"rules" nullable:"false" doc:"The rules that name the group."`
}

// The sources of groups.
const (
	GroupsFromSCIM  = "scim"
	GroupsFromClaim = "claim"
)

// DescribeSource names the group's source in words.
func (g Group) DescribeSource() string {
	if g.Source == GroupsFromSCIM {
		return "SCIM"
	}
	return "sign-in claims"
}

// NamedBy returns the resources that hold the group's rules, each once.
func (g Group) NamedBy() (names []ResourceName) {
	for _, rule := range g.Rules {
		names = append(names, ResourceName{Kind: rule.Kind, Name: rule.Name})
	}
	return slices.Compact(names)
}

// Notes explains where the group's rules reach other people than its list of members suggests.
func (g Group) Notes() (notes []string) {
	if g.Source == GroupsFromClaim {
		notes = append(notes, "Only users whose last sign-in reported this group are known as members. The identity provider may have more.")
	}
	if len(g.Names) == 0 {
		notes = append(notes, "Rules cannot name this group, because its name is another group's id. Rename it at the identity provider.")
	}
	if g.Unlinked > 0 {
		notes = append(notes, "The list omits "+DirectoryEntries(g.Unlinked)+" without a user's subject, to which no rule applies. "+
			"Check spec.provisioning of the identity provider.")
	}
	return notes
}

// GroupRule is a place where a resource names a group.
type GroupRule struct {
	Kind    manifest.Kind `json:"kind"`
	Name    string        `json:"name"`
	Pointer string        `json:"pointer" doc:"The field, as a JSON pointer."`
	Summary string        `json:"summary" doc:"What the rule does, in words."`
	Problem string        `json:"problem,omitempty" doc:"Why the rule may not do that, and the remedy."`
}
