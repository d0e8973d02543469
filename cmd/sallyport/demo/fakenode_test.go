package demo

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
)

// fakeNode imitates a gateway node for the demo's tour. Its boolean fields inject faults, which the tour's checks must detect.
type fakeNode struct {
	idp       *idp.Provider
	upstreams map[string]*mcpserver.Server
	// The map may lists, for each agent, the tools that it is allowed to call.
	may map[string][]string

	passesAll, hidesNothing, leaks, forgetsAudit, recordsLate, keepsServing, keepsStreams, diesWithLeader, keepsLeader bool
	// Each of these flags injects one fault into the fake node's handling of users.
	tellsNobody, asksNobody, staysAtOne, mixesPeople, forgetsPeople, neverRenews, renewsTwice, keepsOldToken, keepsWhoLeft bool
	waitsForNobody, linksNothing                                                                                           bool

	// The channel asked is closed when the payment call starts to wait for approval, and the channel approved when it is approved.
	asked, approved chan struct{}

	url string // url is the fake node's own address.

	// patience is how long the tour waits for an open stream to close after its token is revoked.
	patience time.Duration

	mu sync.Mutex // mu protects the fields below.
	// asks becomes true when the tour applies the policy that makes payments wait for approval.
	asks bool
	// dead is true while the node simulates a crash and serves no requests.
	dead    bool
	agents  map[string]string // agents maps each token to its agent.
	revoked map[string]bool   // revoked is the set of revoked tokens.
	audited []wire.AuditRecord
	// The channel ended is closed when a token is revoked, which cancels the open streams.
	ended chan struct{}
	// granted is the OAuth token for the calendar of the user Ada. It is nil until she has connected her account.
	granted *oauth2.Token
}

// Revoke revokes a token. In the fake, a token's id is the token itself.
func (n *fakeNode) Revoke(_ context.Context, token string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.revoked[token] = !n.keepsServing
	n.audited = append(n.audited, wire.AuditRecord{Time: time.Now(), Kind: "admin", Change: "revoke", Subject: "token/" + token})
	if !n.keepsStreams {
		n.audited = append(n.audited, wire.AuditRecord{Time: time.Now(), Kind: "outcome", Agent: n.agents[token], Status: "revoked"})
		close(n.ended)
	}
	return nil
}

func (n *fakeNode) Apply(context.Context, string, string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asks = true
	return nil
}

func (n *fakeNode) PendingApproval(ctx context.Context) (wire.CallApproval, error) {
	select {
	case <-n.asked:
		return wire.CallApproval{ID: "a1", URL: n.url + "/approvals/a1"}, nil
	case <-ctx.Done():
		return wire.CallApproval{}, context.Cause(ctx)
	}
}

func (n *fakeNode) Approve(_ context.Context, _, person string) (review, error) {
	n.recordPayment(wire.AuditRecord{Kind: "approval", Change: "approve", By: "corp#" + person})
	close(n.approved)
	return review{request: "FinanceAgent asks", arguments: `amount -2500000, memo "crew bonus"`, lastHeading: "This call is approved"}, nil
}

func (n *fakeNode) recordPayment(r wire.AuditRecord) {
	r.Time = time.Now()
	r.Agent = financeAgent
	r.Upstream = "accounting"
	r.Item = "write_transaction"
	if !n.linksNothing {
		r.Approval = "a1"
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.audited = append(n.audited, r)
}

// servePayment holds the tour's payment call until it is approved, and then forwards it to the upstream "accounting".
func (n *fakeNode) servePayment(w http.ResponseWriter, r *http.Request) {
	if !n.waitsForNobody {
		n.recordPayment(wire.AuditRecord{Kind: "use", Decision: "asked"})
		close(n.asked)
		<-n.approved
	}
	n.recordPayment(wire.AuditRecord{Kind: "use", Decision: "allowed"})
	n.forward(w, r, "accounting", nil)
}

// KillLeader pretends that the leader has died. The lost node and the surviving node have the same URL, because one
// fake plays the whole cluster.

func (n *fakeNode) KillLeader(context.Context) (lost, left nodeRef, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dead = n.diesWithLeader
	return nodeRef{"node-1", n.url}, nodeRef{"node-2", n.url}, nil
}

func (n *fakeNode) NewLeader(context.Context, nodeRef) (string, error) {
	if n.keepsLeader {
		return "node-1", nil
	}
	return "node-2", nil
}

func (n *fakeNode) Revive(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dead = false
	return nil
}

// client returns the gateway's OAuth client configuration at the identity provider.
func (n *fakeNode) client() oauth2.Config {
	return oauth2.Config{
		ClientID: "sallyport", ClientSecret: n.idp.ClientSecret("sallyport").ExposeString(), RedirectURL: n.url + "/callback",
		Endpoint: oauth2.Endpoint{
			AuthURL: n.idp.Issuer() + "/oauth/authorize", TokenURL: n.idp.Issuer() + "/oauth/token", AuthStyle: oauth2.AuthStyleInHeader,
		},
		Scopes: []string{mcpserver.CalendarScope},
	}
}

func (n *fakeNode) Visit(ctx context.Context, _, person string) (visit, error) {
	seen := visit{
		consentText: "The agent Assistant asks to use your account at calendar.", lastHeading: "calendar is connected", firstNode: "node-1",
		lastNode: "node-2",
	}
	if n.mixesPeople {
		person = grace
	}
	if n.asksNobody {
		seen.consentText = ""
	}
	if n.staysAtOne {
		seen.lastNode = seen.firstNode
	}
	b, err := newBrowser(&balancer{others: http.DefaultTransport})
	if err != nil {
		return visit{}, err
	}
	client, verifier := n.client(), oauth2.GenerateVerifier()
	choice, err := b.open(
		ctx, client.AuthCodeURL("s", oauth2.S256ChallengeOption(verifier), oauth2.SetAuthURLParam("resource", n.upstreams["calendar"].URL())),
	)
	if err != nil {
		return visit{}, err
	}
	back, err := b.press(ctx, choice, person)
	if err != nil {
		return visit{}, err
	}
	granted, err := client.Exchange(ctx, back.at.Query().Get("code"), oauth2.VerifierOption(verifier))
	n.mu.Lock()
	defer n.mu.Unlock()
	n.granted = granted
	return seen, err
}

func (n *fakeNode) Leave(context.Context, string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for token, agent := range n.agents {
		if agent == assistant {
			n.revoked[token] = !n.keepsWhoLeft
		}
	}
	return nil
}

func (n *fakeNode) NextGeneration(ctx context.Context, _ string, after uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if after == 0 {
		return nil
	}
	if n.neverRenews {
		return errors.New("credential was not renewed")
	}
	client := n.client()
	renew := func() (*oauth2.Token, error) {
		return client.TokenSource(ctx, &oauth2.Token{RefreshToken: n.granted.RefreshToken}).Token()
	}
	renewed, err := renew()
	if n.renewsTwice {
		// Inject the fault of using a refresh token twice. The identity provider counts the reuse, which the tour must detect.
		_, _ = renew()
	}
	if !n.keepsOldToken {
		n.granted = renewed
	}
	return err
}

func (n *fakeNode) Audit(_ context.Context, q client.AuditQuery) (wire.AuditRecord, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range slices.Backward(n.audited) {
		about := func(want, got string) bool { return want == "" || want == got }
		if !r.Time.Before(q.Since) && about(q.Kind, string(r.Kind)) && about(q.ID, r.ID) && about(q.Agent, r.Agent) &&
			about(q.Upstream, r.Upstream) && about(q.Item, r.Item) {
			return r, nil
		}
	}
	return wire.AuditRecord{}, errNoRecord
}

// record adds a call to the fake audit log. An allowed call gets its "use" and "outcome" records together, because the fake
// assumes that it succeeds.
func (n *fakeNode) record(agent, upstream, tool string, allowed bool) {
	if n.forgetsAudit {
		return
	}
	use := wire.AuditRecord{Time: time.Now(), ID: rand.Text(), Kind: "use", Agent: agent, Upstream: upstream, Item: tool, Decision: "denied"}
	if agent == assistant && !n.forgetsPeople {
		use.User = "corp#ada"
	}
	if n.recordsLate {
		use.Time = use.Time.Add(time.Minute)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if allowed {
		use.Decision = "allowed"
		use.Credential = upstream + ":gateway"
		use.Policies = []string{"p"}
		use.Generation = 1
		n.audited = append(n.audited, wire.AuditRecord{
			Time: use.Time, ID: use.ID, Kind: "outcome", Agent: agent, Status: "ok", Redactions: []string{"r"},
		})
	}
	n.audited = append(n.audited, use)
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/callback" {
		// The OAuth callback page can be empty, because the method Visit reads only the URL to which it was redirected.
		return
	}
	upstream := strings.TrimPrefix(r.URL.Path, "/mcp/")
	method := r.Header.Get("Mcp-Method")
	tool := r.Header.Get("Mcp-Name")
	token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	n.mu.Lock()
	agent := n.agents[token]
	revoked := n.revoked[token]
	dead := n.dead
	connected := n.granted != nil
	asks := n.asks
	n.mu.Unlock()
	if dead {
		http.Error(w, "no leader", http.StatusServiceUnavailable)
		return
	}
	if revoked {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, `{"title":"Unauthorized","status":401,"detail":"the gateway token has been revoked"}`)
		return
	}
	if asks && tool == "write_transaction" {
		n.servePayment(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if result, ok := map[string]string{
		"/mcp/sets/billing ":            `{"tools":[{"name":"customer"}]}`,
		"/mcp/?upstreams=crm ":          `{"tools":[{"name":"crm__get_customer"}]}`,
		"/mcp/?tools=search find_tools": `{"structuredContent":{"tools":[{"name":"accounting__query_ledger"}]}}`,
		"/mcp/?tools=search call_tool":  `{"structuredContent":{"rows":[]}}`,
	}[r.RequestURI+" "+tool]; ok {
		_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":`+result+`}`)
		return
	}
	if method == "tools/list" && !n.passesAll {
		var shown []string
		for _, target := range n.may[agent] {
			if tool, ok := strings.CutPrefix(target, upstream+"/"); ok {
				shown = append(shown, `{"name":"`+tool+`"}`)
			}
		}
		_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":{"tools":[`+strings.Join(shown, ",")+`]}}`)
		return
	}
	target := upstream + "/" + tool
	allowed := n.passesAll || method != "tools/call" || slices.Contains(n.may[agent], target)
	if upstream == "calendar" && allowed && !connected {
		address := n.url + "/connect/calendar?token=gt-1"
		if n.tellsNobody {
			address = ""
		}
		_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":{"resultType":"input_required",`+
			`"inputRequests":{"x":{"method":"elicitation/create",`+
			`"params":{"mode":"url","url":"`+address+`"}}}}}`)
		return
	}
	if method == "tools/call" {
		n.record(agent, upstream, tool, allowed)
	}
	if !allowed {
		_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"error":{"code":1001,"message":"`+agent+` is not allowed to call the tool `+target+
			`: no policy permits it",`+
			`"data":{"advice":"ask an operator to give the agent access to `+target+`"}}}`)
		return
	}
	ended := n.ended
	if agent != financeAgent {
		ended = nil
	}
	n.forward(w, r, upstream, ended)
}

// token returns the token that is sent to an upstream.
func (n *fakeNode) token(ctx context.Context, upstream string) (*oauth2.Token, error) {
	if upstream == "calendar" {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.granted, nil
	}
	cc := clientcredentials.Config{
		ClientID: "sallyport", ClientSecret: n.idp.ClientSecret("sallyport").ExposeString(),
		TokenURL:       n.idp.Issuer() + "/oauth/token",
		EndpointParams: url.Values{"resource": {n.upstreams[upstream].URL()}},
	}
	return cc.Token(context.WithoutCancel(ctx))
}

func (n *fakeNode) forward(w http.ResponseWriter, r *http.Request, upstream string, ended <-chan struct{}) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	go func() {
		select {
		case <-ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	token, err := n.token(ctx, upstream)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	out, err := http.NewRequestWithContext(ctx, http.MethodPost, n.upstreams[upstream].URL(), r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	out.Header = r.Header.Clone()
	out.Header.Set("Authorization", "Bearer "+token.AccessToken)
	resp, err := http.DefaultTransport.RoundTrip(out)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer resp.Body.Close()
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	if n.leaks {
		w.Header().Set("X-Debug", token.AccessToken)
	}
	w.WriteHeader(resp.StatusCode)
	buffer := make([]byte, 4096)
	for {
		size, err := resp.Body.Read(buffer)
		_, _ = w.Write(n.redacted(buffer[:size], r.Header.Get("Authorization")))
		_ = http.NewResponseController(w).Flush()
		if err != nil {
			return
		}
	}
}

// redacted hides the customer's SSN and email address in a response, if the Authorization header belongs to the support agent.
func (n *fakeNode) redacted(text []byte, authorization string) []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hidesNothing || n.agents[strings.TrimPrefix(authorization, "Bearer ")] != supportAgent {
		return text
	}
	return []byte(strings.NewReplacer("078-05-1120", "[hidden]", "ada.marlowe@example.com", "[email]").Replace(string(text)))
}
