package login

import (
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Without a refresh token the gateway cannot ask whether a user has left, and has them sign in daily. So it asks for offline access
// even if the provider's settings do not. A provider may list that scope and still refuse it, to the client or to one user. The sign-in
// then starts again without it. The refusal is not remembered, because anyone can forge a callback with an error.

// errOfflineRefused means that a sign-in must start again without the offline access that it asked for by default.
var errOfflineRefused = errors.New("the identity provider refused offline access")

// restartWithoutOffline returns the URL of the second try.
func (l *Login) restartWithoutOffline(w http.ResponseWriter, r *http.Request, t *ticket) (authorizeURL string, err error) {
	l.log.Info("an identity provider may have refused offline access: signing in without it", "provider", t.IdP)
	authorizeURL, err = l.begin(w, r, request{idp: t.IdP, returnTo: t.Return, prompt: t.Prompt, claims: t.Claims, isOfflineRefused: true})
	if err != nil {
		return t.Return, err
	}
	return authorizeURL, nil
}

// defaultsToOffline reports whether a sign-in first asks for offline access although the provider's settings do not.
func defaultsToOffline(record *raftfsm.IdentityProvider, p *provider) bool {
	return record.MayDefaultToOfflineAccess() && (record.IsGoogle() || p.offersOffline)
}

// mayRefuseOffline reports whether an error of the authorization endpoint or the token endpoint may be due to the offline access that
// the sign-in added. Keycloak answers not_allowed to a user without the role, and Okta access_denied if no policy has the scope.
func (t *ticket) mayRefuseOffline(reason oauthmeta.Reason) bool {
	description := strings.ToLower(reason.Description)
	mentions := func(text string) bool { return strings.Contains(description, text) }
	codes := []string{"invalid_scope", "invalid_request", "unauthorized_client", "consent_required", "not_allowed"}
	namesCause := slices.ContainsFunc([]string{"offline", "scope", "policy evaluation failed"}, mentions)
	return t.AddsOffline && (slices.Contains(codes, reason.Code) || namesCause)
}
