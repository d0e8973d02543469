package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxNamedUsers is how many users the error about an ambiguous name lists.
const maxNamedUsers = 10

// userMatches maps the id of each user who has a name to whether their identity provider vouches for that name. Users can often choose
// their own login, and at some providers their email address.
type userMatches map[string]bool

func (m userMatches) ids() []string { return slices.Sorted(maps.Keys(m)) }

// matchUsers finds the users with a subject, email address or login. The prefix IDP# limits the search to one identity provider.
func matchUsers(v raftfsm.View, text string) userMatches {
	found := userMatches{}
	if idp, name, ok := splitUserID(v, text); ok {
		found.add(v, idp, name)
		return found
	}
	for p := range v.IdentityProviders() {
		found.add(v, p.Name, text)
	}
	return found
}

// splitUserID splits text of the form IDP#NAME. It checks that the provider exists, because the logins of Microsoft Entra's guests
// contain "#" too.
func splitUserID(v raftfsm.View, text string) (idp, name string, ok bool) {
	idp, name, ok = strings.Cut(text, "#")
	_, exists := v.IdentityProvider(idp)
	return idp, name, ok && exists
}

func (m userMatches) add(v raftfsm.View, idp, name string) {
	// The index ignores case, but two subjects that differ only in case are two people.
	isSubject := func(subject string) bool {
		return subject == name || strings.Contains(name, "@") && strings.EqualFold(subject, name)
	}
	isName := func(other string) bool { return strings.EqualFold(other, name) }
	users, scimUsers := v.Named(idp, name)
	for _, u := range users {
		switch {
		case u.Subject == name, u.Sub == name, isName(u.Email) && u.EmailVerified:
			m[u.ID] = true
		case isSubject(u.Subject), isName(u.Email), isName(u.Login):
			m[u.ID] = false
		}
	}
	for _, a := range scimUsers {
		switch {
		case a.User == "":
		case isName(a.UserName): // the directory's administrators assign it, whereas users may add email addresses to their profile
			m[a.User] = true
		case !m[a.User] && slices.ContainsFunc(a.Emails, isName):
			m[a.User] = false
		}
	}
}

// resolveUser returns the id of the user with an id, email address or login. An exact id always wins. An id that matches nobody is
// returned unchanged, because its user may not have signed in yet, or may have been deleted.
func resolveUser(v raftfsm.View, text string) (string, error) {
	if _, isExact := v.User(text); isExact || text == "" {
		return text, nil
	}
	return matchUsers(v, text).only(v, text)
}

// only returns the one user whom text has matched.
func (m userMatches) only(v raftfsm.View, text string) (string, error) {
	switch ids := m.ids(); {
	case len(ids) == 1:
		return ids[0], nil
	case len(ids) > 1:
		return "", huma.Error409Conflict(fmt.Sprintf("%q names several users: give one of %s", text, listUsers(v, ids)))
	case strings.Contains(text, "#"):
		return text, nil
	}
	return "", errNoUser(text)
}

func errNoUser(text string) error {
	return huma.Error404NotFound(fmt.Sprintf("there is no user %q: no known user has this id (IDP#SUB), email address or login. "+
		"Users are known after their first sign-in, and `sallyport get users` lists them", text))
}

// findUser is resolveUser for the caller of an operation. Teams cannot list users, so they cannot look them up either.
func findUser(ctx context.Context, v raftfsm.View, text string) (string, error) {
	switch {
	case route.Caller(ctx).Role != wire.RoleTeam:
		return resolveUser(v, text)
	case text != "" && !strings.Contains(text, "#"):
		return "", huma.Error403Forbidden("a team cannot look up users: give the user as IDP#SUB")
	}
	return text, nil
}

// findKnownUser returns the record of the user with an id, email address or login.
func findKnownUser(ctx context.Context, v raftfsm.View, text string) (*raftfsm.User, error) {
	id, err := findUser(ctx, v, text)
	if err != nil {
		return nil, err
	}
	u, ok := v.User(id)
	if !ok {
		return nil, errNoUser(text)
	}
	return u, nil
}

// findGrantee is findUser for operations that give a user access. It follows only names that the identity provider vouches for, so that
// nobody gains access by taking a colleague's address.
func findGrantee(ctx context.Context, v raftfsm.View, text string) (string, error) {
	if _, isExact := v.User(text); isExact || route.Caller(ctx).Role == wire.RoleTeam {
		return findUser(ctx, v, text)
	}
	found := matchUsers(v, text)
	if slices.Contains(slices.Collect(maps.Values(found)), true) || len(found) == 0 {
		return findUser(ctx, v, text)
	}
	if _, _, isID := splitUserID(v, text); isID { // the id of a user who has not signed in yet, which another user's login must not capture
		return text, nil
	}
	return "", huma.Error409Conflict(fmt.Sprintf("the identity provider has not verified that %q belongs to %s: "+
		"make sure that this is the right person, and give their id", text, listUsers(v, found.ids())))
}

// findCredential replaces the user in a credential's id, UPSTREAM:user/USER, with the id that find returns.
func findCredential(
	ctx context.Context, v raftfsm.View, id string, find func(context.Context, raftfsm.View, string) (string, error),
) (string, error) {
	upstream, user, isPersonal := strings.Cut(id, ":"+raftfsm.UserSubject(""))
	if _, isExact := v.Credential(id); isExact || !isPersonal {
		return id, nil
	}
	user, err := find(ctx, v, user)
	return raftfsm.CredentialID(upstream, raftfsm.UserSubject(user)), err
}

// listUsers describes users so that an administrator can tell them apart.
func listUsers(v raftfsm.View, ids []string) string {
	var list []string
	for _, id := range ids[:min(len(ids), maxNamedUsers)] {
		list = append(list, describeUser(v, id))
	}
	if more := len(ids) - len(list); more > 0 {
		list = append(list, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(list, ", ")
}

// describeUser returns a user's id, followed by their name and by whether they are blocked.
func describeUser(v raftfsm.View, id string) string {
	var details []string
	if name := identity.UserName(v, id); name != "" {
		details = append(details, name)
	}
	if u, ok := v.User(id); ok && u.HasOwnBlock() {
		details = append(details, "blocked")
	}
	if len(details) == 0 {
		return id
	}
	return id + " (" + strings.Join(details, ", ") + ")"
}

// revokedUser describes what revoking an id ends. The warning is set if that is probably not what the administrator meant.
func revokedUser(v raftfsm.View, id string) (ended, warning string) {
	ended = "user " + describeUser(v, id) + " with all their tokens and connections"
	u, isStored := v.User(id)
	if isStored && u.LoginTime != 0 || !isStored && v.HasDormantUser(id) {
		return ended, ""
	}
	_, hasSCIMUser := v.SCIMUserOf(id)
	revoked := v.RevokedWith(id)
	if hasSCIMUser && len(revoked) == 1 {
		warning = "nobody has signed in with the id " + id + ", so the gateway recognizes this person's tokens only if they carry that " +
			"subject, or the email address or login that SCIM reports"
	}
	if !hasSCIMUser && !v.HasGatewayTokenFor(id) && len(revoked) == 1 {
		ended = "the tokens that the identity provider has issued so far for the id " + id
		warning = "nobody has signed in with the id " + id + ", so no known user's access has ended"
	}
	others := matchUsers(v, id)
	for _, other := range revoked {
		delete(others, other)
	}
	if len(others) > 0 {
		warning = cmp.Or(warning, "nobody has signed in with the id "+id) + ". Not revoked, but with this name: " + listUsers(v, others.ids())
	}
	return ended, warning
}

// userName returns the name of a user, or "" if none is known. Teams see only ids, since they cannot list users.
func userName(ctx context.Context, v raftfsm.View, id string) string {
	if route.Caller(ctx).Role == wire.RoleTeam {
		return ""
	}
	return displayName(v, id)
}
