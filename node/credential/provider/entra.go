package provider

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// entraTokenPath identifies Entra ID under a custom domain or behind a proxy. Any server can choose that path, so it selects only
// ScopesNameAPI, and not Entra's lenient rule for the reuse of refresh tokens.
const entraTokenPath = "/oauth2/v2.0/token"

// IsTokenForAPI reports whether the access token for these scopes is for an API, so that the userinfo endpoint refuses it.
func (p Profile) IsTokenForAPI(scopes []string) bool {
	return p.ScopesNameAPI && slices.ContainsFunc(scopes, namesAPI)
}

func namesAPI(scope string) bool { return strings.Contains(scope, "/") }

// RefreshScopes returns the scopes that a refresh of a grant must name, or nil. Without them, Entra refuses to refresh a token for the
// client's own API, with AADSTS90009.
func (p Profile) RefreshScopes(granted []string) []string {
	if !p.ScopesNameAPI || len(granted) == 0 {
		return nil
	}
	// A response can list .default beside the scopes that it stands for, which a request must not.
	isDefault := func(scope string) bool { return strings.HasSuffix(scope, "/.default") }
	hasSingle := slices.ContainsFunc(granted, func(scope string) bool { return namesAPI(scope) && !isDefault(scope) })
	// Responses omit offline_access, which asks for the next refresh token.
	var scopes []string
	for _, scope := range slices.Concat(granted, []string{raftfsm.ScopeOffline}) {
		if !slices.Contains(scopes, scope) && !(hasSingle && isDefault(scope)) {
			scopes = append(scopes, scope)
		}
	}
	return scopes
}

// SignInScopes returns the scopes that a successful sign-in has granted, or nil if its refreshes need not name them. Entra grants all
// requested scopes or none. Its token response is no substitute, because that lists only the scopes of one access token.
func (p Profile) SignInScopes(requested []string) []string {
	if !p.ScopesNameAPI {
		return nil
	}
	return append([]string{"openid"}, requested...)
}
