//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/auth/extauth"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/modelcontextprotocol/go-sdk/oauthex"
	"golang.org/x/oauth2"
)

// An agent can get an access token in three ways: with its gateway token as the client secret, with a private key, or with an assertion
// from the identity provider that lets it act for a user.
func TestAgentsExchangeTheirCredentialsForShortLivedTokens(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	p := startPlatform(ctx, t)
	idToken, _ := p.alice.Extra("id_token").(string)
	assertion := ""
	for way, conf := range map[string]map[string]any{
		"secret": {"client": "Robot", "secret": p.tokens["Robot"]},
		"key":    {"client": p.document, "key": p.key},
		"assertion": {
			"client": "Robot", "secret": p.tokens["Robot"], "idToken": idToken,
			"idp": map[string]string{"issuer": p.idp.issuer, "client": "platform", "secret": oddSecret},
		},
	} {
		t.Run("TypeScript by "+way, func(t *testing.T) {
			conf["way"] = way
			conf["url"] = p.gateway.endpoint()
			conf["tool"] = "look"
			c := startTypeScript(t, p.gateway, conf)
			err := c.outcome(ctx, t)
			if answers := c.answers(); err != nil || !slices.Equal(answers, []string{"looked", "looked"}) {
				t.Errorf("tool results = %q, client exit = %v; want \"looked\" twice and success", answers, err)
			}
			for _, e := range c.said("asserted") {
				assertion = e.Assertion
			}
		})
	}
	for way, handler := range p.handlers(t, idToken) {
		t.Run("go-sdk by "+way, func(t *testing.T) {
			for range 2 {
				if err := look(ctx, p.gateway, handler); err != nil {
					t.Error(err)
				}
			}
		})
	}
	want := map[string]int{" by Robot": 6, "corp#alice by Robot [Robot]": 4}
	if got := uses(t, p.nodes[0], "everything", "look"); !maps.Equal(got, want) {
		t.Errorf("the audit has calls of %v, want %v", got, want)
	}
	for i, n := range p.nodes {
		again := p.ask(ctx, t, n, "Robot", url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:jwt-bearer"}, "assertion": {assertion}})
		if again.Error != "" {
			t.Errorf("node %d refused the assertion's second use: %+v", i, again)
		}
	}
}

// handlers returns the Go SDK's OAuth handlers for the two flows that need no browser: a client secret and an identity assertion.
func (p *platform) handlers(t *testing.T, idToken string) map[string]auth.OAuthHandler {
	t.Helper()
	robot := &oauthex.ClientCredentials{ClientID: "Robot", ClientSecretAuth: &oauthex.ClientSecretAuth{ClientSecret: p.tokens["Robot"]}}
	over := p.gateway.client()
	t.Cleanup(over.CloseIdleConnections)
	secret, err := extauth.NewClientCredentialsHandler(&extauth.ClientCredentialsHandlerConfig{Credentials: robot, HTTPClient: over})
	if err != nil {
		t.Fatal(err)
	}
	assertion, err := extauth.NewEnterpriseHandler(&extauth.EnterpriseHandlerConfig{
		IdPIssuerURL:     p.idp.issuer,
		IdPCredentials:   &oauthex.ClientCredentials{ClientID: "platform", ClientSecretAuth: &oauthex.ClientSecretAuth{ClientSecret: oddSecret}},
		MCPAuthServerURL: p.gateway.url, MCPResourceURI: p.gateway.endpoint(), MCPCredentials: robot, HTTPClient: over,
		IDTokenFetcher: func(context.Context) (*oauth2.Token, error) {
			return (&oauth2.Token{}).WithExtra(map[string]any{"id_token": idToken}), nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return map[string]auth.OAuthHandler{"secret": secret, "assertion": assertion}
}

// look calls the tool "look" through the gateway with the Go SDK's client, which gets its access token from the given OAuth handler.
func look(ctx context.Context, gateway *node, handler auth.OAuthHandler) error {
	over := gateway.client()
	defer over.CloseIdleConnections()
	client := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, nil)
	session, err := client.Connect(ctx,
		&mcp.StreamableClientTransport{Endpoint: gateway.endpoint(), HTTPClient: over, OAuthHandler: handler, DisableStandaloneSSE: true}, nil)
	if err != nil {
		return err
	}
	defer session.Close()
	_, err = session.CallTool(ctx, &mcp.CallToolParams{Name: "look"})
	return err
}

// The agent "Planner" exchanges a user's token for its own (RFC 8693), and the agent "Robot" exchanges Planner's token in turn. The final
// token and the audit log must name the user and both agents.
func TestDelegationChainAppearsInTheTokenAndAuditLog(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	p := startPlatform(ctx, t)
	const kind = "urn:ietf:params:oauth:token-type:access_token"
	subject := p.alice.AccessToken
	for i, step := range []struct{ agent, actors string }{
		{"Planner", `{"sub":"Planner"}`},
		{"Robot", `{"act":{"sub":"Planner"},"sub":"Robot"}`},
	} {
		got := p.ask(ctx, t, p.nodes[i], step.agent, url.Values{
			"grant_type": {"urn:ietf:params:oauth:grant-type:token-exchange"}, "subject_token": {subject}, "subject_token_type": {kind},
			"resource": {p.gateway.endpoint()},
		})
		if got.Error != "" || got.Expires <= 0 || got.Expires > 600 {
			t.Fatalf("%s got %+v, want a token for at most 600 s", step.agent, got)
		}
		if user, actors := chain(t, got.Token); user != "corp#alice" || actors != step.actors {
			t.Errorf("the token of %s is of %s, for whom act %s, want %s", step.agent, user, actors, step.actors)
		}
		for _, n := range p.nodes {
			if said, err := n.ask(ctx, modern, "everything", got.Token, "look"); err != nil || said != "looked" {
				t.Errorf("%s at %s: %q, %v, want \"looked\"", step.agent, n.url, said, err)
			}
		}
		subject = got.Token
	}
	want := map[string]int{"corp#alice by Planner [Planner]": 3, "corp#alice by Robot [Robot Planner]": 3}
	if got := uses(t, p.nodes[0], "everything", "look"); !maps.Equal(got, want) {
		t.Errorf("the audit has calls of %v, want %v", got, want)
	}
}

// chain returns the user of an access token, and the agents that act for that user.
func chain(t *testing.T, token string) (user, actors string) {
	t.Helper()
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		t.Fatal(err)
	}
	var claims struct {
		Subject string `json:"sub"`
		Act     any    `json:"act"`
	}
	if err := parsed.UnsafeClaimsWithoutVerification(&claims); err != nil {
		t.Fatal(err)
	}
	written, err := json.Marshal(claims.Act)
	if err != nil {
		t.Fatal(err)
	}
	return claims.Subject, string(written)
}
