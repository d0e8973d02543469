package api

import (
	"context"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathReach is the path of the list for access reviews.
const PathReach = "/v1/reach"

// Reach lists the upstreams that policies let one agent or user use.
type Reach struct {
	ID            string    `json:"id"`
	Detail        string    `json:"detail,omitempty" doc:"An agent's owner, or a user's email address."`
	Upstreams     []string  `json:"upstreams" nullable:"false" doc:"The upstreams on which policies may permit something."`
	GroupsUnknown string    `json:"groupsUnknown,omitempty" doc:"Why the user's groups are unknown. They could grant more access."`
	LastSeen      time.Time `json:"lastSeen,omitzero" doc:"The last sign-in, allowed call within 90 days, or use of a stored gateway token."`

	LastSeenUncertain string `json:"lastSeenUncertain,omitempty" doc:"Why there may have been a later call."`

	// Only users have the following.
	Name       string     `json:"name,omitempty"`
	Addresses  []string   `json:"addresses,omitempty" nullable:"false" doc:"The email address of the last sign-in, and SCIM's if it differs."`
	Status     UserStatus `json:"status,omitempty" enum:"active,paused,revoked,suspended,disabled"`
	Groups     []string   `json:"groups,omitempty" nullable:"false" doc:"As IDP#NAME."`
	AdminRoles []string   `json:"adminRoles,omitempty" nullable:"false" doc:"The roles with which the user can sign in; a team as team NAME."`
}

func (a *api) registerReview(routes table) {
	type reachInput struct {
		Of string `query:"of" enum:"agents,users" default:"agents"`
		Page
	}
	handle(routes, operation(auditors, http.MethodGet, PathReach, "listReach", "List who can use which upstreams"),
		func(ctx context.Context, in *reachInput) (*List[Reach], error) {
			inspector := a.inspector()
			v := inspector.View
			var list *List[Reach]
			if in.Of == "users" {
				list = pageOf(in.Page, raftfsm.From[raftfsm.User](v, in.After), idOfUser, func(u *raftfsm.User) *Reach {
					r := &Reach{ID: u.ID, Detail: u.Email, LastSeen: at(u.LoginTime), Upstreams: []string{}}
					addPerson(r, v, u, inspector.Now)
					addTokenUse(r, v.GatewayTokensFor(u.ID))
					if !v.StandingOf(u).IsBlocked {
						r.Upstreams, _ = inspector.Upstreams(permissions.Grantee{User: u.ID})
					}
					return r
				})
			} else {
				list = pageOf(in.Page, raftfsm.From[raftfsm.Agent](v, in.After), nameOfAgent, func(agent *raftfsm.Agent) *Reach {
					upstreams, _ := inspector.Upstreams(permissions.Grantee{Agent: agent.Name})
					r := &Reach{ID: agent.Name, Detail: agent.Owner, Upstreams: upstreams}
					addTokenUse(r, v.GatewayTokensOf(agent.Name))
					return r
				})
			}
			return list, a.addLastCalls(ctx, list.Items, in.Of == "users")
		})
}

func nameOfAgent(r *raftfsm.Agent) string { return r.Name }

func addTokenUse(r *Reach, tokens iter.Seq[*raftfsm.GatewayToken]) {
	for t := range tokens {
		if at(t.UseTime).After(r.LastSeen) {
			r.LastSeen = at(t.UseTime)
		}
	}
}

func addPerson(r *Reach, v raftfsm.View, u *raftfsm.User, now time.Time) {
	facts := identity.FactsOf(v, u.ID, now)
	r.Name = displayName(v, u.ID)
	r.Status = statusOf(v, u, now)
	r.Groups = mainGroupNames(v, facts.Groups)
	r.GroupsUnknown = facts.GroupsUnknown
	if facts.Email != "" {
		r.Addresses = append(r.Addresses, facts.Email)
	}
	if facts.Doubts != nil && facts.Doubts.Email != "" {
		r.Addresses = append(r.Addresses, facts.Doubts.Email)
	}
	// A role from a groups claim lapses after an hour, but the next sign-in brings it back, so a review has to show it.
	signIn := at(u.GroupsTime)
	if role, err := admins.RoleOf(v, u.ID, signIn); err == nil {
		r.AdminRoles = append(r.AdminRoles, role)
		if Role(role) == RoleOperator && admins.IsAuditor(v, u.ID, signIn) {
			r.AdminRoles = append(r.AdminRoles, string(RoleAuditor))
		}
	}
	for _, team := range admins.TeamsOf(v, u.ID, signIn) {
		r.AdminRoles = append(r.AdminRoles, roleText(RoleTeam, team))
	}
}

// addLastCalls raises LastSeen to the last calls in the usage totals, because the replicated state does not record the use of editors'
// and identity providers' tokens. The list must be sorted by id.
func (a *api) addLastCalls(ctx context.Context, list []*Reach, areUsers bool) error {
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
			if last := at(found.LastCalls[r.ID] * 1000); last.After(r.LastSeen) {
				r.LastSeen = last
			}
		}
	}
	return nil
}
