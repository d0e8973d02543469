package api

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// JoinToken describes a join token. It never contains the token's secret text.
type JoinToken struct {
	ID      string    `json:"id"`
	Role    string    `json:"role" enum:"voter,edge"`
	Regions []string  `json:"regions,omitempty" nullable:"false"`
	Expires time.Time `json:"expires"`
	UsedBy  string    `json:"usedBy,omitempty"`
	Uses    int       `json:"uses,omitempty" doc:"The number of edges that may join with a reusable token."`
	Joined  []string  `json:"joined,omitempty" nullable:"false" doc:"The edges that have joined with this token."`
	By      string    `json:"by,omitempty"`

	SharedName string `json:"sharedName,omitempty"`
}

// JoinTokenRequest is the body of a request to create a join token.
type JoinTokenRequest struct {
	Role    string            `json:"role" enum:"voter,edge"`
	TTL     manifest.Duration `json:"ttl,omitzero" doc:"Lifetime. The default is 10m."`
	Regions []string          `json:"regions,omitempty" maxItems:"64" nullable:"false" doc:"The regions that the node may join. Default: any"`
	Uses    int               `json:"uses,omitempty" minimum:"0" maximum:"10000" doc:"How many edges may join with it. The default is 1."`

	SharedName string `json:"sharedName,omitempty" maxLength:"253" doc:"A host of publicURL or of other nodes that the edges may advertise."`
}

// IssuedJoinToken is a new join token with its secret text, which is returned only once.
type IssuedJoinToken struct {
	JoinToken
	Text     string   `json:"token"`
	Warnings []string `json:"warnings,omitempty" nullable:"false"`
}

const (
	defaultJoinTTL = 10 * time.Minute
	maxJoinTTL     = 24 * time.Hour
	maxReusableTTL = 365 * 24 * time.Hour
)

func (a *api) registerJoinTokens(routes table) {
	handle(routes, operation(everyone, http.MethodGet, "/v1/join-tokens", "listJoinTokens", "List join tokens"),
		func(context.Context, *struct{}) (*List[JoinToken], error) {
			out := &List[JoinToken]{Items: []*JoinToken{}}
			for t := range a.Store.Read().JoinTokens() {
				if t.UsedIndex != 0 && t.UsedBy == "" {
					continue // the token was deleted
				}
				out.Items = append(out.Items, joinToken(t))
			}
			return out, nil
		})

	type createInput struct{ Body JoinTokenRequest }
	create := operation(ownerOnly, http.MethodPost, "/v1/join-tokens", "createJoinToken", "Create a token with which nodes join")
	create.DefaultStatus = http.StatusCreated
	handle(routes, create, func(ctx context.Context, in *createInput) (*IssuedJoinToken, error) {
		role, longest := raftfsm.NodeRole(in.Body.Role), maxJoinTTL
		if in.Body.Uses > 1 {
			if role != raftfsm.RoleEdge {
				return nil, huma.Error422UnprocessableEntity("only tokens for edges are reusable, because a voter holds all keys: create one per voter")
			}
			longest = maxReusableTTL
		}
		if err := pki.CheckSharedName(in.Body.SharedName); err != nil {
			return nil, huma.Error422UnprocessableEntity("sharedName: " + err.Error())
		}
		if in.Body.SharedName != "" && role != raftfsm.RoleEdge {
			return nil, huma.Error422UnprocessableEntity("only tokens for edges take a shared name, because a voter may advertise any name")
		}
		ttl, err := lifetime(in.Body.TTL, defaultJoinTTL, longest)
		if err != nil {
			return nil, err
		}
		out := &IssuedJoinToken{}
		regions := slices.Compact(slices.Sorted(slices.Values(in.Body.Regions)))
		err = a.auditAndRun(ctx, action{method: "issue", kind: "join-token", name: in.Body.Role}, func() error {
			text, t, err := a.Cluster.NewJoinToken(ctx, cluster.JoinTerms{
				Role: role, Regions: regions, Uses: in.Body.Uses, TTL: ttl, By: caller(ctx).String(), SharedName: in.Body.SharedName,
			})
			if err != nil {
				return err
			}
			if _, ok := a.Store.Read().JoinToken(t.ID); !ok {
				return errIssuedBefore()
			}
			*out = IssuedJoinToken{JoinToken: *joinToken(t), Text: text.ExposeString()}
			if in.Body.Uses > 1 && len(regions) == 0 {
				out.Warnings = []string{"this reusable token has no region, so any edge that holds it can get the keys of every region: " +
					"create one token per region with --region"}
			}
			return nil
		})
		return out, err
	})

	type deleteInput struct {
		ID string `path:"id" maxLength:"63"`
	}
	remove := operation(ownerOnly, http.MethodDelete, "/v1/join-tokens/{id}", "deleteJoinToken", "Delete a join token that is still usable")
	remove.DefaultStatus = http.StatusNoContent
	handleRaw(routes, remove, func(ctx context.Context, in *deleteInput) (*struct{}, error) {
		_, err := a.commit(ctx, action{method: "delete", kind: "join-token", name: in.ID}, &raftfsm.DeleteJoinToken{ID: in.ID})
		return nil, err
	})
}

func joinToken(t *raftfsm.JoinToken) *JoinToken {
	return &JoinToken{
		ID: t.ID, Role: string(t.Role), Regions: t.Regions, Expires: at(t.ExpireTime), UsedBy: t.UsedBy, By: t.By, Uses: t.Uses, Joined: t.Joined,
		SharedName: t.SharedName,
	}
}
