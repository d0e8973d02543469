package authserver

import (
	"net/http"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The grant types of the token endpoint.
const (
	grantCode        = "authorization_code"
	grantRefresh     = "refresh_token"
	grantCredentials = "client_credentials"
	grantExchange    = "urn:ietf:params:oauth:grant-type:token-exchange" // token exchange (RFC 8693)
	grantAssertion   = "urn:ietf:params:oauth:grant-type:jwt-bearer"     // a JWT as the grant (RFC 7523)
)

// metadata serves the authorization server metadata (RFC 8414). A refresh token comes with every code, but some clients use it only if
// offline_access is among the scopes.
func (s *Server) metadata(w http.ResponseWriter, _ *http.Request) {
	view := s.store.Read()
	base, _ := issuer(view)
	methods := []raftfsm.ClientAuth{raftfsm.ClientAuthNone, raftfsm.ClientSecretBasic, raftfsm.ClientSecretPost, raftfsm.PrivateKeyJWT}
	m := map[string]any{
		"issuer":                                base,
		"authorization_endpoint":                base + PathAuthorize,
		"token_endpoint":                        base + PathToken,
		"revocation_endpoint":                   base + PathRevoke,
		"jwks_uri":                              base + PathKeys,
		"scopes_supported":                      append(Scopes(), raftfsm.ScopeOffline),
		"response_types_supported":              []string{"code"},
		"response_modes_supported":              []string{"query"},
		"grant_types_supported":                 []string{grantCode, grantRefresh, grantCredentials, grantExchange, grantAssertion},
		"token_endpoint_auth_methods_supported": methods,
		"token_endpoint_auth_signing_alg_values_supported":      assertionAlgorithms(),
		"revocation_endpoint_auth_methods_supported":            methods,
		"revocation_endpoint_auth_signing_alg_values_supported": assertionAlgorithms(),
		"code_challenge_methods_supported":                      []string{"S256"},
		"authorization_response_iss_parameter_supported":        true,
		"authorization_grant_profiles_supported":                []string{"urn:ietf:params:oauth:grant-profile:id-jag"},
	}
	settings, _ := view.Settings()
	if settings == nil || !settings.NoClientDocuments {
		m["client_id_metadata_document_supported"] = true
	}
	if settings != nil && settings.Registration {
		m["registration_endpoint"] = base + PathRegister
	}
	writeJSON(w, http.StatusOK, m)
}
