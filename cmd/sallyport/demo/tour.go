package demo

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
	"github.com/sallyport-gateway/sallyport/crypto"
)

const codeDenied = 1001 // the JSON-RPC error code of a policy denial

// gateway is the part of the admin API that the tour uses.
type gateway interface {
	// Apply saves YAML documents as a file, and applies them.
	Apply(ctx context.Context, file, text string) error
	// PendingApproval waits for a pending request for approval.
	PendingApproval(ctx context.Context) (wire.CallApproval, error)
	// Revoke revokes a gateway token, and returns once the revocation is committed.
	Revoke(ctx context.Context, tokenID string) error
	// Audit waits for an audit record that matches q, and returns the newest.
	Audit(ctx context.Context, q client.AuditQuery) (wire.AuditRecord, error)
	// NextGeneration waits until the node that agents call has a credential's generation (version) greater than after.
	NextGeneration(ctx context.Context, credential string, after uint64) error
}

// people performs the actions of users and of their company's directory.
type people interface {
	// Visit opens a URL in a browser, signs in as the user, and consents.
	Visit(ctx context.Context, address, person string) (visit, error)
	// Approve opens a request for approval in a browser, signs in as the user, and approves.
	Approve(ctx context.Context, address, person string) (review, error)
	// Leave deactivates a user, and returns once the nodes have confirmed it.
	Leave(ctx context.Context, person string) error
}

// provider is the identity provider that issues the upstreams' tokens.
type provider interface {
	// Renewals returns the number of successful refreshes, and the number of replayed refresh tokens.
	Renewals() (used, again int)
}

// cluster lets the tour kill and restart nodes.
type cluster interface {
	// KillLeader stops the leader abruptly, and returns it and a surviving node.
	KillLeader(ctx context.Context) (lost, left nodeRef, err error)
	// NewLeader makes a write through the surviving node, and returns the new leader's name.
	NewLeader(ctx context.Context, left nodeRef) (string, error)
	// Revive restarts the killed node, and returns once it serves calls.
	Revive(ctx context.Context) error
}

// upstream is an MCP server that reports the calls that it received.
type upstream interface {
	LastCaller() mcpserver.Caller
	Calls() int
}

// tour demonstrates the gateway's features step by step, and checks each claim.
type tour struct {
	screen     *screen
	node       gateway
	cluster    cluster
	people     people
	provider   provider
	accounting upstream
	crm        upstream
	calendar   upstream
	notes      hostedServer // empty if there is no host
	shipping   restServer   // empty if there is none
	chat       *chatApp     // nil if there is none
	denier     denier       // nil if nobody can deny
	finance    agent
	support    agent
	assistant  agent // the agent that acts for the demo user Ada

	streamTimeout time.Duration // how long an open stream may outlive its token
}

// run runs all steps, even after a failure, until ctx ends.
func (t *tour) run(ctx context.Context) {
	t.screen.hide(t.finance.token)
	t.screen.hide(t.support.token)
	t.screen.hide(t.assistant.token)
	type step struct {
		title string
		walk  func(context.Context) error
	}
	var hosted, rest, misled, presented []step
	if t.chat != nil {
		presented = []step{{"A chat app calls with Grace's own token, which the gateway exchanges", t.showPresentedToken}}
	}
	if t.notes.url != "" {
		hosted = []step{{"A stdio server runs once for each agent", t.showStdioServer}}
	}
	if t.shipping.url != "" {
		rest = []step{{"SupportAgent calls a REST API that has no MCP server", t.showRESTAPI}}
	}
	if t.denier != nil {
		misled = []step{{"A note tells Assistant to send out the ledger, and Ada is asked", t.showEarlierCall}}
	}
	for _, step := range slices.Concat([]step{
		{"FinanceAgent reads the ledger without holding its credential", t.showPermittedCall},
		{"FinanceAgent may not book a transaction", t.showDenial},
		{"SupportAgent may use crm, but not accounting", t.showPerAgentAccess},
		{"Both read a customer's record, but SupportAgent's is redacted", t.showRedaction},
		{"FinanceAgent gets a short list of tools", t.showShortToolLists},
		{"FinanceAgent's large payment waits until Grace approves it", t.showApproval},
	}, misled, hosted, rest, []step{
		{"The leader dies, and calls continue", t.showFailover},
		{"FinanceAgent's token is revoked, and refused from then on", t.showRevocation},
		{"Ada lets Assistant use her calendar", t.showConnectedAccount},
		{"Ada leaves the company, and Assistant loses her access", t.showDeactivation},
	}, presented) {
		t.screen.runStep(ctx, step.title, step.walk)
		if ctx.Err() != nil {
			return
		}
	}
}

// showPermittedCall shows a permitted call, which reaches the upstream with a token that the agent never had.
func (t *tour) showPermittedCall(ctx context.Context) error {
	began := time.Now()
	got, err := t.call(ctx, t.finance, toolCall("accounting", "query_ledger", map[string]any{"account": "operating", "limit": 2}))
	if err != nil {
		return err
	}
	var ledger struct {
		StructuredContent struct {
			Rows   []any
			Caller struct {
				ClientID string `json:"client_id"`
			}
		}
	}
	_ = json.Unmarshal(got.result, &ledger) // a malformed result has no rows
	rows, client := len(ledger.StructuredContent.Rows), ledger.StructuredContent.Caller.ClientID
	t.screen.check(rows == 2, fmt.Sprintf("a policy permits it: accounting answered with %d rows", rows))

	caller, own := t.accounting.LastCaller(), fingerprint(t.finance.token)
	t.screen.check(client != "" && client == caller.ClientID,
		fmt.Sprintf("accounting saw OAuth client %q, token #%s (SHA-256)", client, caller.TokenFingerprint))
	t.screen.check(caller.TokenFingerprint != "" && caller.TokenFingerprint != own,
		fmt.Sprintf("the node injected it: FinanceAgent's own token is #%s", own))
	t.screen.check(!holdsJWT(got.received), "FinanceAgent never saw it: its response contains no OAuth token")
	return t.auditUse(ctx, t.finance, "accounting/query_ledger", began, caller.Time)
}

// showDenial shows that a call is denied by default, and that the error says what to ask for.
func (t *tour) showDenial(ctx context.Context) error {
	listed, err := t.call(ctx, t.finance, request{upstream: "accounting", method: "tools/list"})
	if err != nil {
		return err
	}
	t.screen.check(slices.Equal(listed.tools(), []string{"query_ledger"}), "FinanceAgent is not even shown the tool write_transaction")
	t.screen.gap()

	began, before := time.Now(), t.accounting.Calls()
	got, err := t.call(ctx, t.finance, toolCall("accounting", "write_transaction",
		map[string]any{"account": "operating", "amount": -99900, "memo": "a new sail"}))
	if err != nil {
		return err
	}
	t.screen.check(got.denied(), "denied: no policy permits it")
	t.screen.check(strings.Contains(got.advice(), "access to accounting/write_transaction"), "the error says what to ask for")
	t.screen.check(t.accounting.Calls() == before, "the call never reached accounting")
	return t.auditDenial(ctx, t.finance, "accounting/write_transaction", began)
}

// showPerAgentAccess shows that each agent has its own permissions.
func (t *tour) showPerAgentAccess(ctx context.Context) error {
	began := time.Now()
	got, err := t.call(ctx, t.support, toolCall("crm", "get_customer", map[string]any{"id": "C-1002"}))
	if err != nil {
		return err
	}
	var found struct {
		StructuredContent struct{ Customer struct{ Name string } }
	}
	_ = json.Unmarshal(got.result, &found) // a malformed result has no name
	name, caller := found.StructuredContent.Customer.Name, t.crm.LastCaller()
	t.screen.check(name != "" && caller.Tool == "get_customer", "a policy permits it: crm answered")
	t.screen.check(caller.TokenFingerprint != "" && caller.TokenFingerprint != t.accounting.LastCaller().TokenFingerprint,
		fmt.Sprintf("crm saw token #%s, not the one that accounting saw", caller.TokenFingerprint))
	if err := t.auditUse(ctx, t.support, "crm/get_customer", began, caller.Time); err != nil {
		return err
	}
	t.screen.gap()

	began, before := time.Now(), t.accounting.Calls()
	got, err = t.call(ctx, t.support, toolCall("accounting", "query_ledger", map[string]any{"account": "operating", "limit": 2}))
	if err != nil {
		return err
	}
	t.screen.check(got.denied() && t.accounting.Calls() == before, "denied: no policy permits it to SupportAgent")
	return t.auditDenial(ctx, t.support, "accounting/query_ledger", began)
}

// showFailover shows that calls continue after the leader is killed, and that the killed node rejoins.
func (t *tour) showFailover(ctx context.Context) error {
	lost, left, err := t.cluster.KillLeader(ctx)
	if err != nil {
		return err
	}
	died := time.Now()
	t.screen.block("gone", lost.name+", the leader, was killed with all its connections")
	t.screen.block("next", left.name+", "+left.url)
	t.screen.gap()

	elsewhere, before := t.finance, t.accounting.Calls()
	elsewhere.gateway = left.url
	got, err := t.call(ctx, elsewhere, toolCall("accounting", "query_ledger", map[string]any{"account": "operating", "limit": 2}))
	if err != nil {
		return err
	}
	t.screen.check(got.failure == nil && got.status == http.StatusOK && t.accounting.Calls() == before+1,
		fmt.Sprintf("%s answered the next call %s after the crash, from its own copy of the state", left.name, milliseconds(time.Since(died))))

	leader, err := t.cluster.NewLeader(ctx, left)
	if err != nil {
		return err
	}
	t.screen.check(
		leader != lost.name, fmt.Sprintf("%s is the leader now: it issued a token %.1f s after the crash", leader, time.Since(died).Seconds()),
	)
	if err := t.cluster.Revive(ctx); err != nil {
		return err
	}
	t.screen.gap()
	got, err = t.call(ctx, t.finance, toolCall("accounting", "query_ledger", map[string]any{"account": "operating", "limit": 2}))
	if err != nil {
		return err
	}
	t.screen.check(got.failure == nil && got.status == http.StatusOK, lost.name+" is back, has caught up, and serves again")
	return nil
}

// showRevocation shows that a revocation immediately refuses new calls and ends open streams.
func (t *tour) showRevocation(ctx context.Context) error {
	stream, err := t.finance.listen(ctx, "accounting")
	if err != nil {
		return err
	}
	defer stream.Close()
	t.screen.block("open", "FinanceAgent listens for changes on /mcp/accounting (an SSE stream)")
	ended := make(chan time.Time, 1)
	go func() {
		_, _ = io.Copy(io.Discard, stream) // only the time at which the stream ends matters
		ended <- time.Now()
	}()

	began, before := time.Now(), t.accounting.Calls()
	if err := t.node.Revoke(ctx, t.finance.tokenID); err != nil {
		return fmt.Errorf("revoke the token: %w", err)
	}
	t.screen.block("sent", "sallyport revoke token "+t.finance.tokenID)
	t.screen.block("back", "committed in "+milliseconds(time.Since(began)))
	t.screen.gap()

	got, err := t.call(ctx, t.finance, toolCall("accounting", "query_ledger", map[string]any{"account": "operating", "limit": 2}))
	if err != nil {
		return err
	}
	refused := time.Since(began)
	t.screen.check(got.status == http.StatusUnauthorized && t.accounting.Calls() == before,
		fmt.Sprintf("the next call was refused %s after the revocation was requested", milliseconds(refused)))

	select {
	case at := <-ended:
		t.screen.check(true, fmt.Sprintf("the open stream ended %s after that request", milliseconds(at.Sub(began))))
	case <-time.After(t.streamTimeout):
		t.screen.check(false, fmt.Sprintf("the open stream ended within %s", t.streamTimeout))
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return t.auditRevocation(ctx, began)
}

// call sends a request, and prints it and its response.
func (t *tour) call(ctx context.Context, a agent, r request) (response, error) {
	if err := t.printRequest(a, r); err != nil {
		return response{}, err
	}
	got, err := a.send(ctx, r)
	if err == nil {
		t.printResponse(got)
	}
	return got, err
}

func (t *tour) printRequest(a agent, r request) error {
	what := r.method
	if r.name != "" {
		arguments, err := json.Marshal(r.params["arguments"])
		if err != nil {
			return fmt.Errorf("encode arguments: %w", err)
		}
		what += " " + r.name + " " + string(arguments)
	}
	as := a.name
	if a.user != "" {
		as += " for " + a.user
	}
	t.screen.block("sent", fmt.Sprintf("POST /mcp/%s, as %s with token %s", r.upstream, as, mask(a.token)), what)
	return nil
}

func (t *tour) printResponse(got response) {
	t.screen.block("back", append([]string{
		fmt.Sprintf("%s, %d %s, %s", got.protocol, got.status, http.StatusText(got.status), milliseconds(got.took)),
	}, got.text()...)...)
}

// auditUse prints the two audit records of a permitted call, its decision and its outcome. It checks that the decision was recorded before
// the upstream got the call.
func (t *tour) auditUse(ctx context.Context, a agent, target string, began, called time.Time) error {
	use, err := t.use(ctx, a, target, began)
	if err != nil {
		return err
	}
	outcome, err := t.node.Audit(ctx, client.AuditQuery{Kind: "outcome", ID: use.ID, Since: began})
	if err != nil {
		return fmt.Errorf("read the record of the outcome: %w", err)
	}
	whose, recorded := use.Agent, "recorded"
	if a.user != "" {
		whose, recorded = whose+" for "+use.User, "recorded for "+a.user
	}
	t.screen.block("audit",
		fmt.Sprintf("%s %s: %s %s", clock(use), use.Decision, whose, target),
		fmt.Sprintf("by policy %s, with credential %s", strings.Join(use.Policies, ", "), use.Credential),
		fmt.Sprintf("%s %s: %d bytes in %s", clock(outcome), outcome.Status, outcome.Bytes,
			milliseconds(time.Duration(outcome.Micros)*time.Microsecond)))
	upstream, _, _ := strings.Cut(target, "/")
	t.screen.check(use.Decision == "allowed" && use.User == a.user && use.Time.Before(called) && outcome.Status == "ok",
		fmt.Sprintf("%s %s before %s got the call, and again after it", recorded, milliseconds(called.Sub(use.Time)), upstream))
	return nil
}

// auditDenial prints and checks the record of a denied call.
func (t *tour) auditDenial(ctx context.Context, a agent, target string, began time.Time) error {
	use, err := t.use(ctx, a, target, began)
	if err != nil {
		return err
	}
	t.screen.block("audit", fmt.Sprintf("%s %s: %s %s", clock(use), use.Decision, use.Agent, target))
	t.screen.check(use.Decision == "denied" && use.Credential == "", "the refusal is recorded, and used no credential")
	return nil
}

// use returns the audit record of the decision on an agent's call, made after the time began.
func (t *tour) use(ctx context.Context, a agent, target string, began time.Time) (wire.AuditRecord, error) {
	upstream, item, _ := strings.Cut(target, "/")
	record, err := t.node.Audit(ctx, client.AuditQuery{Kind: "use", Agent: a.name, Upstream: upstream, Item: item, Since: began})
	if err != nil {
		return wire.AuditRecord{}, fmt.Errorf("read the record of the call: %w", err)
	}
	return record, nil
}

// auditRevocation prints the records of the revocation and of the stream that it ended.
func (t *tour) auditRevocation(ctx context.Context, began time.Time) error {
	revoked, err := t.node.Audit(ctx, client.AuditQuery{Kind: "admin", Since: began})
	if err != nil {
		return fmt.Errorf("read the record of the revocation: %w", err)
	}
	stream, err := t.node.Audit(ctx, client.AuditQuery{Kind: "outcome", Agent: t.finance.name, Since: began})
	if err != nil {
		return fmt.Errorf("read the record of the stream's end: %w", err)
	}
	t.screen.block("audit",
		fmt.Sprintf("%s %s %s", clock(revoked), revoked.Change, revoked.Subject),
		fmt.Sprintf("%s %s: %s %s %s", clock(stream), stream.Status, stream.Agent, stream.Upstream, stream.Method))
	t.screen.check(revoked.Change == "revoke" && revoked.Subject == "token/"+t.finance.tokenID && stream.Status == "revoked",
		"the audit log records the revocation and the end of the stream")
	return nil
}

func clock(r wire.AuditRecord) string { return r.Time.Local().Format("15:04:05.000") }

func (a response) denied() bool {
	return a.failure != nil && a.failure.Code == codeDenied && strings.HasSuffix(a.failure.Message, "no policy permits it")
}

func (a response) advice() string {
	if a.failure == nil {
		return ""
	}
	return a.failure.Data.Advice
}

// tools returns the tool names in a tools/list result.
func (a response) tools() []string {
	var list struct {
		Tools []struct{ Name string }
	}
	_ = json.Unmarshal(a.result, &list) // a malformed result has no tools
	var names []string
	for _, tool := range list.Tools {
		names = append(names, tool.Name)
	}
	return names
}

// text returns the part of a response that the tour prints.
func (a response) text() []string {
	switch {
	case a.failure != nil:
		said := []string{fmt.Sprintf("error %d: %s", a.failure.Code, a.failure.Message), a.advice()}
		return slices.DeleteFunc(said, func(line string) bool { return line == "" })
	case a.problem != "":
		return []string{a.problem}
	}
	var result struct {
		StructuredContent json.RawMessage `json:"structuredContent"`
		Content           []struct{ Text string }
	}
	if json.Unmarshal(a.result, &result) == nil && len(result.StructuredContent) > 0 {
		return []string{string(result.StructuredContent)}
	}
	if address := a.connectURL(); address != "" {
		return []string{"input required: the user must open", address}
	}
	if names := a.tools(); names != nil {
		return []string{"tools: " + strings.Join(names, ", ")}
	}
	var texts []string
	for _, block := range result.Content {
		texts = append(texts, block.Text)
	}
	return texts
}

// holdsJWT reports whether text contains the start of a JWT, the format of the demo provider's access tokens.
func holdsJWT(text []byte) bool { return bytes.Contains(text, []byte("eyJ")) }

// fingerprint returns the first 8 hex digits of a token's SHA-256, as the demo's MCP servers compute it.
func fingerprint(token crypto.Secret) string {
	digest := sha256.Sum256(token.Expose())
	return hex.EncodeToString(digest[:4])
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.1f ms", float64(d.Microseconds())/1000)
}
