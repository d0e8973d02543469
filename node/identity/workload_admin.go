package identity

import (
	"context"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AdminAudiencePath follows the cluster's public URL in the audience of a workload's token for the admin API.
const AdminAudiencePath = "/v1"

// errForAdminAPI keeps a token that administers away from the MCP endpoints, where it would pass through every edge.
var errForAdminAPI = fmt.Errorf("%w: its audience is the admin API: to call tools, get a token whose audience is the public URL", ErrToken)

// isForAdminAPI reports whether the admin API is a token's only audience. Any other audience could replay the token there.
func isForAdminAPI(audience []string, publicURL string) bool {
	if len(audience) != 1 {
		return false
	}
	base, hasPath := strings.CutSuffix(audience[0], AdminAudiencePath)
	return hasPath && base == publicURL
}

// AdminWorkload verifies a workload's token for the admin API, and returns the workload with the issuer of its identity provider. It does
// not decide whether the workload has a role. If the token is a workload's and correctly signed, an error comes with that workload, for
// the audit log.
func (a *Authenticator) AdminWorkload(ctx context.Context, raw string) (_ *person.Workload, issuer string, _ error) {
	view := a.State.Read()
	settings, ok := view.Settings()
	if !ok || settings.PublicURL == "" {
		return nil, "", fmt.Errorf("%w, so no token can have the admin API as its audience: ask an owner to set it", errNoPublicURL)
	}
	p, t, err := a.verifyProviderJWT(ctx, view, raw, 0)
	if err != nil {
		return nil, "", classifyProviderError(err)
	}
	jwt, err := a.checkAccessToken(ctx, view, p, t, raw)
	if err != nil {
		return nil, "", err
	}
	w := jwt.token.workload
	switch {
	case w == nil:
		return nil, "", fmt.Errorf("%w: it is a person's, and not a workload's: people sign in with `sallyport login`", ErrToken)
	case len(w.ID()) > raftfsm.MaxClientBytes:
		return nil, "", fmt.Errorf("%w: its sub claim has more than %d bytes", ErrToken, raftfsm.MaxClientBytes)
	case !a.now().Before(t.Expires):
		return w, "", fmt.Errorf("%w: get a new one from identity provider %s", ErrExpired, p.Name)
	case !isForAdminAPI(t.Audience, settings.PublicURL):
		return w, "", fmt.Errorf("the token's audience is %q, but the admin API needs exactly %q: request the token with only that audience",
			t.Audience, settings.PublicURL+AdminAudiencePath)
	}
	return w, p.Issuer, nil
}
