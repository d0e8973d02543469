package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/oauthex"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
)

// The test starts from the 401 response of a server built with the MCP Go SDK, and must find the metadata of an authorization server built
// with zitadel's library.
func TestOAuthMetadataDiscoveryWorksWithThirdPartyServers(t *testing.T) {
	provider, err := idp.Start(t.Context(), idp.Config{Clients: []idp.Client{{ID: "sallyport"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer provider.Close()
	mux := http.NewServeMux()
	upstream := httptest.NewServer(mux)
	defer upstream.Close()
	resource := upstream.URL + "/mcp"
	metadataURL := upstream.URL + "/.well-known/oauth-protected-resource/mcp"
	mux.Handle("/.well-known/oauth-protected-resource/mcp", auth.ProtectedResourceMetadataHandler(&oauthex.ProtectedResourceMetadata{
		Resource: resource, AuthorizationServers: []string{provider.Issuer()}, ScopesSupported: []string{"ledger.read", "ledger.write"},
	}))
	refuse := func(context.Context, string, *http.Request) (*auth.TokenInfo, error) {
		return nil, auth.ErrInvalidToken
	}
	options := &auth.RequireBearerTokenOptions{ResourceMetadataURL: metadataURL, Scopes: []string{"ledger.read"}}
	mux.Handle("/mcp", auth.RequireBearerToken(refuse, options)(http.NotFoundHandler()))

	client := discovery.New(discovery.Config{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	resp, err := (&http.Client{Transport: client.Transport()}).Post(resource, "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	challenge := oauthmeta.ParseChallenge(resp.Header)
	if resp.StatusCode != http.StatusUnauthorized || challenge.ResourceMetadata != metadataURL ||
		!reflect.DeepEqual(challenge.Scopes, options.Scopes) {
		t.Fatalf("response = %d with challenge %+v, want 401 with the metadata URL and the scopes", resp.StatusCode, challenge)
	}
	protected, err := client.ProtectedResource(t.Context(), resource, challenge)
	if err != nil || protected.Resource != resource || protected.AuthorizationServers[0] != provider.Issuer() {
		t.Fatalf("resource metadata = %+v, %v, want the resource and its issuer", protected, err)
	}
	server, err := client.Server(t.Context(), protected.AuthorizationServers[0])
	if err != nil || server.TokenEndpoint == "" {
		t.Fatalf("authorization server metadata = %+v, %v, want a token endpoint", server, err)
	}
	if scopes := discovery.ChooseScopes(nil, challenge, protected, server); scopes[0] != "ledger.read" {
		t.Errorf("chose the scopes %q, want ledger.read first", scopes)
	}
}

// The upstream itself is allowed, but it names blocked addresses for its resource metadata and its issuer.
func TestUpstreamCannotPointAtPrivateAddresses(t *testing.T) {
	for _, address := range []string{"https://127.0.0.2", "http://127.0.0.2", "http://[::1]"} {
		t.Run(address, func(t *testing.T) {
			var silent atomic.Bool
			var upstream *httptest.Server
			upstream = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if silent.Load() {
					http.NotFound(w, r)
					return
				}
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"resource":%q,"authorization_servers":[%q]}`, upstream.URL, address)
			}))
			defer upstream.Close()
			client := discovery.New(discovery.Config{Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
			protected, err := client.ProtectedResource(t.Context(), upstream.URL, oauthmeta.Challenge{
				ResourceMetadata: address + "/latest/meta-data",
			})
			if err != nil {
				t.Fatalf("the reachable well-known URL was not used: %v", err)
			}
			if _, err := client.Server(t.Context(), protected.AuthorizationServers[0]); !errors.Is(err, discovery.ErrAddress) {
				t.Errorf("the issuer: got %v, want ErrAddress", err)
			}
			silent.Store(true)
			_, err = client.ProtectedResource(t.Context(), upstream.URL, oauthmeta.Challenge{ResourceMetadata: address + "/latest/meta-data"})
			if !errors.Is(err, discovery.ErrAddress) {
				t.Errorf("the resource metadata: got %v, want ErrAddress", err)
			}
		})
	}
}
