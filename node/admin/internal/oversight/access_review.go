package oversight

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type reachInput struct {
	Of string `query:"of" enum:"agents,users" default:"agents"`
	route.Page
}

func (a *API) serveListReach(ctx context.Context, in *reachInput) (*wire.List[wire.Reach], error) {
	inspector := a.inspector()
	v, reach := inspector.View, inspector.NewReachFinder()
	var list *wire.List[wire.Reach]
	if in.Of == "users" {
		list = route.PageOf(in.Page, raftfsm.From[raftfsm.User](v, in.After), idOfUser, func(u *raftfsm.User) *wire.Reach {
			r := &wire.Reach{ID: u.ID, Detail: u.Email, LastSeen: wire.Time(u.LoginTime), Upstreams: []string{}}
			addPerson(r, v, u, inspector.Now)
			addTokenUse(r, v.GatewayTokensFor(u.ID))
			if !v.StandingOf(u).IsBlocked {
				r.Upstreams = reach.Upstreams(wire.Grantee{User: u.ID})
			}
			return r
		})
	} else {
		list = route.PageOf(in.Page, raftfsm.From[raftfsm.Agent](v, in.After), lookup.NameOfAgent, func(agent *raftfsm.Agent) *wire.Reach {
			upstreams := reach.Upstreams(wire.Grantee{Agent: agent.Name})
			r := &wire.Reach{ID: agent.Name, Detail: agent.Owner, Upstreams: upstreams}
			addTokenUse(r, v.GatewayTokensOf(agent.Name))
			return r
		})
	}
	return list, a.addLastCalls(ctx, list.Items, in.Of == "users")
}

func addTokenUse(r *wire.Reach, tokens iter.Seq[*raftfsm.GatewayToken]) {
	for t := range tokens {
		if wire.Time(t.UseTime).After(r.LastSeen) {
			r.LastSeen = wire.Time(t.UseTime)
		}
	}
}

func addPerson(r *wire.Reach, v raftfsm.View, u *raftfsm.User, now time.Time) {
	facts := identity.FactsOf(v, u.ID, now)
	r.Name = lookup.DisplayName(v, u.ID)
	r.Status = statusOf(v, u, now)
	r.Groups = lookup.MainGroupNames(v, facts.Groups)
	r.GroupsUnknown = facts.GroupsUnknown
	if facts.Email != "" {
		r.Addresses = append(r.Addresses, facts.Email)
	}
	if facts.Doubts != nil && facts.Doubts.Email != "" {
		r.Addresses = append(r.Addresses, facts.Doubts.Email)
	}
	// A role from a groups claim lapses after an hour, but the next sign-in brings it back, so a review has to show it.
	signIn := wire.Time(u.GroupsTime)
	if role, err := admins.RoleOf(v, u.ID, signIn); err == nil {
		r.AdminRoles = append(r.AdminRoles, role)
		if wire.Role(role) == wire.RoleOperator && admins.IsAuditor(v, u.ID, signIn) {
			r.AdminRoles = append(r.AdminRoles, string(wire.RoleAuditor))
		}
	}
	for _, team := range admins.TeamsOf(v, u.ID, signIn) {
		r.AdminRoles = append(r.AdminRoles, wire.RoleText(wire.RoleTeam, team))
	}
}

// addLastCalls raises LastSeen to the last calls in the usage totals, because the replicated state does not record the use of editors'
// and identity providers' tokens. The list must be sorted by id.
func (a *API) addLastCalls(ctx context.Context, list []*wire.Reach, areUsers bool) error {
	const fitsInAMessage = 5000
	for part := range slices.Chunk(list, fitsInAMessage) {
		callers := &usage.Callers{AreUsers: areUsers, First: part[0].ID, Last: part[len(part)-1].ID}
		found, err := a.Usage(ctx, usage.Query{Period: "30d", Now: a.Clock(), LastCallsOf: callers})
		if err != nil {
			return err
		}
		var gaps []string
		for _, node := range slices.Sorted(maps.Keys(found.Missing)) {
			gaps = append(gaps, "calls of node "+node+" are missing: "+found.Missing[node])
		}
		uncertain := strings.Join(gaps, "; ")
		for _, r := range part {
			r.LastSeenUncertain = uncertain
			if last := wire.Time(found.LastCalls[r.ID] * 1000); last.After(r.LastSeen) {
				r.LastSeen = last
			}
		}
	}
	return nil
}
