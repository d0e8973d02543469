package tokens

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func tokenState(revoked bool, expire int64, now time.Time) wire.TokenState {
	switch {
	case revoked:
		return wire.TokenRevoked
	case expire != 0 && expire <= now.UnixMilli():
		return wire.TokenExpired
	default:
		return wire.TokenActive
	}
}

const (
	defaultTTL      = 90 * 24 * time.Hour
	maxTTL          = 10 * 365 * 24 * time.Hour
	defaultAdminTTL = 24 * time.Hour
	localAdminTTL   = time.Hour // short, because a caller on the local socket can easily issue another
	maxAdminTTL     = 365 * 24 * time.Hour
)

type listTokensInput struct {
	Agent string `query:"agent" maxLength:"63"`
	User  string `query:"user" maxLength:"320" doc:"IDP#SUB, an email address or a login."`
	route.Page
}

func (a *API) serveListTokens(ctx context.Context, in *listTokensInput) (*wire.List[wire.Token], error) {
	v := a.Store.Read()
	user, err := lookup.FindUser(ctx, v, in.User)
	if err != nil {
		return nil, err
	}
	tokens := raftfsm.From[raftfsm.GatewayToken](v, in.After)
	if user != "" {
		tokens = v.GatewayTokensFor(user)
	} else if in.Agent != "" {
		tokens = v.GatewayTokensOf(in.Agent)
	}
	return route.PageOf(in.Page, tokens, func(t *raftfsm.GatewayToken) string { return t.ID },
		func(t *raftfsm.GatewayToken) *wire.Token {
			if in.Agent != "" && in.Agent != t.Agent {
				return nil
			}
			token := a.token(v, t)
			token.UserName = lookup.UserName(ctx, v, t.User)
			return token
		}), nil
}

type issueTokenInput struct{ Body wire.TokenRequest }

func (a *API) serveIssueToken(ctx context.Context, in *issueTokenInput) (*wire.IssuedToken, error) {
	return a.issueToken(ctx, in.Body)
}

func (a *API) token(v raftfsm.View, t *raftfsm.GatewayToken) *wire.Token {
	return &wire.Token{
		ID: t.ID, Agent: t.Agent, User: t.User, Upstreams: t.Upstreams, State: lookup.GatewayTokenState(v, t, a.Clock()),
		Created: wire.Time(t.CreateTime), Expires: wire.Time(v.GatewayTokenExpiry(t, a.Now())),
		Name: t.Name, LastUsed: wire.Time(t.UseTime), SeenBy: t.SeenBy, IssuedBy: t.IssuingUser,
		ReplacedBy: t.ReplacedBy, SelfIssued: t.SelfIssued, PauseCause: lookup.PauseCause(v, t, a.Clock()),
	}
}

func (a *API) issueToken(ctx context.Context, in wire.TokenRequest) (*wire.IssuedToken, error) {
	v := a.Store.Read()
	if _, ok := v.Agent(in.Agent); !ok {
		return nil, huma.Error404NotFound(fmt.Sprintf("there is no agent %q: check the name, or use `sallyport create agent`", in.Agent))
	}
	ttl, err := route.Lifetime(in.TTL, defaultTTL, maxTTL)
	if err != nil {
		return nil, err
	}
	in.User, err = lookup.FindGrantee(ctx, v, in.User)
	if err != nil {
		return nil, err
	}
	upstreams := slices.Compact(slices.Sorted(slices.Values(in.Upstreams)))
	for _, name := range upstreams {
		if _, ok := v.Upstream(name); !ok {
			return nil, huma.Error404NotFound(fmt.Sprintf("there is no server %q to limit the token to", name))
		}
	}
	text, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		return nil, err
	}
	record := raftfsm.GatewayToken{
		ID: route.NewID("gt"), Hash: hash, Agent: in.Agent, User: in.User, Upstreams: upstreams, ExpireTime: a.Clock().Add(ttl).UnixMilli(),
		Name: in.Name, IssuingUser: route.Caller(ctx).IssuingUser(v),
	}
	command := &raftfsm.PutGatewayToken{Time: a.Now(), Token: record}
	if err := a.Protect(ctx, command); err != nil {
		return nil, err // checked early, so that a refused request creates no user record
	}
	if err := a.ensureUser(ctx, v, in.User); err != nil {
		return nil, err
	}
	action := route.Action{Method: "issue", Kind: "token", Name: record.ID, Agent: in.Agent, User: in.User}
	if _, err := a.Commit(ctx, action, command); err != nil {
		if errors.Is(err, raftfsm.ErrRevoked) {
			return nil, huma.Error409Conflict("user " + in.User + " has no access: they are suspended by an administrator or their provider")
		}
		if errors.Is(err, raftfsm.ErrNotFound) {
			return nil, huma.Error409Conflict(fmt.Sprintf("agent %q was deleted meanwhile: apply it again, then repeat", in.Agent))
		}
		return nil, err
	}
	record.CreateTime = command.Time
	return &wire.IssuedToken{
		Token: wire.Token{
			ID: record.ID, Agent: in.Agent, User: in.User, Upstreams: upstreams, State: wire.TokenActive,
			Created: wire.Time(record.CreateTime), Expires: wire.Time(record.ExpireTime), Name: record.Name, IssuedBy: record.IssuingUser,
		},
		Text: text.ExposeString(),
	}, nil
}

// ensureUser creates the record of a user who has never signed in, so that a token can be issued for them. It ignores an empty id.
func (a *API) ensureUser(ctx context.Context, v raftfsm.View, id string) error {
	if id == "" {
		return nil
	}
	idp, subject, ok := strings.Cut(id, "#")
	if !ok || idp == "" || !lookup.IsSubject(subject) {
		return route.Invalid(manifest.Problems{{
			Pointer: "/user", Message: fmt.Sprintf("%q is not a valid user id: write IDENTITY-PROVIDER#SUBJECT, such as corp#248289761001", id),
		}})
	}
	if _, ok := v.IdentityProvider(idp); !ok {
		return huma.Error404NotFound(fmt.Sprintf("there is no identity provider %q: apply it first, or give one that exists", idp))
	}
	command := &raftfsm.PutUser{Time: a.Now(), User: raftfsm.User{ID: id, IdP: idp, Subject: subject}}
	// A retried request must submit the same Raft commands in the same order, because duplicates are recognized by their position in the
	// request.
	_, repeated := v.Repeated(cluster.RequestOf(ctx, command))
	if _, known := v.User(id); known && !repeated {
		return nil
	}
	_, err := a.Commit(ctx, route.Action{Method: "put", Kind: "user", Name: id}, command)
	if errors.Is(err, raftfsm.ErrNotFound) {
		return huma.Error409Conflict(fmt.Sprintf("identity provider %q was deleted meanwhile: apply it again, then repeat", idp))
	}
	return err
}
