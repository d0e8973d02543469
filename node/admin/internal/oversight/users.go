package oversight

import (
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func statusOf(v raftfsm.View, u *raftfsm.User, now time.Time) wire.UserStatus {
	switch block := v.BlockOf(u); {
	case block.Suspended != "":
		return wire.UserSuspended
	case block != raftfsm.Block{}:
		return wire.UserDisabled
	case u.RevokedIndex > u.GrantIndex:
		return wire.UserRevoked
	case identity.IsPaused(v, u, now), hasLapsedSignIn(v, u, now):
		return wire.UserPaused
	}
	return wire.UserActive
}

// pauseTime returns when any of the agents that act for a user pause, or zero if none do.
func pauseTime(v raftfsm.View, u *raftfsm.User, now time.Time) time.Time {
	if all := identity.PauseTime(v, u); !all.IsZero() {
		return all
	}
	return dailySignInDeadline(v, u, now)
}

func hasLapsedSignIn(v raftfsm.View, u *raftfsm.User, now time.Time) bool {
	deadline := dailySignInDeadline(v, u, now)
	return !deadline.IsZero() && !now.Before(deadline)
}

// dailySignInDeadline is zero for a user who has neither an app nor a token of their own, because nothing would pause.
func dailySignInDeadline(v raftfsm.View, u *raftfsm.User, now time.Time) time.Time {
	apps := lookup.CountIf(v.AuthorizationsOf(u.ID), func(a *raftfsm.Authorization) bool { return a.ExpireTime > now.UnixMilli() })
	own := lookup.CountIf(v.GatewayTokensFor(u.ID), func(t *raftfsm.GatewayToken) bool {
		return t.SelfIssued && v.IsGatewayTokenLive(t, now.UnixMilli())
	})
	if apps+own == 0 {
		return time.Time{}
	}
	return identity.DailySignInDeadline(v, u)
}

func groupsOfUser(v raftfsm.View, id string, now time.Time) *wire.UserGroups {
	facts := identity.FactsOf(v, id, now)
	groups := &wire.UserGroups{Names: append([]string{}, facts.Groups...), Unknown: facts.GroupsUnknown}
	groups.Doubtful = slices.Compact(slices.Sorted(slices.Values(facts.Doubts.Groups())))
	slices.Sort(groups.Names)
	switch u, _ := v.User(id); {
	case groups.Unknown != "":
	case identity.HasProvisionedGroups(v, u):
		groups.Source = wire.GroupsFromSCIM
	default:
		groups.Source = wire.GroupsFromClaim
		groups.Time = wire.Time(u.GroupsTime)
	}
	return groups
}

func accountOf(v raftfsm.View, u *raftfsm.User) wire.AccountState {
	if p, ok := v.IdentityProvider(u.IdP); !ok || !p.Provisions() {
		return ""
	}
	if _, ok := v.SCIMUserOf(u.ID); ok {
		return wire.AccountProvisioned
	}
	if len(v.MatchingSCIMUsers(u)) > 0 {
		return wire.AccountAlike
	}
	return wire.AccountNone
}

func authorizationsOf(v raftfsm.View, user string) (list []*wire.Authorization) {
	for r := range v.AuthorizationsOf(user) {
		list = append(list, &wire.Authorization{
			ID: r.ID, Client: r.Client, Name: r.ClientName, App: identity.AppName(r), Agent: r.Agent, Resource: r.Resource,
			Created: wire.Time(r.CreateTime), Expires: wire.Time(r.ExpireTime),
		})
	}
	return list
}

func newUser(v raftfsm.View, r *raftfsm.User, now time.Time) *wire.User {
	status := statusOf(v, r, now)
	l := lookup.LabelsOfUser(v, r)
	return &wire.User{
		ID: r.ID, IdP: r.IdP, Subject: r.Subject, Name: l.Name, Email: l.Email, Created: wire.Time(r.CreateTime),
		LastLogin: wire.Time(r.LoginTime),
		Disabled:  r.Disabled, Account: accountOf(v, r), BarredBy: r.BarredBy, PausesAt: pauseTime(v, r, now),
		Today: lookup.DailyUse(v, raftfsm.CapUser, r.ID), Login: l.Login, EmailVerified: r.EmailVerified, Status: status,
		Suspended: r.Suspended || status == wire.UserSuspended, RefusedAt: wire.Time(v.RefusedTime(r)),
	}
}

// userInput names one user in a path.
type userInput struct {
	ID string `path:"id" maxLength:"320" doc:"IDP#SUB, an email address or a login, percent-encoded."`
}

func idOfUser(u *raftfsm.User) string { return u.ID }

type listUsersInput struct {
	route.SearchPage
	Sort string `query:"sort" enum:"id,name" doc:"The default is id. Keep the same order for all pages."`
}

func (a *API) serveListUsers(_ context.Context, in *listUsersInput) (*wire.List[wire.User], error) {
	v := a.Store.Read()
	if in.Sort == "name" {
		return usersByName(v, in.SearchPage, v.Users(), a.Clock()), nil
	}
	return usersByID(v, in.SearchPage, a.Clock()), nil
}

func (a *API) serveGetUser(ctx context.Context, in *userInput) (*wire.User, error) {
	v := a.Store.Read()
	r, err := lookup.FindKnownUser(ctx, v, in.ID)
	if err != nil {
		return nil, err
	}
	user := newUser(v, r, a.Clock())
	user.Clients = authorizationsOf(v, r.ID)
	if v.IsAway(r.ID) {
		user.Leftovers = lookup.Leftovers(v, r.ID, a.Clock())
	}
	if route.MaySeeUsers(ctx) {
		user.Groups = groupsOfUser(v, r.ID, a.Clock())
	}
	return user, nil
}
