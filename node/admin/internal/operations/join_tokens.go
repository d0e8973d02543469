package operations

import (
	"context"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	defaultJoinTTL = 10 * time.Minute
	maxJoinTTL     = 24 * time.Hour
	maxReusableTTL = 365 * 24 * time.Hour
)

func (a *API) serveListJoinTokens(context.Context, *struct{}) (*wire.List[wire.JoinToken], error) {
	out := &wire.List[wire.JoinToken]{Items: []*wire.JoinToken{}}
	v := a.Store.Read()
	for t := range v.JoinTokens() {
		if t.UsedIndex != 0 && t.UsedBy == "" {
			continue // the token was deleted
		}
		token := joinToken(t)
		if err := v.CheckJoinTokenIssuer(t); err != nil && t.Usable(a.Now()) {
			token.Problem = err.Error()
		}
		out.Items = append(out.Items, token)
	}
	return out, nil
}

type createJoinTokenInput struct{ Body wire.JoinTokenRequest }

func (a *API) serveCreateJoinToken(ctx context.Context, in *createJoinTokenInput) (*wire.IssuedJoinToken, error) {
	role := raftfsm.NodeRole(in.Body.Role)
	longest := maxJoinTTL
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
	ttl, err := route.Lifetime(in.Body.TTL, defaultJoinTTL, longest)
	if err != nil {
		return nil, err
	}
	out := &wire.IssuedJoinToken{}
	regions := slices.Compact(slices.Sorted(slices.Values(in.Body.Regions)))
	err = a.AuditAndRun(ctx, route.Action{Method: "issue", Kind: "join-token", Name: in.Body.Role}, func() error {
		text, t, err := a.Cluster.NewJoinToken(ctx, cluster.JoinTerms{
			Role: role, Regions: regions, Uses: in.Body.Uses, TTL: ttl, By: route.Caller(ctx).String(), SharedName: in.Body.SharedName,
			IssuingUser: route.Caller(ctx).IssuingUser(a.Store.Read()),
		})
		if err != nil {
			return err
		}
		if _, ok := a.Store.Read().JoinToken(t.ID); !ok {
			return route.ErrIssuedBefore()
		}
		*out = wire.IssuedJoinToken{JoinToken: *joinToken(t), Text: text.ExposeString()}
		if in.Body.Uses > 1 && len(regions) == 0 {
			out.Warnings = []string{"this reusable token has no region, so any edge that holds it can get the keys of every region: " +
				"create one token per region with --region"}
		}
		return nil
	})
	return out, err
}

type deleteJoinTokenInput struct {
	ID string `path:"id" maxLength:"63"`
}

func (a *API) serveDeleteJoinToken(ctx context.Context, in *deleteJoinTokenInput) (*struct{}, error) {
	_, err := a.Commit(ctx, route.Action{Method: "delete", Kind: "join-token", Name: in.ID}, &raftfsm.DeleteJoinToken{ID: in.ID})
	return nil, err
}

func joinToken(t *raftfsm.JoinToken) *wire.JoinToken {
	return &wire.JoinToken{
		ID: t.ID, Role: string(t.Role), Regions: t.Regions, Expires: wire.Time(t.ExpireTime), UsedBy: t.UsedBy, By: t.By, Uses: t.Uses,
		Joined:     t.Joined,
		SharedName: t.SharedName,
	}
}
