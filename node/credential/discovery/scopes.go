package discovery

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

const offlineAccess = "offline_access" // the scope that asks for a refresh token (OpenID Connect Core section 11)

// ChooseScopes returns the scopes for a first authorization request: the configured scopes, else those in the upstream's challenge, else
// all in its metadata, else none, so that the server applies its defaults. Apart from the configured scopes, this is the Scope Selection
// Strategy of MCP 2026-07-28.
//
// It adds offline_access if the server supports it (MCP 2026-07-28, Refresh Tokens; SEP-2207), but never as the only scope, which would
// replace the server's defaults. For a grant without refresh tokens, pass an empty ServerMetadata.
func ChooseScopes(configured []string, challenge oauthmeta.Challenge, resource ResourceMetadata, server ServerMetadata) []string {
	var chosen []string
	switch {
	case len(configured) > 0:
		chosen = configured
	case len(challenge.Scopes) > 0:
		chosen = challenge.Scopes
	default:
		chosen = resource.ScopesSupported
	}
	if len(chosen) == 0 {
		return nil
	}
	if slices.Contains(server.ScopesSupported, offlineAccess) {
		return union(chosen, []string{offlineAccess})
	}
	return slices.Clone(chosen)
}

// StepUp returns the scopes to request after an insufficient_scope error: the previous scopes and those in the challenge (MCP 2026-07-28,
// Step-Up Authorization Flow). It reports false if the challenge adds none, because a new authorization would then not help.
func StepUp(requested []string, challenge oauthmeta.Challenge) (scopes []string, more bool) {
	scopes = union(requested, challenge.Scopes)
	return scopes, len(scopes) > len(union(requested, nil))
}

// union returns the scopes of both lists in order, without duplicates.
func union(a, b []string) []string {
	var all []string
	for _, scope := range slices.Concat(a, b) {
		if !slices.Contains(all, scope) {
			all = append(all, scope)
		}
	}
	return all
}
