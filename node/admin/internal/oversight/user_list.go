package oversight

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// userFilter returns a function that reports whether a user matches a search.
func userFilter(v raftfsm.View, p route.SearchPage) func(id string, l lookup.UserLabels) bool {
	named := lookup.MatchUsers(v, p.Search)
	plain := route.SearchPage{Search: route.WithoutAccents(p.Search)}
	return func(id string, l lookup.UserLabels) bool {
		_, isNamed := named[id]
		return isNamed || p.Matches(id, l.Email, l.Login) || plain.Matches(route.WithoutAccents(l.Name))
	}
}

func usersByID(v raftfsm.View, p route.SearchPage, now time.Time) *wire.List[wire.User] {
	matches := userFilter(v, p)
	return route.PageOf(p.Page, raftfsm.From[raftfsm.User](v, p.After), idOfUser, func(u *raftfsm.User) *wire.User {
		if p.Search != "" && !matches(u.ID, lookup.LabelsOfUser(v, u)) {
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
		if l := lookup.LabelsOfUser(v, u); matches(u.ID, l) {
			found = append(found, route.SortedItem[*raftfsm.User]{Key: route.NameKey(cmp.Or(l.Name, l.Email, l.Login), u.ID), Record: u})
		}
	}
	return route.SortedPageOf(p.Page, found, func(u *raftfsm.User) *wire.User { return newUser(v, u, now) })
}

const maxLatestSignIns = 5

type signInsInput struct {
	Provider string `query:"identityProvider" maxLength:"63" doc:"Only users of this identity provider."`
}

func (a *API) serveListSignIns(ctx context.Context, in *signInsInput) (*wire.List[wire.User], error) {
	v := a.Store.Read()
	users := []*wire.User{}
	for _, r := range latestSignIns(v, in.Provider) {
		user := newUser(v, r, a.Clock())
		if route.MaySeeUsers(ctx) {
			user.Groups = groupsOfUser(v, r.ID, a.Clock())
		}
		users = append(users, user)
	}
	return &wire.List[wire.User]{Items: users}, nil
}

// latestSignIns returns the users who signed in last, with the latest first. An empty provider means all.
func latestSignIns(v raftfsm.View, provider string) (latest []*raftfsm.User) {
	for u := range v.Users() {
		if u.LoginTime == 0 || (provider != "" && u.IdP != provider) {
			continue
		}
		i, _ := slices.BinarySearchFunc(latest, u, func(a, b *raftfsm.User) int { return cmp.Compare(b.LoginTime, a.LoginTime) })
		latest = slices.Insert(latest, i, u)
		latest = latest[:min(len(latest), maxLatestSignIns)]
	}
	return latest
}
