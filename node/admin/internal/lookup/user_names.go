package lookup

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// UserLabels are the names by which administrators recognize a user.
type UserLabels struct{ Name, Email, Login string }

// LabelsOfUser falls back on the SCIM account, because a provisioned user's own record has only an id until their first sign-in.
func LabelsOfUser(v raftfsm.View, u *raftfsm.User) UserLabels {
	l := UserLabels{u.Name, u.Email, u.Login}
	if u.Name != "" {
		return l
	}
	scimUser, ok := v.SCIMUserOf(u.ID)
	if !ok {
		return l
	}
	l.Name = nameInSCIMUser(scimUser)
	if u.LoginTime == 0 { // afterwards, a missing address is a fact that policies see
		l.Login = cmp.Or(l.Login, scimUser.UserName)
		if len(scimUser.Emails) > 0 {
			l.Email = cmp.Or(l.Email, scimUser.Emails[0])
		}
	}
	return l
}

// DisplayName returns the name that the list of users shows, or "" if there is only an id.
func DisplayName(v raftfsm.View, id string) string {
	u, ok := v.User(id)
	if !ok {
		return ""
	}
	return cmp.Or(LabelsOfUser(v, u).Name, identity.UserName(v, id))
}

// nameInSCIMUser reads the attributes of RFC 7643, section 4.1.1, whose names ignore case.
func nameInSCIMUser(a *raftfsm.SCIMUser) string {
	var attributes struct {
		Display string `json:"displayName"`
		Name    struct {
			Formatted string `json:"formatted"`
			Given     string `json:"givenName"`
			Family    string `json:"familyName"`
		} `json:"name"`
	}
	_ = jsonv2.Unmarshal(a.Attributes, &attributes, jsonv2.MatchCaseInsensitiveNames(true)) // a missing or malformed name stays empty
	return strings.TrimSpace(cmp.Or(attributes.Display, attributes.Name.Formatted, attributes.Name.Given+" "+attributes.Name.Family))
}

// listUsers describes users so that an administrator can tell them apart.
func listUsers(v raftfsm.View, ids []string) string {
	var list []string
	for _, id := range ids[:min(len(ids), maxNamedUsers)] {
		list = append(list, DescribeUser(v, id))
	}
	if more := len(ids) - len(list); more > 0 {
		list = append(list, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(list, ", ")
}

// DescribeUser returns a user's id, followed by their name and by whether they are blocked.
func DescribeUser(v raftfsm.View, id string) string {
	var details []string
	if name := identity.UserName(v, id); name != "" {
		details = append(details, name)
	}
	if u, ok := v.User(id); ok && u.HasOwnBlock() {
		details = append(details, "suspended")
	}
	if len(details) == 0 {
		return id
	}
	return id + " (" + strings.Join(details, ", ") + ")"
}

// UserName returns the name of a user, or "" if none is known. Teams see only ids, since they cannot list users.
func UserName(ctx context.Context, v raftfsm.View, id string) string {
	if route.Caller(ctx).Role == wire.RoleTeam {
		return ""
	}
	return DisplayName(v, id)
}
