//go:build interop

package interop

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// signedInAt is a YAML template. Its arguments are the gateway's public URL, the issuer URL and client secret of each of two identity
// providers, an OAuth client id for the agent "Desk", and the upstream's URL.
const signedInAt = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q, registration: true, networks: [127.0.0.0/8]}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: sallyport, clientSecret: %q}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: partner}
spec: {issuer: %q, clientID: sallyport, clientSecret: %q}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Desk}
spec: {clients: [%q]}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: people}
spec:
  cedar: |
    permit (principal is User, action, resource);
    permit (principal == Agent::"Desk", action, resource);
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: vault}
spec:
  url: %q
  userData: true
  credential: {grant: static, eachUser: true, header: {name: X-Api-Key}}
`

// startVault starts an MCP server whose tool "whoami" returns the user id that is encoded in the API key. The key is the id in
// hexadecimal. If it were the plain id, the gateway would mask the result as a leaked key.
func startVault(t *testing.T) (endpoint string) {
	t.Helper()
	server := mcp.NewServer(&mcp.Implementation{Name: "vault", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "whoami", Description: "Who somebody is."},
		func(_ context.Context, req *mcp.CallToolRequest, _ struct{}) (*mcp.CallToolResult, any, error) {
			if sent := req.Extra.Header["Authorization"]; len(sent) > 0 {
				t.Error("the vault was sent a token besides the key")
			}
			user, err := hex.DecodeString(req.Extra.Header.Get("X-Api-Key"))
			return answer(string(user)), nil, err
		})
	listener := httptest.NewServer(
		mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true}),
	)
	t.Cleanup(func() {
		listener.CloseClientConnections()
		listener.Close()
	})
	return listener.URL
}

// client is a function that signs a user in with a third-party MCP client, calls the tool "whoami", and returns the results. The parameter
// document is the URL of the client's OAuth metadata. If it is empty, the client uses dynamic registration.
type client func(ctx context.Context, t *testing.T, gateway *node, p *person, document string) (answers []string)

// The MCP clients identify themselves either with an OAuth client metadata document or by dynamic registration. A load balancer spreads
// their connections over three nodes.
func TestUsersSignInAndAuthorizeThirdPartyClients(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*deadline)
	defer cancel()
	document := publish(t, map[string]any{"client_name": "The desk", "redirect_uris": []string{"http://127.0.0.1/callback"}})
	nodes := startCluster(t, startWitness(t, modern).url)
	gateway := balanced(t, nodes)
	corp := startProvider(t, testnode.FreeAddr(), nil, provided{Clients: []map[string]any{gatewayClient(gateway.url)}})
	partner := startEmbedded(t, gateway, "alice")
	nodes[0].apply(t, fmt.Sprintf(signedInAt, gateway.url, corp.issuer, oddSecret, partner.Issuer(),
		partner.ClientSecret("sallyport").ExposeString(), document, startVault(t)))
	guarded(t, nodes, "vault")

	// Both users have the subject "alice", but at different identity providers, so the gateway must keep them apart.
	people := []*person{newPerson(t, gateway, "corp", "alice"), newPerson(t, gateway, "partner", "alice")}
	for _, p := range people {
		session, err := signInGo(ctx, t, gateway, p, "", &renewable{})
		if err != nil {
			t.Fatal(err)
		}
		says := session.InitializeResult().Instructions
		link := userLink.FindString(says)
		if session.Close(); link == "" {
			t.Fatalf("%s is not told where to enter a key: %s", p.user(), says)
		}
		if err := p.enter(ctx, link, hex.EncodeToString([]byte(p.user()))); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]int{}
	for name, use := range map[string]client{"TypeScript": useTypeScript, "inspector": useInspector, "go-sdk": useGo} {
		for _, one := range []struct {
			person          *person
			document, agent string
		}{
			{people[0], document, "Desk"},
			{people[1], "", "interactive"},
		} {
			t.Run(name+" as "+one.agent, func(t *testing.T) {
				answers, user := use(ctx, t, gateway, one.person, one.document), one.person.user()
				if !slices.Equal(answers, []string{user, user}) {
					t.Errorf("the vault answers %q to %s, want that user's name twice", answers, user)
				}
			})
			want[one.person.user()+" by "+one.agent] += 2
		}
	}
	if got := uses(t, nodes[0], "vault", "whoami"); !maps.Equal(got, want) {
		t.Errorf("the audit has calls of %v, want %v", got, want)
	}
}

// uses counts the allowed calls of a tool in the cluster's audit log. The map's keys have the form "USER by AGENT", and name all the
// agents of a delegated call.
func uses(t *testing.T, n *node, upstream, tool string) map[string]int {
	t.Helper()
	var found []struct {
		Agent, User string
		Act         []string
	}
	printed := n.sallyport(
		t, "audit", "search", "--upstream", upstream, "--item", tool, "--kind", "use", "--decision", "allowed", "-o", "json",
	)
	if err := json.Unmarshal([]byte(printed), &found); err != nil {
		t.Fatalf("audit search printed invalid JSON: %s", printed)
	}
	count := map[string]int{}
	for _, r := range found {
		who := r.User + " by " + r.Agent
		if len(r.Act) > 0 {
			who += fmt.Sprintf(" %v", r.Act)
		}
		count[who]++
	}
	return count
}
