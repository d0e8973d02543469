// Package provider describes how known token endpoints behave where the standards leave room or are not followed, above all how they treat
// a reused refresh token. Each profile cites its sources. If a source is unreliable, or the behaviour is a setting at the provider, the
// profile assumes the safest case, which operators can override.
package provider

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Profile describes the behaviour of one provider's token endpoint.
type Profile struct {
	Name    string
	Sources []string // URLs of the documents that the profile is based on
	Reuse   raftfsm.Reuse
	// ReuseSetting names the option at the provider that decides whether a refresh token may be used twice, if there is such an option. Reuse
	// then assumes the option's strictest value.
	ReuseSetting string
	// KeepsOldRefreshToken is set if the old refresh token stays valid when a refresh response has no new one (RFC 6749 section 6). Otherwise
	// the old token is spent, and the credential ends when its access token expires.
	KeepsOldRefreshToken bool
	// IdleLimit is the shortest time after which the provider can end a grant that is not refreshed, whatever its customers configure. It is
	// 0 unless one of the Sources states it.
	IdleLimit time.Duration
	// AgeLimit is how long after the consent the provider ends a grant, however often it is refreshed. It is 0 unless one of the Sources
	// states it.
	AgeLimit time.Duration
	// RevokesSingly is set if revoking a token (RFC 7009) does not affect the same user's other tokens for this client.
	RevokesSingly bool
	// RevokesProject is set if revoking a token revokes the user's tokens for all clients of the same Google Cloud project.
	RevokesProject bool
	// AlreadyRevoked matches the revocation endpoint's error for a token that no longer works, where RFC 7009 prescribes success.
	AlreadyRevoked []ErrorPattern

	// These patterns classify error responses. RefusedEarly matches refusals that leave the token unused, InvalidToken matches a permanently
	// invalid token, and InvalidClient matches a rejected client id or secret.
	RefusedEarly, InvalidToken, InvalidClient []ErrorPattern

	// CommaScopes is set if responses separate scopes with commas.
	CommaScopes bool
	// TokenTypes lists the values of token_type, besides bearer, that denote bearer tokens.
	TokenTypes []string
	// UserTokens names the nested object that holds the tokens if a response has none at its top level.
	UserTokens string

	// ClientAuth lists the supported client authentication methods, the preferred one first. If it is empty, the server's metadata decides.
	ClientAuth []raftfsm.ClientAuth
	// SecretAsUser is set if HTTP Basic authentication carries the client secret as the user name, with an empty password.
	SecretAsUser bool
	// PlainBasic is set if HTTP Basic authentication carries the client id and secret without the form encoding of RFC 6749 section 2.3.1.
	PlainBasic bool
	// EndpointAudience is set if the audience of client assertions must be the token endpoint instead of the issuer.
	EndpointAudience bool
	// JSONRequest is set if the token endpoint expects a JSON body instead of a form.
	JSONRequest bool
	// RefreshURL is the URL for refresh requests, if it differs from the token endpoint.
	RefreshURL string
	// OmitGrantType is set if refresh requests must omit grant_type.
	OmitGrantType bool
	// RefreshRedirect is set if refresh requests must repeat the redirect_uri of the authorization request.
	RefreshRedirect bool

	Limits Limits
	// UnadvertisedPKCE is set if the provider supports PKCE with S256 without listing it in its metadata.
	UnadvertisedPKCE bool
	// OfflineWithoutConsent is set if the provider grants offline_access without prompt=consent.
	OfflineWithoutConsent bool
	// OmitResource is set if the provider rejects the resource parameter (RFC 8707).
	OmitResource bool
	// ScopesNameAPI is set if the scopes of each request choose the one API that the access token is for, as at Entra ID.
	ScopesNameAPI bool
}

// Limits are the documented limits of a token endpoint. Zero means unknown.
type Limits struct {
	PerSecond        float64 // requests per second for one client
	PerUserPerSecond float64 // requests per second for one user
	Concurrent       int     // concurrent requests for one client
	// TokensPerUser is how many tokens one user may hold for one client. Issuing another revokes the oldest.
	TokensPerUser int
}

// Default returns the profile of unknown servers. Refresh tokens are single-use, and only rate limits (see Classify) and failed client
// authentication, which RFC 6749 section 6 checks first, are assumed to leave a token unspent.
func Default() Profile {
	return Profile{
		Name:                 "default",
		Sources:              []string{"https://www.rfc-editor.org/rfc/rfc6749#section-6"},
		Reuse:                raftfsm.Reuse{Rule: raftfsm.ReuseStrict},
		KeepsOldRefreshToken: true,
		InvalidToken:         []ErrorPattern{{Value: "invalid_grant"}},
		InvalidClient: []ErrorPattern{
			{Value: "invalid_client"},
			// Keycloak and the MCP SDK for Python use this code for a failed client authentication. The status tells it from the code's
			// standard meaning, a forbidden grant type, which comes with 400 (RFC 6749 section 5.2).
			{Status: http.StatusUnauthorized, Value: "unauthorized_client"},
		},
	}
}

// For returns the profile for an issuer and its token endpoint, either of which may be empty. If the two do not belong to the same known
// provider, it returns Default. The profile's slices and maps are shared and must not be modified.
func For(issuer, tokenURL string) Profile {
	at := locate(issuer, tokenURL)
	for _, known := range shipped() {
		if known.where.matches(at) {
			return known.withStandardErrors()
		}
	}
	p := Default()
	p.ScopesNameAPI = urlPattern{tokenPath: entraTokenPath}.matches(at)
	return p
}

// Shipped returns all built-in profiles except Default, sorted by name.
func Shipped() []Profile {
	var all []Profile
	for _, known := range shipped() {
		all = append(all, known.withStandardErrors())
	}
	slices.SortFunc(all, func(a, b Profile) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// WithReuse returns the profile with the operator's rule for reusing refresh tokens applied. An empty or invalid setting changes nothing.
func (p Profile) WithReuse(setting string) Profile {
	if reuse, err := raftfsm.ParseReuse(setting); err == nil {
		p.Reuse, p.ReuseSetting = reuse, ""
		// A server whose old refresh tokens stay valid need not send a new one.
		p.KeepsOldRefreshToken = p.KeepsOldRefreshToken || reuse.Repeatable()
	}
	return p
}
