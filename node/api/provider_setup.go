package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxLatestSignIns = 5

func (a *api) registerSignIns(routes route.Table) {
	type signInsInput struct {
		Provider string `query:"identityProvider" maxLength:"63" doc:"Only users of this identity provider."`
	}
	list := route.Operation(route.Everyone, http.MethodGet, wire.PathSignIns, "listSignIns", "List the five users who signed in last")
	route.Handle(routes, list, func(ctx context.Context, in *signInsInput) (*wire.List[wire.User], error) {
		v, users := a.Store.Read(), []*wire.User{}
		for _, r := range latestSignIns(v, in.Provider) {
			user := newUser(v, r, a.Clock())
			if route.MaySeeUsers(ctx) {
				user.Groups = groupsOfUser(v, r.ID, a.Clock())
			}
			users = append(users, user)
		}
		return &wire.List[wire.User]{Items: users}, nil
	})
}

// latestSignIns returns the users who signed in last, with the latest first. An empty provider means all.
func latestSignIns(v raftfsm.View, provider string) (latest []*raftfsm.User) {
	for u := range v.Users() {
		if u.LoginTime == 0 || provider != "" && u.IdP != provider {
			continue
		}
		i, _ := slices.BinarySearchFunc(latest, u, func(a, b *raftfsm.User) int { return cmp.Compare(b.LoginTime, a.LoginTime) })
		latest = slices.Insert(latest, i, u)
		latest = latest[:min(len(latest), maxLatestSignIns)]
	}
	return latest
}
