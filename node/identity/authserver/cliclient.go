package authserver

import (
	"net/http"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathConnector is the metadata document of `sallyport connect`. The gateway serves it itself, so that users can sign in with that command
// even if registration and third-party metadata documents are disabled.
const PathConnector = "/oauth/clients/connect"

// connector returns the OAuth client of `sallyport connect` for the gateway whose public URL is base.
func connector(base string) *client {
	return &client{
		id: base + PathConnector, name: "Sallyport connect", redirects: []string{"http://127.0.0.1/callback"},
		auth: []raftfsm.ClientAuth{raftfsm.ClientAuthNone},
	}
}

// IsConnector reports whether a user has given an authorization to `sallyport connect`.
func IsConnector(view raftfsm.View, a *raftfsm.Authorization) bool {
	base, _ := issuer(view)
	return a.Client == connector(base).id
}

// connectorDocument serves the OAuth Client ID Metadata Document of `sallyport connect`.
func (s *Server) connectorDocument(w http.ResponseWriter, _ *http.Request) {
	base, _ := issuer(s.store.Read())
	c := connector(base)
	writeJSON(w, http.StatusOK, map[string]any{
		"client_id": c.id, "client_name": c.name, "redirect_uris": c.redirects, "token_endpoint_auth_method": raftfsm.ClientAuthNone,
		"grant_types": []string{grantCode, grantRefresh}, "response_types": []string{"code"},
	})
}
