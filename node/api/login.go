package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// LoginPage is the page on which a user confirms an administrator sign-in.
type LoginPage struct {
	URL      string `json:"url" doc:"Redirects if given the query parameters challenge, state and redirect; otherwise asks for userCode."`
	UserCode string `json:"userCode"`
}

// LoginRequest redeems a confirmed sign-in for an admin token.
type LoginRequest struct {
	Verifier string `json:"verifier" minLength:"43" maxLength:"128" doc:"The PKCE verifier of the challenge (RFC 7636, S256)."`
	Code     string `json:"code,omitempty" maxLength:"128" doc:"The code from the redirect. Omit it if the user typed the user code."`
	Name     string `json:"name,omitempty" maxLength:"63" pattern:"^[A-Za-z0-9@._ -]*$" doc:"A label for the token's purpose."`
	Team     string `json:"team,omitempty" maxLength:"63" doc:"Sign in for this team. A user without an admin role gets their first team."`
}

// PathLogin is the path at which users sign in to get admin tokens.
const PathLogin = "/v1/login"

const loginTTL = 8 * time.Hour

func (a *api) registerLogin(routes table) {
	type beginInput struct {
		Challenge string `query:"challenge" required:"true" pattern:"^[A-Za-z0-9_-]{43}$" doc:"RFC 7636, S256."`
	}
	handle(routes, anonymous(http.MethodGet, PathLogin, "beginLogin", "Get the URL at which administrators sign in"),
		func(_ context.Context, in *beginInput) (*LoginPage, error) {
			v := a.Store.Read()
			s, ok := v.Settings()
			if !ok || s.PublicURL == "" || !v.HasAdmins() && countIf(v.Teams(), func(t *raftfsm.Team) bool { return len(t.Admins) > 0 }) == 0 {
				return nil, huma.Error409Conflict("users cannot sign in as administrators here: use an admin token, " +
					"or ask an owner to set spec.admins of an IdentityProvider or a Team, and spec.publicURL of the Cluster")
			}
			return &LoginPage{URL: s.PublicURL + admins.PathConfirm, UserCode: admins.UserCode(in.Challenge)}, nil
		})

	type finishInput struct{ Body LoginRequest }
	finish := anonymous(http.MethodPost, PathLogin, "finishLogin", "Redeem a confirmed sign-in for an admin token; 428 until it is confirmed")
	finish.DefaultStatus = http.StatusCreated
	handle(routes, finish, func(ctx context.Context, in *finishInput) (*IssuedAdminToken, error) {
		return a.finishLogin(ctx, in.Body)
	})
}

// anonymous describes an operation that needs no token.
func anonymous(method, path, id, summary string) huma.Operation {
	o := operation(authz{anonymous: true}, method, path, id, summary)
	o.Description = "Needs no token."
	o.Security = []map[string][]string{{}}
	o.MaxBodyBytes = 1 << 10
	return o
}

func (a *api) finishLogin(ctx context.Context, in LoginRequest) (*IssuedAdminToken, error) {
	confirmation, ok := a.Confirmations.Take(crypto.SecretString(in.Verifier), crypto.SecretString(in.Code), a.Clock())
	if !ok {
		return nil, huma.NewError(http.StatusPreconditionRequired,
			"this sign-in is not confirmed, was used, or was confirmed more than two minutes ago: confirm it in the browser")
	}
	who := caller(ctx)
	who.user = confirmation.User
	who.session = confirmation.Session
	who.signIn = confirmation.SignIn
	who.checked = confirmation.Index
	request := AdminTokenRequest{Role: Role(confirmation.Role), Name: in.Name, TTL: manifest.Duration(loginTTL)}
	switch {
	case in.Team == "" && request.Role == RoleTeam && len(confirmation.Teams) > 0:
		request.Team = confirmation.Teams[0]
	case in.Team == "":
	case request.Role == RoleOwner || slices.Contains(confirmation.Teams, in.Team):
		request.Role, request.Team = RoleTeam, in.Team
	default:
		return nil, huma.Error403Forbidden(who.user + " is not a member of team " + in.Team + ": ask an owner to add them to its spec.admins")
	}
	issued, err := a.issueAdminToken(withCaller(ctx, who), request)
	// The user's confirmation has been consumed, so a retry cannot succeed. Return 409, because a polling client would keep retrying after a
	// 503.
	if failed, ok := errors.AsType[huma.StatusError](a.problem(ctx, err)); ok && failed.GetStatus() == http.StatusServiceUnavailable {
		return nil, huma.Error409Conflict("the sign-in was confirmed, but no token could be issued (" + failed.Error() + "): sign in again")
	}
	return issued, err
}
