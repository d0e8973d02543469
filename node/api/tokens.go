package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// TokenState is the validity of a token: active, expired or revoked.
type TokenState string

// The states of a token.
const (
	TokenActive  TokenState = "active"
	TokenExpired TokenState = "expired"
	TokenRevoked TokenState = "revoked"
)

func tokenState(revoked bool, expire int64, now time.Time) TokenState {
	switch {
	case revoked:
		return TokenRevoked
	case expire != 0 && expire <= now.UnixMilli():
		return TokenExpired
	default:
		return TokenActive
	}
}

// Token describes a gateway token. It never contains the token's secret text.
type Token struct {
	ID        string     `json:"id"`
	Agent     string     `json:"agent"`
	User      string     `json:"user,omitempty" doc:"The user that the agent acts for, as IDP#SUB; empty if none."`
	UserName  string     `json:"userName,omitempty" doc:"That user's name; only in lists."`
	Upstreams []string   `json:"upstreams,omitempty" nullable:"false" doc:"The token works for these only; all if empty."`
	State     TokenState `json:"state" enum:"active,expired,revoked"`
	Created   time.Time  `json:"created"`
	Expires   time.Time  `json:"expires,omitzero"`
	Name      string     `json:"name,omitempty"`
	LastUsed  time.Time  `json:"lastUsed,omitzero" doc:"Accurate to an hour; omitted if the token was never used."`
	// SeenBy names a former owner of the agent who may still know the token.
	SeenBy     string `json:"seenBy,omitempty" doc:"An owner of the agent who has left since the token was issued: rotate it."`
	ReplacedBy string `json:"replacedBy,omitempty" doc:"The id of the token that replaced this one."`
}

// TokenRequest is the body of a request to issue a gateway token.
type TokenRequest struct {
	Agent     string            `json:"agent" maxLength:"63"`
	User      string            `json:"user,omitempty" maxLength:"320" doc:"The user to act for: IDP#SUB, or a verified email address."`
	TTL       manifest.Duration `json:"ttl,omitzero" doc:"Lifetime, such as 720h. The default is 2160h."`
	Upstreams []string          `json:"upstreams,omitempty" maxItems:"64" nullable:"false" doc:"Limit the token to these upstreams."`
	Name      string            `json:"name,omitempty" maxLength:"63" pattern:"^[A-Za-z0-9@._ -]*$" doc:"A label for the token's purpose."`
}

// IssuedToken is a new gateway token with its secret text, which is returned only once.
type IssuedToken struct {
	Token
	Text string `json:"token" doc:"The token itself. It is not stored and cannot be shown again."`
}

const (
	defaultTTL      = 90 * 24 * time.Hour
	maxTTL          = 10 * 365 * 24 * time.Hour
	defaultAdminTTL = 24 * time.Hour
	localAdminTTL   = time.Hour // short, because a caller on the local socket can easily issue another
	maxAdminTTL     = 365 * 24 * time.Hour
)

func (a *api) registerTokens(routes table) {
	type listInput struct {
		Agent string `query:"agent" maxLength:"63"`
		User  string `query:"user" maxLength:"320" doc:"IDP#SUB, an email address or a login."`
		Page
	}
	handle(routes, operation(everyone.andTeams(), http.MethodGet, "/v1/tokens", "listTokens", "List gateway tokens"),
		func(ctx context.Context, in *listInput) (*List[Token], error) {
			v := a.Store.Read()
			user, err := findUser(ctx, v, in.User)
			if err != nil {
				return nil, err
			}
			tokens := raftfsm.From[raftfsm.GatewayToken](v, in.After)
			if user != "" {
				tokens = v.GatewayTokensFor(user)
			} else if in.Agent != "" {
				tokens = v.GatewayTokensOf(in.Agent)
			}
			return pageOf(in.Page, tokens, func(t *raftfsm.GatewayToken) string { return t.ID },
				func(t *raftfsm.GatewayToken) *Token {
					if in.Agent != "" && in.Agent != t.Agent {
						return nil
					}
					token := a.token(v, t)
					token.UserName = userName(ctx, v, t.User)
					return token
				}), nil
		})

	type issueInput struct{ Body TokenRequest }
	issue := operation(operators.andTeams(), http.MethodPost, "/v1/tokens", "issueToken", "Issue a gateway token")
	issue.DefaultStatus = http.StatusCreated
	handle(routes, issue, func(ctx context.Context, in *issueInput) (*IssuedToken, error) {
		return a.issueToken(ctx, in.Body)
	})
	a.registerRotation(routes)
}

func (a *api) token(v raftfsm.View, t *raftfsm.GatewayToken) *Token {
	return &Token{
		ID: t.ID, Agent: t.Agent, User: t.User, Upstreams: t.Upstreams, State: gatewayTokenState(v, t, a.Clock()),
		Created: at(t.CreateTime), Expires: at(t.ExpireTime), Name: t.Name, LastUsed: at(t.UseTime), SeenBy: t.SeenBy, ReplacedBy: t.ReplacedBy,
	}
}

func gatewayTokenState(v raftfsm.View, t *raftfsm.GatewayToken, now time.Time) TokenState {
	switch err := v.CheckGatewayToken(t, now.UnixMilli()); {
	case err == nil:
		return TokenActive
	case errors.Is(err, raftfsm.ErrExpired):
		return TokenExpired
	}
	return TokenRevoked
}

// activeTokens counts the gateway tokens of an agent that are neither expired nor revoked.
func activeTokens(v raftfsm.View, agent string, now time.Time) int {
	return countIf(v.GatewayTokensOf(agent), func(t *raftfsm.GatewayToken) bool { return gatewayTokenState(v, t, now) == TokenActive })
}

func (a *api) issueToken(ctx context.Context, in TokenRequest) (*IssuedToken, error) {
	v := a.Store.Read()
	if _, ok := v.Agent(in.Agent); !ok {
		return nil, huma.Error404NotFound(fmt.Sprintf("there is no agent %q: apply one first", in.Agent))
	}
	ttl, err := lifetime(in.TTL, defaultTTL, maxTTL)
	if err != nil {
		return nil, err
	}
	in.User, err = findGrantee(ctx, v, in.User)
	if err != nil {
		return nil, err
	}
	upstreams := slices.Compact(slices.Sorted(slices.Values(in.Upstreams)))
	for _, name := range upstreams {
		if _, ok := v.Upstream(name); !ok {
			return nil, huma.Error404NotFound(fmt.Sprintf("there is no upstream %q to limit the token to", name))
		}
	}
	text, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		return nil, err
	}
	record := raftfsm.GatewayToken{
		ID: newID("gt"), Hash: hash, Agent: in.Agent, User: in.User, Upstreams: upstreams, ExpireTime: a.Clock().Add(ttl).UnixMilli(),
		Name: in.Name,
	}
	command := &raftfsm.PutGatewayToken{Time: a.now(), Token: record}
	if err := a.protect(ctx, command); err != nil {
		return nil, err // checked early, so that a refused request creates no user record
	}
	if err := a.ensureUser(ctx, v, in.User); err != nil {
		return nil, err
	}
	if _, err := a.commit(ctx, action{method: "issue", kind: "token", name: record.ID, agent: in.Agent, user: in.User}, command); err != nil {
		if errors.Is(err, raftfsm.ErrRevoked) {
			return nil, huma.Error409Conflict("user " + in.User + " has no access: they are suspended, or deactivated at their identity provider")
		}
		if errors.Is(err, raftfsm.ErrNotFound) {
			return nil, huma.Error409Conflict(fmt.Sprintf("agent %q was deleted meanwhile: apply it again, then repeat", in.Agent))
		}
		return nil, err
	}
	record.CreateTime = command.Time
	return &IssuedToken{
		Token: Token{
			ID: record.ID, Agent: in.Agent, User: in.User, Upstreams: upstreams, State: TokenActive,
			Created: at(record.CreateTime), Expires: at(record.ExpireTime), Name: record.Name,
		},
		Text: text.ExposeString(),
	}, nil
}

func lifetime(asked manifest.Duration, usual, most time.Duration) (time.Duration, error) {
	ttl := time.Duration(asked)
	if ttl == 0 {
		return usual, nil
	}
	if ttl < time.Second || ttl > most {
		return 0, invalid(manifest.Problems{{Pointer: "/ttl", Message: fmt.Sprintf("%s is not between 1s and %s", ttl, most)}})
	}
	return ttl, nil
}

// at converts stored Unix milliseconds to a UTC time. Zero, meaning never, becomes the zero Time.
func at(millis int64) time.Time {
	if millis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(millis).UTC()
}
