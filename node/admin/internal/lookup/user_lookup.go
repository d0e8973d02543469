package lookup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxNamedUsers is how many users the error about an ambiguous name lists.
const maxNamedUsers = 10

// userMatches maps the id of each user who has a name to whether their identity provider vouches for that name. Users can often choose
// their own login, and at some providers their email address.
type userMatches map[string]bool

func (m userMatches) ids() []string { return slices.Sorted(maps.Keys(m)) }

// MatchUsers finds the users with a subject, email address or login. The prefix IDP# limits the search to one identity provider.
func MatchUsers(v raftfsm.View, text string) userMatches {
	found := userMatches{}
	if idp, name, ok := SplitUserID(v, text); ok {
		found.add(v, idp, name)
		return found
	}
	for p := range v.IdentityProviders() {
		found.add(v, p.Name, text)
	}
	return found
}

// SplitUserID splits text of the form IDP#NAME. It checks that the provider exists, because the logins of Microsoft Entra's guests
// contain "#" too.
func SplitUserID(v raftfsm.View, text string) (idp, name string, ok bool) {
	idp, name, ok = strings.Cut(text, "#")
	_, exists := v.IdentityProvider(idp)
	return idp, name, ok && exists
}

func (m userMatches) add(v raftfsm.View, idp, name string) {
	// The index ignores case, but two subjects that differ only in case are two people.
	isSubject := func(subject string) bool {
		return subject == name || (strings.Contains(name, "@") && strings.EqualFold(subject, name))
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
	return MatchUsers(v, text).only(v, text)
}

// only returns the one user whom text has matched.
func (m userMatches) only(v raftfsm.View, text string) (string, error) {
	switch ids := m.ids(); {
	case len(ids) == 1:
		return ids[0], nil
	case len(ids) > 1:
		problem := fmt.Sprintf("%q names several users: give one of %s", text, listUsers(v, ids))
		if p, ok := m.person(v); ok {
			problem += ". " + p.advice()
		}
		return "", huma.Error409Conflict(problem)
	case strings.Contains(text, "#"):
		return text, nil
	}
	return "", ErrNoUser(text)
}

// ErrNoUser is the 404 for a text that names no user.
func ErrNoUser(text string) error {
	return huma.Error404NotFound(fmt.Sprintf("there is no user %q: no known user has this id (IDP#SUB), email address or login. "+
		"Users are known after their first sign-in, and `sallyport get users` lists them", text))
}

// FindUser is resolveUser for the caller of an operation. Teams cannot list users, so they cannot look them up either.
func FindUser(ctx context.Context, v raftfsm.View, text string) (string, error) {
	switch {
	case route.Caller(ctx).Role != wire.RoleTeam:
		return resolveUser(v, text)
	case text != "" && !strings.Contains(text, "#"):
		return "", huma.Error403Forbidden("a team cannot look up users: give the user as IDP#SUB")
	}
	return text, nil
}

// FindCaller is FindUser for filters of past calls. It also accepts the name that pages show. Users can often choose that name, so it
// counts only if the text is nobody's id, address or login, and operations that change anything do not accept it.
func FindCaller(ctx context.Context, v raftfsm.View, text string) (string, error) {
	_, isExact := v.User(text)
	_, _, isID := SplitUserID(v, text)
	if text == "" || isExact || isID || route.Caller(ctx).Role == wire.RoleTeam {
		return FindUser(ctx, v, text)
	}
	found := MatchUsers(v, text)
	if len(found) == 0 {
		name := route.WithoutAccents(text)
		for u := range v.Users() {
			if strings.EqualFold(route.WithoutAccents(LabelsOfUser(v, u).Name), name) {
				found[u.ID] = false
			}
		}
	}
	if len(found) == 0 && !strings.Contains(text, "#") { // an id may be from a deleted provider
		return "", huma.Error404NotFound(fmt.Sprintf("there is no user %q: give a full name, an email address, a login or IDP#SUB", text))
	}
	return found.only(v, text)
}

// FindKnownUser returns the record of the user with an id, email address or login.
func FindKnownUser(ctx context.Context, v raftfsm.View, text string) (*raftfsm.User, error) {
	id, err := FindUser(ctx, v, text)
	if err != nil {
		return nil, err
	}
	u, ok := v.User(id)
	if !ok {
		return nil, ErrNoUser(text)
	}
	return u, nil
}

// FindGrantee is FindUser for operations that give a user access. It follows only names that the identity provider vouches for, so that
// nobody gains access by taking a colleague's address.
func FindGrantee(ctx context.Context, v raftfsm.View, text string) (string, error) {
	if _, isExact := v.User(text); isExact || route.Caller(ctx).Role == wire.RoleTeam {
		return FindUser(ctx, v, text)
	}
	found := MatchUsers(v, text)
	if slices.Contains(slices.Collect(maps.Values(found)), true) || len(found) == 0 {
		return FindUser(ctx, v, text)
	}
	if _, _, isID := SplitUserID(v, text); isID { // the id of a user who has not signed in yet, which another user's login must not capture
		return text, nil
	}
	return "", huma.Error409Conflict(fmt.Sprintf("the identity provider has not verified that %q belongs to %s: "+
		"make sure that this is the right person, and give their id", text, listUsers(v, found.ids())))
}

// FindCredential replaces the user in a credential's id, UPSTREAM:user/USER, with the id that find returns.
func FindCredential(
	ctx context.Context, v raftfsm.View, id string, find func(context.Context, raftfsm.View, string) (string, error),
) (string, error) {
	upstream, user, isPersonal := strings.Cut(id, ":"+raftfsm.UserSubject(""))
	if _, isExact := v.Credential(id); isExact || !isPersonal {
		return id, nil
	}
	user, err := find(ctx, v, user)
	return raftfsm.CredentialID(upstream, raftfsm.UserSubject(user)), err
}

// RevokedUser describes what revoking an id ends. The warning is set if that is probably not what the administrator meant.
func RevokedUser(v raftfsm.View, id string) (ended, warning string) {
	ended = "user " + DescribeUser(v, id) + " with all their tokens and connections"
	u, isStored := v.User(id)
	if (isStored && u.LoginTime != 0) || (!isStored && v.HasDormantUser(id)) {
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
	others := MatchUsers(v, id)
	for _, other := range revoked {
		delete(others, other)
	}
	if len(others) > 0 {
		warning = cmp.Or(warning, "nobody has signed in with the id "+id) + ". Not revoked, but with this name: " + listUsers(v, others.ids())
	}
	return ended, warning
}

// ResolveGrantee checks that a grantee exists, and replaces a user's email address or login with their id.
func ResolveGrantee(v raftfsm.View, g *wire.Grantee) (err error) {
	g.User, err = resolveUser(v, g.User)
	if err != nil {
		return err
	}
	_, isAgent := v.Agent(g.Agent)
	_, isUser := v.User(g.User)
	switch {
	case (g.Agent == "") == (g.User == ""):
		return huma.Error400BadRequest("give either an agent or a user")
	case !isAgent && !isUser:
		return huma.Error404NotFound("there is no " + g.String())
	}
	return nil
}

// MaxSubject is the maximum length of a user's subject (the sub claim), in bytes (OpenID Connect Core, section 2).
const MaxSubject = 255

// IsSubject reports whether s can be the part of a user id after the #.
func IsSubject(s string) bool {
	return s != "" && len(s) <= MaxSubject && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f || r == '\uFFFD' })
}
