//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/modelcontextprotocol/go-sdk/oauthex"
	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// useTypeScript signs a user in with the TypeScript SDK's client, and returns the results of two tool calls. The client must refresh its
// access token between the calls.
func useTypeScript(ctx context.Context, t *testing.T, gateway *node, p *person, document string) (answers []string) {
	c := startTypeScript(t, gateway, map[string]any{
		"way": "person", "url": gateway.url + "/mcp/vault", "tool": "whoami", "document": document,
	})
	c.await(t, "the client to ask for a browser", func() error {
		if len(c.said("open")) == 0 {
			return errors.New("it does not")
		}
		return nil
	})
	if err := p.send(ctx, c.said("open")[0].URL); err != nil {
		t.Fatal(err)
	}
	if err := c.outcome(ctx, t); err != nil {
		t.Errorf("the client ended with %v", err)
	}
	if renewed := c.said("renewed"); len(renewed) != 1 || !renewed[0].Another {
		t.Error("the refresh token is still the old one")
	}
	return c.answers()
}

// typeScript is a running process of client.mjs, an MCP client that is built on the TypeScript SDK.
type typeScript struct{ *process }

func startTypeScript(t *testing.T, gateway *node, conf map[string]any) typeScript {
	t.Helper()
	conf["issuer"] = gateway.url
	configuration, err := json.Marshal(conf)
	if err != nil {
		t.Fatal(err)
	}
	return typeScript{brief(t, gateway.trusting(), "node", "client.mjs", string(configuration))}
}

// clientEvent is a progress report that the TypeScript test client prints, such as a URL to open or a tool's result.
type clientEvent struct {
	URL, Text, Assertion string
	Another              bool
}

// said returns the events with the given name that the TypeScript client has printed so far.
func (c typeScript) said(name string) (list []clientEvent) {
	for line := range strings.Lines(c.printed.String()) {
		text, ok := strings.CutPrefix(line, "event "+name+" ")
		var e clientEvent
		if ok && json.Unmarshal([]byte(text), &e) == nil {
			list = append(list, e)
		}
	}
	return list
}

// answers returns the text of each tool result that the TypeScript client has printed so far.
func (c typeScript) answers() (list []string) {
	for _, e := range c.said("answered") {
		list = append(list, e.Text)
	}
	return list
}

// navigate matches the line in which the MCP Inspector asks the user to open a URL.
var navigate = regexp.MustCompile(`Please navigate to: (\S+)`)

// useInspector runs the MCP Inspector twice, and returns both tool results. The first run signs the user in, and the
// second must reuse the stored tokens.
func useInspector(ctx context.Context, t *testing.T, gateway *node, p *person, document string) (answers []string) {
	home := t.TempDir()
	env := slices.Concat(gateway.trusting(), []string{
		"HOME=" + home, "XDG_CONFIG_HOME=" + home, "MCP_INSPECTOR_SECRET_STORE=file",
		// Without a terminal, the MCP Inspector starts a sign-in only if it may open a browser. BROWSER=true makes it run
		// true(1) as the browser.
		"MCP_AUTO_OPEN_ENABLED=true", "XDG_CURRENT_DESKTOP=X-Generic", "BROWSER=true",
	})
	args := []string{
		"--cli", gateway.url + "/mcp/vault", "--transport", "http", "--protocol-era", "modern", "--callback-url",
		"http://" + testnode.FreeAddr() + "/callback",
		"--method", "tools/call", "--tool-name", "whoami", "--format", "json",
	}
	if document != "" {
		args = append(args, "--client-metadata-url", document)
	}
	first := brief(t, env, nodeModules(t, ".bin/mcp-inspector"), args...)
	var asked []string
	first.await(t, "the inspector to ask for a browser", func() error {
		if asked = navigate.FindStringSubmatch(first.printed.String()); asked == nil {
			return errors.New("it does not")
		}
		return nil
	})
	if err := p.send(ctx, asked[1]); err != nil {
		t.Fatal(err)
	}
	if err := first.outcome(ctx, t); err != nil {
		t.Errorf("the inspector ended with %v", err)
	}
	second, err := run(t, env, nodeModules(t, ".bin/mcp-inspector"), append(args, "--stored-auth-only")...)
	if err != nil {
		t.Fatal(err)
	}
	return append(inspected(first.printed.String()), inspected(second)...)
}

// inspected returns the tool results in the MCP Inspector's output.
func inspected(printed string) (answers []string) {
	for line := range strings.Lines(printed) {
		var call struct {
			Result struct{ Content []struct{ Text string } }
		}
		if json.Unmarshal([]byte(line), &call) == nil && len(call.Result.Content) == 1 {
			answers = append(answers, call.Result.Content[0].Text)
		}
	}
	return answers
}

// useGo signs a user in with the Go SDK's client, and returns the results of two tool calls. The client must refresh
// its access token between the calls.
func useGo(ctx context.Context, t *testing.T, gateway *node, p *person, document string) (answers []string) {
	tokens := &renewable{}
	session, err := signInGo(ctx, t, gateway, p, document, tokens)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	for range 2 {
		result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "whoami"})
		if err != nil || len(result.Content) != 1 {
			t.Fatalf("whoami answers %+v, %v, want one content item", result, err)
		}
		if text, ok := result.Content[0].(*mcp.TextContent); ok {
			answers = append(answers, text.Text)
		}
		tokens.gone.Store(true)
	}
	return answers
}

// renewable is an OAuth token source that lets a test force a refresh. It returns the first access token until the field gone is set, and
// refreshed tokens after that.
type renewable struct {
	first  *oauth2.Token
	others oauth2.TokenSource
	gone   atomic.Bool
}

func (r *renewable) Token() (*oauth2.Token, error) {
	if r.gone.Load() {
		return r.others.Token()
	}
	return r.first, nil
}

// errSignInAgain is returned when the Go SDK's client asks the user for a second sign-in, which shows that the first is no longer valid.
var errSignInAgain = errors.New("the person has to let the client in again")

// signInGo signs the person in with the Go SDK's client, and opens an MCP session with the upstream "vault" through the gateway.
func signInGo(ctx context.Context, t *testing.T, gateway *node, p *person, document string, tokens *renewable) (*mcp.ClientSession, error) {
	t.Helper()
	return signInGoAt(ctx, t, gateway.url+"/mcp/vault", p, document, tokens)
}

// signInGoAt signs the person in with the Go SDK's client, and opens an MCP session at the given endpoint. The client shares the transport
// of the person's browser, which opens a new connection for each request.
func signInGoAt(
	ctx context.Context, t *testing.T, endpoint string, p *person, document string, tokens *renewable,
) (*mcp.ClientSession, error) {
	t.Helper()
	const callback = "http://127.0.0.1:1/callback" // This URL is never opened, because the test reads the redirect itself.
	over := &http.Client{Transport: p.browser.http.Transport}
	asked := 0
	conf := &auth.AuthorizationCodeHandlerConfig{
		RedirectURL: callback, Client: over,
		AuthorizationCodeFetcher: func(ctx context.Context, args *auth.AuthorizationArgs) (*auth.AuthorizationResult, error) {
			if asked++; asked > 1 {
				return nil, errSignInAgain
			}
			back, err := p.letIn(ctx, args.URL)
			if err != nil {
				return nil, err
			}
			at, err := url.Parse(back)
			if err != nil {
				return nil, err
			}
			query := at.Query()
			return &auth.AuthorizationResult{Code: query.Get("code"), State: query.Get("state"), Iss: query.Get("iss")}, nil
		},
		NewTokenSource: func(ctx context.Context, conf *oauth2.Config, token *oauth2.Token) (oauth2.TokenSource, error) {
			tokens.first, tokens.others = token, conf.TokenSource(ctx, &oauth2.Token{RefreshToken: token.RefreshToken})
			return tokens, nil
		},
	}
	if document != "" {
		conf.ClientIDMetadataDocumentConfig = &auth.ClientIDMetadataDocumentConfig{URL: document}
	} else {
		conf.DynamicClientRegistrationConfig = &auth.DynamicClientRegistrationConfig{Metadata: &oauthex.ClientRegistrationMetadata{
			ClientName: "go-sdk", RedirectURIs: []string{callback}, GrantTypes: []string{"authorization_code", "refresh_token"},
			TokenEndpointAuthMethod: "none",
		}}
	}
	handler, err := auth.NewAuthorizationCodeHandler(conf)
	if err != nil {
		t.Fatal(err)
	}
	client := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, nil)
	return client.Connect(
		ctx,
		&mcp.StreamableClientTransport{Endpoint: endpoint, HTTPClient: over, OAuthHandler: handler, DisableStandaloneSSE: true},
		nil,
	)
}
