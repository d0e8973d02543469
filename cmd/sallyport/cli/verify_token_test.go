package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestTokenVerificationFailsUnlessTheNodeAcceptsTheToken(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("Authorization") {
		case "Bearer good":
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(`{"agent":"A"}`))
		case "Bearer bad":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	for token, want := range map[string]string{"good": "", "bad": "refuses the token", "unknown": "could not be verified"} {
		access := profile.Access{Address: server.URL + "/mcp/crm", Origin: server.URL, Token: crypto.SecretString(token)}
		caller, err := verifyToken(t.Context(), access)
		if want == "" && (err != nil || caller.Agent != "A") {
			t.Errorf("verifyToken(%s) = %+v, %v; want the agent A", token, caller, err)
		}
		if want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("verifyToken(%s) returned the error %v, want %q", token, err, want)
		}
	}
}
