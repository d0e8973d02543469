package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// A node of an earlier version cannot describe the caller, and checks tokens only at its MCP endpoint.
func TestVerifyTokenFallsBackToTheMCPEndpointOfOlderNodes(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/mcp/crm":
			http.NotFound(w, r)
		case r.Header.Get("Authorization") != "Bearer good":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			w.WriteHeader(http.StatusMethodNotAllowed)
		}
	}))
	t.Cleanup(server.Close)
	for token, want := range map[string]string{"good": "", "bad": "refuses the token"} {
		access := profile.Access{Address: server.URL + "/mcp/crm", Origin: server.URL, Token: crypto.SecretString(token)}
		caller, err := verifyToken(t.Context(), access)
		if caller.Agent != "" || (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("verifyToken(%s) = %+v, %v; want no agent and error %q", token, caller, err, want)
		}
	}
}
