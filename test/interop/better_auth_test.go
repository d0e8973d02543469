//go:build interop

package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// startBetterAuth starts an MCP server that uses the library better-auth for OAuth, and returns the server's URL.
func startBetterAuth(t *testing.T) (endpoint string) {
	t.Helper()
	nodeModules(t, "@better-auth/mcp")
	address := testnode.FreeAddr()
	_, port, _ := strings.Cut(address, ":")
	background(t, []string{"BETTER_AUTH_TELEMETRY=0"}, "node", "better_auth.mjs", port, fmt.Sprint(tokenSeconds)).awaitListener(t, address)
	return "http://" + address + "/mcp"
}

// betterAuthForm is what an application's sign-up or consent page posts to better-auth.
type betterAuthForm struct {
	Query    string `json:"oauth_query"`
	Name     string `json:"name,omitempty"`
	Email    string `json:"email,omitempty"`
	Password string `json:"password,omitempty"`
	Accept   bool   `json:"accept,omitempty"`
}

// agreeAtBetterAuth creates the person's account at the better-auth server and gives OAuth consent. It returns the page that follows.
func (p *person) agreeAtBetterAuth(ctx context.Context, at *page) (*page, error) {
	signUp := betterAuthForm{Name: p.login, Email: p.login + "@corp.example", Password: password}
	at, err := p.postToBetterAuth(ctx, at, "/sign-up/email", signUp)
	if err != nil {
		return nil, err
	}
	return p.postToBetterAuth(ctx, at, "/oauth2/consent", betterAuthForm{Accept: true})
}

// postToBetterAuth does what better-auth's JavaScript client does in a browser. It posts a form as JSON, together with the current page's
// signed query string, and opens the URL that the response names.
func (p *person) postToBetterAuth(ctx context.Context, from *page, path string, filled betterAuthForm) (*page, error) {
	filled.Query = from.at.RawQuery
	body, err := json.Marshal(filled)
	if err != nil {
		return nil, err
	}
	origin := "http://" + from.at.Host
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, origin+"/api/auth"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json"}, "Origin": {origin}}
	response, err := p.browser.load(req)
	if err != nil {
		return nil, err
	}
	var redirect struct{ URL string }
	if json.Unmarshal([]byte(response.body), &redirect) != nil || redirect.URL == "" {
		return nil, fmt.Errorf("better-auth leads nowhere from %s: %s", from.at, response)
	}
	next, err := from.at.Parse(redirect.URL)
	if err != nil {
		return nil, err
	}
	return p.browser.open(ctx, next.String())
}
