package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AdminToken describes an admin token. It never contains the token's secret text.
type AdminToken struct {
	ID       string     `json:"id"`
	Role     Role       `json:"role" enum:"viewer,auditor,operator,security,owner,backup,team"`
	Team     string     `json:"team,omitempty" doc:"The team of a token with the role team."`
	Name     string     `json:"name,omitempty"`
	State    TokenState `json:"state" enum:"active,expired,revoked"`
	Created  time.Time  `json:"created"`
	Expires  time.Time  `json:"expires,omitzero"`
	User     string     `json:"user,omitempty" doc:"The user that the token belongs to, as IDP#SUB. It is revoked when their access is."`
	SignIn   string     `json:"signIn,omitempty" doc:"The browser session that the token came from, as named in the audit log."`
	IssuedBy string     `json:"issuedBy,omitempty" doc:"The admin token that issued this one. See withIssued in the operation revoke."`
}

// AdminTokenRequest is the body of a request to issue an admin token.
type AdminTokenRequest struct {
	Role Role              `json:"role" enum:"viewer,auditor,operator,security,owner,backup,team"`
	Team string            `json:"team,omitempty" maxLength:"63" doc:"The team, for the role team."`
	Name string            `json:"name,omitempty" maxLength:"63" pattern:"^[A-Za-z0-9@._ -]*$" doc:"A label for the token's purpose."`
	TTL  manifest.Duration `json:"ttl,omitzero" doc:"Lifetime, at most 8760h. The default is 24h, or 1h if requested on the local socket."`
}

// IssuedAdminToken is a new admin token with its secret text, which is returned only once.
type IssuedAdminToken struct {
	AdminToken
	Text string `json:"token" doc:"The token itself. It is not stored and cannot be shown again."`
}

func (a *api) registerAdminTokens(routes table) {
	handle(routes, operation(ownerOnly, http.MethodGet, "/v1/admin-tokens", "listAdminTokens", "List admin tokens"),
		func(_ context.Context, in *Page) (*List[AdminToken], error) {
			view, idOf := a.Store.Read(), func(t *raftfsm.AdminToken) string { return t.ID }
			return pageOf(*in, raftfsm.From[raftfsm.AdminToken](view, in.After), idOf, func(t *raftfsm.AdminToken) *AdminToken {
				return &AdminToken{
					ID: t.ID, Role: Role(t.Role), Team: t.Team, Name: t.Name, User: t.User, SignIn: t.SignIn, IssuedBy: t.IssuedBy,
					State:   tokenState(view.AdminTokenRevoked(t), t.ExpireTime, a.Clock()),
					Created: at(t.CreateTime), Expires: at(t.ExpireTime),
				}
			}), nil
		})

	type issueInput struct{ Body AdminTokenRequest }
	issue := operation(ownerOnly, http.MethodPost, "/v1/admin-tokens", "issueAdminToken", "Issue an admin token")
	issue.DefaultStatus = http.StatusCreated
	handle(routes, issue, func(ctx context.Context, in *issueInput) (*IssuedAdminToken, error) {
		return a.issueAdminToken(ctx, in.Body)
	})
}

func (a *api) issueAdminToken(ctx context.Context, in AdminTokenRequest) (*IssuedAdminToken, error) {
	if (in.Role == RoleTeam) != (in.Team != "") {
		return nil, invalid(manifest.Problems{{Pointer: "/team", Message: "must be given for the role team, and for no other role"}})
	}
	if _, ok := a.Store.Read().Team(in.Team); !ok && in.Team != "" {
		return nil, errNoResource(manifest.KindTeam, in.Team)
	}
	defaultTTL := defaultAdminTTL
	if caller(ctx).local != "" {
		defaultTTL = localAdminTTL
	}
	ttl, err := lifetime(in.TTL, defaultTTL, maxAdminTTL)
	if err != nil {
		return nil, err
	}
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		return nil, err
	}
	record := raftfsm.AdminToken{ID: newID("at"), Hash: hash, Role: string(in.Role), Name: in.Name, ExpireTime: a.Clock().Add(ttl).UnixMilli()}
	who := caller(ctx)
	record.Team = in.Team
	record.User = who.user
	record.Session = who.session
	record.SignIn = who.signIn
	record.IssuedBy = who.tokenID
	command := &raftfsm.PutAdminToken{Time: a.now(), Token: record, CheckedIndex: who.checked}
	what := action{method: "issue", kind: "admin token", name: record.ID + " (" + roleText(in.Role, in.Team) + ")"}
	if _, err := a.commit(ctx, what, command); err != nil {
		if errors.Is(err, raftfsm.ErrRevoked) {
			return nil, huma.Error403Forbidden("the access of " + who.user + " has just been revoked or signed out: sign in again")
		}
		return nil, err
	}
	return &IssuedAdminToken{
		AdminToken: AdminToken{
			ID: record.ID, Role: in.Role, Name: in.Name, State: TokenActive, Created: at(command.Time), Expires: at(record.ExpireTime),
			Team: in.Team, User: record.User, SignIn: command.Token.SignIn, IssuedBy: command.Token.IssuedBy,
		},
		Text: text.ExposeString(),
	}, nil
}
