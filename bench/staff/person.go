package staff

import (
	"crypto/sha512"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Provider is the name of the company's identity provider.
const Provider = "corp"

// Person is a person's name, from which everything else about them follows.
type Person string

// Number returns the i-th person.
func Number(i int) Person { return Person(fmt.Sprint("person", i)) }

// HolderOf returns the person to whom Sizes.RefreshToken has issued a token.
func HolderOf(refreshToken string) Person {
	name, _, _ := strings.Cut(refreshToken, ".")
	return Person(name)
}

// Subject returns the person's id at the identity provider.
func (p Person) Subject() string { return uuidOf(string(p)) }

// UserID returns the id of the person's raftfsm.User.
func (p Person) UserID() string { return raftfsm.UserID(Provider, p.Subject()) }

// Email returns the person's address, which is also their userName in SCIM.
func (p Person) Email() string { return string(p) + ".surname@example.com" }

func (p Person) fullName() string { return string(p) + " Surname" }

func (p Person) sessionID() string { return uuidOf("session of " + string(p)) }

// Attributes returns the members of the person's SCIM resource that the gateway stores as JSON.
func (p Person) Attributes() string {
	const format = `"displayName":%q,"emails":[{"primary":true,"type":"work","value":%q}],"name":{"familyName":"Surname","givenName":%q}`
	return fmt.Sprintf(format, p.fullName(), p.Email(), p)
}

// Claims returns the claims about the person in an ID token.
func (p Person) Claims(s Sizes) map[string]any {
	return map[string]any{"sub": p.Subject(), "sid": p.sessionID(), "name": p.fullName(), "email": p.Email(), "groups": p.GroupsClaim(s)}
}

// Groups returns Everyone and a quarter of the other groups.
func (p Person) Groups(s Sizes) []Group {
	choices := sha512.Sum512([]byte(p))
	groups := []Group{Everyone}
	for i, choice := range choices[:s.groupsEach()] {
		groups = append(groups, Group(1+i*groupChoices+int(choice)%groupChoices))
	}
	return groups
}

// GroupsClaim returns the person's groups as a token names them.
func (p Person) GroupsClaim(s Sizes) (ids []string) {
	for _, g := range p.Groups(s) {
		ids = append(ids, g.ExternalID())
	}
	return ids
}

// AccountID returns the id of the person's SCIM account in a generated state.
func (p Person) AccountID() string { return idOf("ac-", string(p), 20) }

// ClientID returns the id of the person's editor in a generated state. A real one is as long, because it holds the client's metadata.
func (p Person) ClientID() string { return idOf("client_", string(p), 100) }

// EditorToken returns the refresh token of the person's editor in a generated state.
func (p Person) EditorToken() string {
	return "spr_" + p.authorizationID() + "_" + p.tokenFamily() + ".first"
}

func (p Person) authorizationID() string { return idOf("oa-", string(p), 16) }

func (p Person) tokenFamily() string { return idOf("family", string(p), 46) }

// Group is the number of a group.
type Group int

// Everyone is the group of all people.
const Everyone Group = 0

// groupChoices is the number of groups in the company for each group of one person.
const groupChoices = 4

// GroupCount returns the number of groups in the company.
func (s Sizes) GroupCount() Group { return Group(1 + groupChoices*s.groupsEach()) }

// Name returns the group's display name.
func (g Group) Name() string { return fmt.Sprint("Group ", int(g)) }

// ExternalID returns the group's id at the identity provider.
func (g Group) ExternalID() string { return uuidOf(g.Name()) }

func (g Group) id() string { return idOf("gr-", g.Name(), 20) }

// idOf derives an id from a name. Like real ids, those of consecutive names are far apart in an index.
func idOf(prefix, name string, length int) string {
	sum := sha512.Sum512([]byte(prefix + name))
	return fmt.Sprintf("%s%x", prefix, sum[:length/2])
}

func uuidOf(name string) string {
	id := idOf("", name, 32)
	return id[:8] + "-" + id[8:12] + "-" + id[12:16] + "-" + id[16:20] + "-" + id[20:]
}
