package api

import (
	"cmp"
	"iter"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// userLabels are the names by which administrators recognize a user.
type userLabels struct{ name, email, login string }

// labelsOfUser falls back on the SCIM account, because a provisioned user's own record has only an id until their first sign-in.
func labelsOfUser(v raftfsm.View, u *raftfsm.User) userLabels {
	l := userLabels{u.Name, u.Email, u.Login}
	if u.Name != "" {
		return l
	}
	scimUser, ok := v.SCIMUserOf(u.ID)
	if !ok {
		return l
	}
	l.name = nameInSCIMUser(scimUser)
	if u.LoginTime == 0 { // afterwards, a missing address is a fact that policies see
		l.login = cmp.Or(l.login, scimUser.UserName)
		if len(scimUser.Emails) > 0 {
			l.email = cmp.Or(l.email, scimUser.Emails[0])
		}
	}
	return l
}

// displayName returns the name that the list of users shows, or "" if there is only an id.
func displayName(v raftfsm.View, id string) string {
	u, ok := v.User(id)
	if !ok {
		return ""
	}
	return cmp.Or(labelsOfUser(v, u).name, identity.UserName(v, id))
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

// userFilter returns a function that reports whether a user matches a search.
func userFilter(v raftfsm.View, p route.SearchPage) func(id string, l userLabels) bool {
	named, plain := matchUsers(v, p.Search), route.SearchPage{Search: route.WithoutAccents(p.Search)}
	return func(id string, l userLabels) bool {
		_, isNamed := named[id]
		return isNamed || p.Matches(id, l.email, l.login) || plain.Matches(route.WithoutAccents(l.name))
	}
}

func usersByID(v raftfsm.View, p route.SearchPage, now time.Time) *wire.List[wire.User] {
	matches := userFilter(v, p)
	return route.PageOf(p.Page, raftfsm.From[raftfsm.User](v, p.After), idOfUser, func(u *raftfsm.User) *wire.User {
		if p.Search != "" && !matches(u.ID, labelsOfUser(v, u)) {
			return nil
		}
		return newUser(v, u, now)
	})
}

// usersByName sorts a user without a name by their address or login. Users who have only an id, as erased ones do, come last.
func usersByName(v raftfsm.View, p route.SearchPage, users iter.Seq[*raftfsm.User], now time.Time) *wire.List[wire.User] {
	var found []route.SortedItem[*raftfsm.User]
	matches := userFilter(v, p)
	for u := range users {
		if l := labelsOfUser(v, u); matches(u.ID, l) {
			found = append(found, route.SortedItem[*raftfsm.User]{Key: route.NameKey(cmp.Or(l.name, l.email, l.login), u.ID), Record: u})
		}
	}
	return route.SortedPageOf(p.Page, found, func(u *raftfsm.User) *wire.User { return newUser(v, u, now) })
}
