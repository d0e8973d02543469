//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/modelcontextprotocol/go-sdk/oauthex"
)

// provider is a running OpenID provider: the npm package oidc-provider, started by the script provider.mjs.
type provider struct {
	*process
	issuer string
}

// provided is the JSON configuration of provider.mjs, the script that runs the tests' OpenID provider.
type provided struct {
	Issuer    string                    `json:"issuer,omitempty"` // Issuer is set if the provider runs behind a proxy.
	Clients   []map[string]any          `json:"clients"`
	Resources map[string]map[string]any `json:"resources"`
	Documents bool                      `json:"documents"`
	Lifetime  int                       `json:"lifetime,omitempty"` // Lifetime is how long access tokens and ID tokens last, in seconds.
	Trusts    []string                  `json:"trusts,omitempty"`
	Groups    map[string][]string       `json:"groups,omitempty"` // Groups maps each user's subject to that user's groups.
	Verified  bool                      `json:"verified,omitempty"`
	KnownAs   map[string]string         `json:"knownAs,omitempty"`
}

// startProvider starts oidc-provider at addr.
func startProvider(t *testing.T, addr string, env []string, conf provided) *provider {
	t.Helper()
	_, port, _ := strings.Cut(addr, ":")
	configuration, err := json.Marshal(conf)
	if err != nil {
		t.Fatal(err)
	}
	p := &provider{issuer: "http://" + addr}
	p.process = background(t, env, "node", "provider.mjs", port, string(configuration))
	p.await(t, "oidc-provider", func() error {
		if len(p.events("listening")) == 0 {
			return errors.New("it does not listen")
		}
		return nil
	})
	return p
}

// event is a log entry of the tests' OpenID provider, for example about a token that it has granted, refused or revoked.
type event struct {
	Client, User, Type, Auth, Resource, Route, Grant, Error, Detail string
}

// reused is the message of oidc-provider for a refresh token that it sees twice.
const reused = "refresh token already used"

// events returns the events with the given name, such as "granted", that the OpenID provider has logged so far.
func (p *provider) events(name string) (list []event) {
	for line := range strings.Lines(p.printed.String()) {
		text, ok := strings.CutPrefix(line, "event "+name+" ")
		var e event
		if ok && json.Unmarshal([]byte(text), &e) == nil {
			list = append(list, e)
		}
	}
	return list
}

// count returns the number of events that have the given name and match the predicate.
func (p *provider) count(name string, so func(event) bool) int {
	return len(slices.DeleteFunc(p.events(name), func(e event) bool { return !so(e) }))
}

// tells waits until the OpenID provider has logged exactly the wanted number of matching events. Waiting is necessary, because an event
// may be logged after the response was sent.
func (p *provider) tells(t *testing.T, name string, want int, so func(event) bool) {
	t.Helper()
	p.await(t, fmt.Sprintf("%d events %q", want, name), func() error {
		if n := p.count(name, so); n != want {
			return fmt.Errorf("there are %d: %+v", n, p.events(name))
		}
		return nil
	})
}

// resourceServer is an MCP server that requires OAuth access tokens with its own URL as the audience. Its tool "whoami" returns the
// token's user, and who acts for that user, if anyone.
type resourceServer struct {
	url    string
	issuer string
	scopes []string
	verify auth.TokenVerifier

	mu   sync.Mutex // mu protects the fields below.
	last string     // last is the most recent valid access token.
}

// startResourceServer starts an MCP server that accepts access tokens from issuer.
func startResourceServer(t *testing.T, issuer string, scopes ...string) *resourceServer {
	t.Helper()
	s := &resourceServer{issuer: issuer, scopes: scopes}
	server := mcp.NewServer(&mcp.Implementation{Name: "resource-server", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "whoami", Description: "Whose token it is, and who acts for them."},
		func(_ context.Context, req *mcp.CallToolRequest, _ struct{}) (*mcp.CallToolResult, any, error) {
			info := req.Extra.TokenInfo
			if actor, ok := info.Extra["actor"].(string); ok && actor != "" {
				return answer(info.UserID + " by " + actor), nil, nil
			}
			return answer(info.UserID), nil, nil
		})
	mux := http.NewServeMux()
	listener := httptest.NewServer(mux)
	t.Cleanup(func() {
		listener.CloseClientConnections()
		listener.Close()
	})
	s.url = listener.URL + "/mcp"
	s.verify = s.verifyJWT
	const metadata = "/.well-known/oauth-protected-resource/mcp"
	mux.Handle(metadata, auth.ProtectedResourceMetadataHandler(&oauthex.ProtectedResourceMetadata{
		Resource: s.url, AuthorizationServers: []string{issuer}, ScopesSupported: scopes,
	}))
	verify := func(ctx context.Context, token string, r *http.Request) (*auth.TokenInfo, error) {
		info, err := s.verify(ctx, token, r)
		if err == nil {
			s.mu.Lock()
			s.last = token
			s.mu.Unlock()
		}
		return info, err
	}
	mux.Handle("/mcp", auth.RequireBearerToken(verify, &auth.RequireBearerTokenOptions{
		ResourceMetadataURL: listener.URL + metadata, Scopes: scopes,
	})(
		mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true})))
	return s
}

// verifyJWT verifies a JWT access token (RFC 9068) with the public keys of its issuer.
func (s *resourceServer) verifyJWT(ctx context.Context, token string, _ *http.Request) (*auth.TokenInfo, error) {
	keys := oidc.NewRemoteKeySet(context.WithoutCancel(ctx), s.issuer+"/jwks")
	verified, err := oidc.NewVerifier(s.issuer, keys, &oidc.Config{ClientID: s.url}).Verify(ctx, token)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", auth.ErrInvalidToken, err)
	}
	var claims struct {
		Scope string
		Act   struct{ Sub string }
	}
	if err := verified.Claims(&claims); err != nil {
		return nil, fmt.Errorf("%w: %w", auth.ErrInvalidToken, err)
	}
	return &auth.TokenInfo{
		UserID: verified.Subject, Scopes: strings.Fields(claims.Scope), Expiration: verified.Expiry,
		Extra: map[string]any{"actor": claims.Act.Sub},
	}, nil
}

// introspection holds the credentials with which a resource server introspects tokens (RFC 7662).
type introspection struct{ client, secret string }

// verify returns a verifier that introspects each token at the authorization server.
func (i introspection) verify(s *resourceServer) auth.TokenVerifier {
	return func(ctx context.Context, token string, _ *http.Request) (*auth.TokenInfo, error) {
		form := url.Values{"token": {token}}
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.issuer+"/token/introspection", strings.NewReader(form.Encode()))
		if err != nil {
			return nil, err
		}
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		req.SetBasicAuth(url.QueryEscape(i.client), url.QueryEscape(i.secret))
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		var said struct {
			Active          bool
			Sub, Scope, Aud string
			Exp             int64
		}
		if err := json.NewDecoder(resp.Body).Decode(&said); err != nil {
			return nil, fmt.Errorf("introspection answers %s: %w", resp.Status, err)
		}
		if !said.Active || said.Aud != s.url {
			return nil, fmt.Errorf("%w: active %v, for %q", auth.ErrInvalidToken, said.Active, said.Aud)
		}
		return &auth.TokenInfo{UserID: said.Sub, Scopes: strings.Fields(said.Scope), Expiration: time.Unix(said.Exp, 0)}, nil
	}
}

// lastToken returns the access token that the server accepted most recently.
func (s *resourceServer) lastToken() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// bearing is an HTTP transport that adds a bearer token to every request.
type bearing struct {
	http.RoundTripper
	token string
}

func (b bearing) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+b.token)
	return b.RoundTripper.RoundTrip(req)
}

// ask calls a tool with a gateway token. A failed tool result is returned as an error with its text.
func (n *node) ask(ctx context.Context, e era, upstream, token, tool string) (string, error) {
	return n.askWith(ctx, e, upstream, token, tool, map[string]any{})
}

// askWith is like ask, for a tool that has arguments.
func (n *node) askWith(ctx context.Context, e era, upstream, token, tool string, arguments map[string]any) (string, error) {
	over := n.client().Transport.(*http.Transport)
	defer over.CloseIdleConnections()
	client := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, nil)
	session, err := client.Connect(ctx,
		&mcp.StreamableClientTransport{
			Endpoint: n.url + "/mcp/" + upstream, HTTPClient: &http.Client{Transport: bearing{over, token}}, DisableStandaloneSSE: true,
		},
		&mcp.ClientSessionOptions{ProtocolVersion: string(e)})
	if err != nil {
		return "", fmt.Errorf("connect: %w", err)
	}
	defer session.Close()
	result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: tool, Arguments: arguments})
	if err != nil {
		return "", err
	}
	said := textOf(result)
	if result.IsError {
		return "", errors.New(said)
	}
	return said, nil
}

// textOf concatenates the text content of a tool result.
func textOf(result *mcp.CallToolResult) string {
	said := ""
	for _, content := range result.Content {
		if text, ok := content.(*mcp.TextContent); ok {
			said += text.Text
		}
	}
	return said
}
