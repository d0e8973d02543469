package api

import (
	"context"
	"iter"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Reach lists the upstreams that policies let one agent or user use.
type Reach struct {
	ID            string    `json:"id"`
	Detail        string    `json:"detail,omitempty" doc:"An agent's owner, or a user's email address."`
	Upstreams     []string  `json:"upstreams" nullable:"false" doc:"The upstreams on which policies may permit something."`
	GroupsUnknown string    `json:"groupsUnknown,omitempty" doc:"Why the user's groups are unknown. They could grant more access."`
	LastSeen      time.Time `json:"lastSeen,omitzero" doc:"The last use of a gateway token that still exists, or the last sign-in."`
}

func (a *api) registerReview(routes huma.API) {
	type reachInput struct {
		Of string `query:"of" enum:"agents,users" default:"agents"`
		Page
	}
	type listReach struct{ Body List[Reach] }
	huma.Register(routes, operation(authz{roles: auditors}, http.MethodGet, "/v1/reach", "listReach", "List who can use which upstreams"),
		func(_ context.Context, in *reachInput) (*listReach, error) {
			inspector := accessRoutes{a}.inspector()
			v := inspector.View
			var list List[Reach]
			if in.Of == "users" {
				list = pageOf(in.Page, raftfsm.From[raftfsm.User](v, in.After), idOfUser, func(u *raftfsm.User) *Reach {
					r := &Reach{ID: u.ID, Detail: u.Email, LastSeen: at(u.LoginTime), Upstreams: []string{}}
					r.addTokenUse(v.GatewayTokensFor(u.ID))
					if !v.StandingOf(u).IsBlocked {
						r.Upstreams, r.GroupsUnknown = inspector.Upstreams(permissions.Grantee{User: u.ID})
					}
					return r
				})
			} else {
				list = pageOf(in.Page, raftfsm.From[raftfsm.Agent](v, in.After), nameOfAgent, func(agent *raftfsm.Agent) *Reach {
					upstreams, _ := inspector.Upstreams(permissions.Grantee{Agent: agent.Name})
					r := &Reach{ID: agent.Name, Detail: agent.Owner, Upstreams: upstreams}
					r.addTokenUse(v.GatewayTokensOf(agent.Name))
					return r
				})
			}
			return &listReach{list}, nil
		})
}

func nameOfAgent(r *raftfsm.Agent) string { return r.Name }

func (r *Reach) addTokenUse(tokens iter.Seq[*raftfsm.GatewayToken]) {
	for t := range tokens {
		if at(t.UseTime).After(r.LastSeen) {
			r.LastSeen = at(t.UseTime)
		}
	}
}
