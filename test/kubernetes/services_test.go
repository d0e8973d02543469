//go:build kubernetes && linux

package kubernetes

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// servicesURL is where the test's upstream and fake Vault listen. It has an IP address, so that they stay reachable while DNS is down.
const servicesURL = "https://" + nodeIP + ":9443"

// startServices serves an upstream that wants an API key, a stand-in for Vault that holds the key, and an upstream with sessions.
// It returns their CA in PEM.
func startServices(t *testing.T) string {
	apiKey, vaultToken := rand.Text(), rand.Text()
	mux := http.NewServeMux()
	mux.Handle("/mcp", requireHeader("X-Api-Key", apiKey, greeter()))
	mux.Handle("/stateful", statefulGreeter())
	mux.Handle("/v1/auth/kubernetes/login", vaultLogin(vaultToken))
	secret := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"data": {"data": {"key": %q}, "metadata": {"version": 1}}}`, apiKey)
	})
	mux.Handle("/v1/kv/data/greeter", requireHeader("X-Vault-Token", vaultToken, secret))

	authority, err := crypto.NewAuthority("services", time.Now())
	check(t, err)
	certificate, err := authority.IssueServer([]string{nodeIP}, time.Now(), 24*time.Hour)
	check(t, err)
	listener, err := tls.Listen("tcp", nodeIP+":9443", &tls.Config{Certificates: []tls.Certificate{*certificate}})
	check(t, err)
	// The log is discarded, because killed pods cause TLS handshake errors.
	server := &http.Server{Handler: mux, ErrorLog: log.New(io.Discard, "", 0)}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return string(authority.CertPEM())
}

func requireHeader(name, value string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(name) != value {
			http.Error(w, "wrong "+name, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// user holds the arguments of the tool "greet".
type user struct {
	Name string `json:"name"`
}

func greeter() http.Handler {
	server := mcp.NewServer(&mcp.Implementation{Name: "greeter", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "greet"}, func(_ context.Context, _ *mcp.CallToolRequest, u user) (*mcp.CallToolResult, any, error) {
		return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: "hello " + u.Name}}}, nil, nil
	})
	return mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true})
}

// vaultLogin does what Vault's Kubernetes auth method does: it has the API server review the pod's token, and admits only voters.
func vaultLogin(token string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var login struct{ Role, JWT string }
		err := json.NewDecoder(r.Body).Decode(&login)
		var account string
		if err == nil {
			review := fmt.Sprintf(`{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": %q}}`, login.JWT)
			account, err = try(time.Minute, review, "kubectl create --validate=false -f - -o jsonpath={.status.user.username}")
		}
		if login.Role != "sallyport" || account != "system:serviceaccount:mcp:sallyport-voter" {
			http.Error(w, fmt.Sprintf("%q may not log in as %q: %v", account, login.Role, err), http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `{"auth": {"client_token": %q, "lease_duration": 3600}}`, token)
	}
}
