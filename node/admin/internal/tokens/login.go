package tokens

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	loginTTL             = 8 * time.Hour
	operationFinishLogin = "finishLogin"
)

type beginLoginInput struct {
	Challenge string `query:"challenge" required:"true" pattern:"^[A-Za-z0-9_-]{43}$" doc:"RFC 7636, S256."`
}

func (a *API) serveBeginLogin(_ context.Context, in *beginLoginInput) (*wire.LoginPage, error) {
	v := a.Store.Read()
	s, ok := v.Settings()
	if !ok || s.PublicURL == "" || !appointsPeople(v) {
		return nil, huma.Error409Conflict("users cannot sign in as administrators here: use an admin token, " +
			"or ask an owner to set spec.admins of an IdentityProvider or a Team, and spec.publicURL of the Cluster")
	}
	return &wire.LoginPage{URL: s.PublicURL + admins.PathConfirm, UserCode: admins.UserCode(in.Challenge)}, nil
}

// appointsPeople reports whether an identity provider or a team gives an admin role to a user or group.
func appointsPeople(v raftfsm.View) bool {
	providers := lookup.CountIf(v.IdentityProviders(), func(p *raftfsm.IdentityProvider) bool { return p.Admins.HasPeople() })
	teams := lookup.CountIf(v.Teams(), func(t *raftfsm.Team) bool { return len(t.Admins) > 0 })
	return providers+teams > 0
}

type finishLoginInput struct {
	Authorization string `header:"Authorization" doc:"In a request without a body: Bearer and the token of a workload."`
	Body          *wire.LoginRequest
}

func (a *API) serveFinishLogin(ctx context.Context, in *finishLoginInput) (*wire.IssuedAdminToken, error) {
	if in.Body == nil {
		return a.tradeWorkloadToken(ctx, in.Authorization)
	}
	return a.finishLogin(ctx, *in.Body)
}

func (a *API) finishLogin(ctx context.Context, in wire.LoginRequest) (*wire.IssuedAdminToken, error) {
	confirmation, ok := a.Confirmations.Take(crypto.SecretString(in.Verifier), crypto.SecretString(in.Code), a.Clock())
	if !ok {
		return nil, huma.NewError(http.StatusPreconditionRequired,
			"this sign-in is not confirmed, was used, or was confirmed more than two minutes ago: confirm it in the browser")
	}
	who := route.Caller(ctx)
	who.User = confirmation.User
	who.Session = confirmation.Session
	who.SignIn = confirmation.SignIn
	who.Checked = confirmation.Index
	request := wire.AdminTokenRequest{Role: wire.Role(confirmation.Role), Name: in.Name, TTL: manifest.Duration(loginTTL)}
	switch {
	case in.Team == "" && request.Role == wire.RoleTeam && len(confirmation.Teams) > 0:
		request.Team = confirmation.Teams[0]
	case in.Team == "":
	case request.Role == wire.RoleOwner || slices.Contains(confirmation.Teams, in.Team):
		request.Role = wire.RoleTeam
		request.Team = in.Team
	default:
		return nil, huma.Error403Forbidden(who.User + " is not a member of team " + in.Team + ": ask an owner to add them to its spec.admins")
	}
	issued, err := a.issueAdminToken(route.WithCaller(ctx, who), request)
	// The user's confirmation has been consumed, so a retry cannot succeed. Return 409, because a polling client would keep retrying after a
	// 503.
	if failed, ok := errors.AsType[huma.StatusError](a.Problem(ctx, err)); ok && failed.GetStatus() == http.StatusServiceUnavailable {
		return nil, huma.Error409Conflict("the sign-in was confirmed, but no token could be issued (" + failed.Error() + "): sign in again")
	}
	return issued, err
}
