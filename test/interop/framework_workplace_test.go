//go:build interop

package interop

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
)

// workplaceResources is the YAML template for the agent framework tests. Its arguments are the gateway's public URL, the identity
// provider's issuer URL and client secret, the URL of the upstream "desk", and the URL of a server that hangs. approvalWait deliberately
// exceeds the five-second default timeout of OpenAI Agents for Python.
const workplaceResources = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %[1]q, approvalWait: 7s}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %[2]q, clientID: sallyport, clientSecret: %[3]q}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: notes}
spec: {url: %[4]q, userData: true, credential: {grant: static, eachUser: true, headers: [{name: X-Api-Key}]}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: desk}
spec: {url: %[4]q, credential: {grant: none}, toolLimits: {export: {perMinute: 1}}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: slow}
spec: {url: %[4]q, credential: {grant: none}, timeout: 7s}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: stuck}
spec: {url: %[5]q, credential: {grant: none}}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Chat}
spec: {toolErrors: result}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: ChatWithErrors}
spec: {toolErrors: error}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: ChatInOutage}
spec: {toolErrors: result}
---
apiVersion: sallyport/v1
kind: Role
metadata: {name: leads}
spec: {users: ["corp#lead"], protected: true}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: users}
spec: {cedar: "permit (principal is User, action, resource);"}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: agents}
spec:
  allow:
  - {agents: [Chat], tools: [notes/key, desk/export, desk/report]}
  - {agents: [Chat], tools: [desk/refund], approval: {by: leads}}
  - {agents: [Chat], tools: [desk/send], approval: {by: user}}
  - {agents: [Chat, ChatWithErrors, ChatInOutage], tools: [desk/lookup], arguments: {text: {like: "public *"}}}
  - {agents: [ChatInOutage], tools: [slow/hang, stuck/*]}
`

// expiringLifetime is short enough for a token to expire during a call to the tool "report".
const expiringLifetime = 10 * time.Second

// workplace is the fixture that the tests of all agent frameworks share: a node with its upstreams and users, and a stub language model.
type workplace struct {
	node  *node
	model *stubModel
	// desk counts how often each tool call has run at the upstreams "desk" and "slow".
	desk bank
}

// startWorkplace starts the fixture for the agent framework tests. Each framework gets its own three users, such as vercel-ann, vercel-bob
// and vercel-new, so that concurrent tests share no account or approval.
func startWorkplace(t *testing.T, frameworks ...framework) *workplace {
	t.Helper()
	w := &workplace{model: startStubModel(t), desk: bank{runs: map[string]int{}}}
	desk := w.startDesk(t)
	stuck := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		// The whole body is read first, because only then does net/http cancel the request's context when the client disconnects.
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	t.Cleanup(stuck.Close)
	w.node = launchNode(t, "start", "--bootstrap")
	w.node.readAdmin(t)
	people := []idp.Person{{Subject: "lead"}}
	for _, f := range frameworks {
		for _, user := range []string{"ann", "bob", "new"} {
			people = append(people, idp.Person{Subject: f.name + "-" + user})
		}
	}
	provider, err := idp.Start(context.WithoutCancel(t.Context()), idp.Config{Clients: []idp.Client{{ID: "sallyport"}}, People: people})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(provider.Close)
	provider.AllowRedirect("sallyport", w.node.url+"/callback")
	secret := provider.ClientSecret("sallyport").ExposeString()
	w.node.apply(t, fmt.Sprintf(workplaceResources, w.node.url, provider.Issuer(), secret, desk, stuck.URL))
	return w
}

// startDesk starts an MCP server whose tools return "TOOL is done". The tool "report" takes longer than expiringLifetime, and "hang"
// blocks until the test ends. The tool "key" instead returns the SHA-256 of the API key that it received.
func (w *workplace) startDesk(t *testing.T) (endpoint string) {
	server := mcp.NewServer(&mcp.Implementation{Name: "desk", Version: "1"}, nil)
	durations := map[string]time.Duration{
		"lookup": 0, "export": 0, "refund": 0, "send": 0, "report": expiringLifetime + time.Second, "hang": time.Hour,
	}
	for name, duration := range durations {
		work := func(_ context.Context, _ *mcp.CallToolRequest, in echoArguments) (*mcp.CallToolResult, any, error) {
			w.desk.countRun(in.Text)
			select {
			case <-time.After(duration):
			case <-t.Context().Done():
			}
			return answer(name + " is done"), nil, nil
		}
		mcp.AddTool(server, &mcp.Tool{Name: name}, work)
	}
	key := func(_ context.Context, r *mcp.CallToolRequest, _ echoArguments) (*mcp.CallToolResult, any, error) {
		return answer(digest(r.Extra.Header.Get("X-Api-Key"))), nil, nil
	}
	mcp.AddTool(server, &mcp.Tool{Name: "key"}, key)
	options := &mcp.StreamableHTTPOptions{Stateless: true, JSONResponse: true}
	listener := httptest.NewServer(mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, options))
	t.Cleanup(listener.Close)
	return listener.URL
}

// ownCall returns tool arguments that contain the test's name, so that the upstream can count this test's calls separately.
func ownCall(t *testing.T) string { return fmt.Sprintf(`{"text":%q}`, t.Name()) }

// countRuns returns how many calls with this test's arguments, from ownCall, have reached the upstream.
func (w *workplace) countRuns(t *testing.T) int {
	w.desk.mu.Lock()
	defer w.desk.mu.Unlock()
	return w.desk.runs[t.Name()]
}

func (w *workplace) wantRuns(t *testing.T, want int) {
	t.Helper()
	if got := w.countRuns(t); got != want {
		t.Errorf("the upstream ran the call %d times, want %d", got, want)
	}
}

func (w *workplace) issueToken(t *testing.T, agent string, user *person, flags ...string) string {
	t.Helper()
	args := append([]string{"token", "issue", "--agent", agent, "--user", user.user()}, flags...)
	return strings.TrimSpace(w.node.sallyport(t, args...))
}

// approve opens an approval link in the person's browser, and approves the tool call that is waiting there.
func (p *person) approve(t *testing.T, link string) {
	t.Helper()
	at, err := p.open(t.Context(), link)
	if err != nil {
		t.Fatal(err)
	}
	f, err := at.form("/approvals/")
	if err != nil {
		t.Fatal(err)
	}
	if at, err = p.browser.send(t.Context(), at, f, url.Values{"do": {"approve"}}); err != nil || at.status != http.StatusOK {
		t.Fatalf("approve: %v, %v", at, err)
	}
}
