//go:build faults

package faults

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// agents simulates agents that call tools through all nodes, both before and after their gateway tokens are revoked.
type agents struct {
	lastFailure atomic.Value // lastFailure has the details of the latest failed call, for the test's error message.

	cluster *Cluster
	oracle  *Oracle
	clock   clock
	seed    uint64
	// watchTime is how long an agent keeps the response stream of the tool "watch" open.
	watchTime time.Duration
	// usedAfterwards is how long agents keep calling with a token after its revocation. It is longer than any pause of a node and than
	// --max-staleness, so that a node which wrongly accepts the token is caught.
	usedAfterwards time.Duration

	calls       *Tally // calls counts the calls by outcome.
	served      *Tally // served counts the successful calls by node.
	revocations *Tally // revocations counts the revoke commands by result.
	odd         *Tally
	took        durations // took records how long each confirmed revocation took.
	calledSoFar atomic.Int64

	mu     sync.Mutex // mu protects the fields below.
	tokens []token
}

// token is a gateway token that a simulated agent uses.
type token struct {
	id, text string
	until    time.Duration // Calls with a revoked token continue until this time. It is 0 for a valid token.
}

const (
	agentName    = "Caller"
	upstreamName = "notes"
	liveTokens   = 5
	revokeEvery  = 4 * time.Second
	callPause    = 120 * time.Millisecond
	callTime     = 10 * time.Second
	revokeTime   = 60 * time.Second // This is the timeout of one revoke command.
)

func newAgents(c *Cluster, o *Oracle, clk clock, seed uint64) *agents {
	return &agents{
		cluster: c, oracle: o, clock: clk, seed: seed, watchTime: 30 * time.Second, usedAfterwards: 25 * time.Second,
		calls: NewTally(), served: NewTally(), revocations: NewTally(), odd: NewTally(),
	}
}

// prepare creates the agent, its policy and its upstream, and issues the first tokens.
func (a *agents) prepare(ctx context.Context, u *upstream) error {
	const cedar = `permit (principal in Role::"callers", action, resource); permit (principal is User, action, resource);`
	key := object{"grant": "static", "header": object{"name": upstreamKeyHeader, "value": u.key}}
	if err := errors.Join(
		a.cluster.put(ctx, "agents", "Agent", agentName, object{"roles": []string{"callers"}}),
		a.cluster.put(ctx, "policies", "Policy", "callers", object{"cedar": cedar}),
		a.cluster.put(ctx, "upstreams", "Upstream", upstreamName, object{"url": u.url, "insecure": true, "credential": key}),
	); err != nil {
		return err
	}
	for range liveTokens {
		if err := a.cluster.await(ctx, "a token", func(ctx context.Context) error { return a.issue(ctx, 0) }); err != nil {
			return err
		}
	}
	return nil
}

// issue issues a gateway token at a node, and adds it to the tokens in use.
func (a *agents) issue(ctx context.Context, node int) error {
	answer, err := a.cluster.Ask(ctx, node, http.MethodPost, "/v1/tokens", nil, []byte(`{"agent":"`+agentName+`"}`))
	if err != nil {
		return err
	}
	var issued struct{ ID, Token string }
	if err := answer.decode(&issued); err != nil {
		return fmt.Errorf("issue a token: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tokens = append(a.tokens, token{id: issued.ID, text: issued.Token})
	return nil
}

// pick chooses a random token that is in use. If the parameter live is true, it skips the tokens that the test has begun to revoke.
func (a *agents) pick(r *rand.Rand, live bool) (token, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.clock.now()
	var usable, all []token
	for _, t := range a.tokens {
		if t.until != 0 && t.until < now {
			continue
		}
		all = append(all, t)
		if t.until == 0 || !live {
			usable = append(usable, t)
		}
	}
	a.tokens = all
	if len(usable) == 0 {
		return token{}, false
	}
	return usable[r.IntN(len(usable))], true
}

func (a *agents) live() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.tokens {
		if t.until == 0 {
			n++
		}
	}
	return n
}

// retire sets the time at which calls with a token stop.
func (a *agents) retire(id string, until time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.tokens {
		if a.tokens[i].id == id {
			a.tokens[i].until = until
		}
	}
}

// run calls tools, and issues and revokes tokens, until ctx is done.
func (a *agents) run(ctx context.Context) {
	var busy sync.WaitGroup
	random := func(n int) *rand.Rand { return rand.New(rand.NewPCG(a.seed, uint64(1000+n))) }
	for node := range a.cluster.Nodes {
		busy.Go(func() { a.callInLoop(ctx, node, random(node)) })
	}
	busy.Go(func() { a.watchInLoop(ctx, random(100)) })
	busy.Go(func() { a.replenishTokens(ctx, random(101)) })
	busy.Go(func() { a.revokeInLoop(ctx, random(102)) })
	busy.Wait()
}

func (a *agents) callInLoop(ctx context.Context, node int, r *rand.Rand) {
	for ctx.Err() == nil {
		if t, ok := a.pick(r, false); ok {
			a.call(node, t)
		}
		wait(ctx, rand64(r, callPause))
	}
}

// replenishTokens issues tokens in place of those that were revoked.
func (a *agents) replenishTokens(ctx context.Context, r *rand.Rand) {
	for ctx.Err() == nil {
		if a.live() < liveTokens {
			bounded, cancel := context.WithTimeout(ctx, attemptTime)
			if err := a.issue(bounded, r.IntN(len(a.cluster.Nodes))); err != nil && strings.Contains(err.Error(), "status 4") {
				a.odd.Add(err.Error())
			}
			cancel()
		}
		wait(ctx, 300*time.Millisecond)
	}
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// begin gives a tool call a unique id, records the call for the checks after the run, and builds its request.
func (a *agents) begin(c Call, tool string) (id string, body []byte, header http.Header) {
	id = fmt.Sprintf("call-%d", a.calledSoFar.Add(1))
	body = fmt.Appendf(nil, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":{"call":%q},`+
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`, tool, id)
	header = http.Header{
		"Accept": {"application/json, text/event-stream"}, "Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"},
		"Mcp-Name": {tool},
	}
	c.ID, c.Start = id, a.clock.now()
	a.oracle.Called(c)
	return id, body, header
}

// call makes one tool call, counts its outcome, and returns that outcome.
func (a *agents) call(node int, t token) string {
	told := a.callOnce(node, t)
	if told == "refused" && a.isLive(t.id) {
		a.odd.Add("call refused by " + a.cluster.Nodes[node].Role + ", with a token that nobody has revoked")
	}
	a.calls.Add(told)
	if told == "done" {
		a.served.Add(a.cluster.Nodes[node].ID)
	}
	return told
}

// isLive reports whether the token is in use and the test has not begun to revoke it.
func (a *agents) isLive(id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.tokens, func(t token) bool { return t.id == id && t.until == 0 })
}

func (a *agents) callOnce(node int, t token) string {
	ctx, cancel := context.WithTimeout(context.Background(), callTime)
	defer cancel()
	id, body, header := a.begin(Call{Token: t.id, Node: node}, "note")
	// sent records whether the request was written. A stopping node resets connections that are still being set up. Such a call never left the
	// client, so it counts as "unreachable" and not as a lost connection.
	var sent atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }})
	resp, err := a.cluster.do(ctx, node, http.MethodPost, "/mcp/"+upstreamName, t.text, header, body)
	if err != nil && !sent.Load() && reason(err) == connectionLost {
		return "unreachable"
	}
	if err != nil {
		return a.noteOutcome(node, reason(err), err.Error())
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return a.noteOutcome(node, reason(err), err.Error())
	}
	a.oracle.Answered(id, resp.StatusCode, text)
	told := a.classifyResponse(resp.StatusCode, text)
	return a.noteOutcome(node, told, string(text))
}

// expectedOutcomes are the outcomes of a call that do not count as failures while nodes restart and tokens are revoked.
var expectedOutcomes = []string{"done", "refused", "unreachable"}

// noteOutcome keeps the detail of an unexpected outcome, and returns the outcome.
func (a *agents) noteOutcome(node int, outcome, detail string) string {
	if !slices.Contains(expectedOutcomes, outcome) {
		a.lastFailure.Store(fmt.Sprintf("%.1fs at %s: %.300s", a.clock.now().Seconds(), a.cluster.Nodes[node].ID, detail))
	}
	return outcome
}

// classifyResponse returns a short label for the response to a tool call, such as "done" or "refused", under which the call is counted.
func (a *agents) classifyResponse(status int, body []byte) string {
	answer := parseReply(body)
	switch {
	case status == http.StatusUnauthorized, answer.Error.Code == 1001 && strings.Contains(answer.Error.Message, mayHaveRun):
		return "refused"
	case status == http.StatusOK && answer.Result != nil:
		return "done"
	case answer.Error.Code == 1002:
		return "stale"
	case status == http.StatusServiceUnavailable:
		return "unavailable"
	case answer.Error.Code == -32603 && strings.Contains(answer.Error.Message, "recorded"):
		return "not recorded" // The node's disk has just lost power, so the audit record could not be written.
	}
	a.odd.Add(fmt.Sprintf("call answered with %d: %.200s", status, body))
	return "odd"
}

// watchInLoop keeps opening and reading streams until ctx is done.
func (a *agents) watchInLoop(ctx context.Context, r *rand.Rand) {
	var busy sync.WaitGroup
	defer busy.Wait()
	for ctx.Err() == nil {
		if t, ok := a.pick(r, true); ok {
			node := r.IntN(len(a.cluster.Nodes))
			busy.Go(func() { a.watch(ctx, node, t) })
		}
		wait(ctx, 3*time.Second)
	}
}

// watch calls the streaming tool "watch", and records the events that arrive until the stream closes or a.watchTime has passed.
func (a *agents) watch(ctx context.Context, node int, t token) {
	ctx, cancel := context.WithTimeout(ctx, a.watchTime)
	defer cancel()
	id, body, header := a.begin(Call{Token: t.id, Node: node}, "watch")
	resp, err := a.cluster.do(ctx, node, http.MethodPost, "/mcp/"+upstreamName, t.text, header, body)
	if err != nil {
		return
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		var event struct {
			Params struct{ Data struct{ Sent time.Duration } }
		}
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if ok && json.Unmarshal(data, &event) == nil && event.Params.Data.Sent > 0 {
			a.oracle.Received(id, event.Params.Data.Sent)
		} else if ok {
			a.oracle.Answered(id, resp.StatusCode, data)
		}
	}
}

// revokeInLoop revokes tokens in a loop. It starts the next revocation while the previous one may still wait for a majority.
func (a *agents) revokeInLoop(ctx context.Context, r *rand.Rand) {
	var busy sync.WaitGroup
	defer busy.Wait()
	slots := make(chan struct{}, 3)
	for n := uint64(0); ctx.Err() == nil; n++ {
		wait(ctx, revokeEvery/2+rand64(r, revokeEvery))
		t, ok := a.pick(r, true)
		if !ok || ctx.Err() != nil {
			continue
		}
		a.retire(t.id, time.Duration(1<<62))
		slots <- struct{}{}
		own := rand.New(rand.NewPCG(a.seed, 2000+n))
		busy.Go(func() {
			a.revoke(ctx, t, own)
			<-slots
		})
	}
}

// revoke retries a token's revocation at one node after another until it is confirmed. Calls with the token continue
// during and after the revocation.
func (a *agents) revoke(ctx context.Context, t token, r *rand.Rand) {
	defer func() { a.retire(t.id, a.clock.now()+a.usedAfterwards) }()
	for ctx.Err() == nil {
		node := r.IntN(len(a.cluster.Nodes))
		switch v, _ := a.revokeOnce(ctx, t, node); v {
		case confirmed:
			var busy sync.WaitGroup
			for node := range a.cluster.Nodes {
				busy.Go(func() { a.call(node, t) })
			}
			busy.Wait()
			return
		case pending, incomplete:
			a.call(node, t)
			a.findCommit(ctx, t, r)
		}
		wait(ctx, rand64(r, time.Second))
	}
}

// verdict is the result of `revoke --wait`.
type verdict string

const (
	confirmed  verdict = "confirmed"
	pending    verdict = "pending"
	incomplete verdict = "committed, not confirmed by all"
	failed     verdict = "failed"
)

// revoked is the JSON output of the revoke command.
type revoked struct {
	State        string
	Confirmed    []string
	Missing      []string
	StopsServing time.Time
}

func (a *agents) revokeOnce(ctx context.Context, t token, node int) (verdict, commandOutput) {
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), revokeTime)
	defer cancel()
	began := a.clock.now()
	said, err := a.cluster.CLI(bounded, node, "revoke", "token", t.id, "--wait", "--reason", "faults", "-o", "json")
	now, wall := a.clock.now(), time.Now()
	var answer revoked
	_ = json.Unmarshal([]byte(said.stdout), &answer) // A failed command may print no JSON.
	var exit *exec.ExitError
	v := failed
	switch {
	case err == nil:
		v = confirmed
		a.took.add(now - began)
		a.oracle.UpdateRevocation(t.id, func(e *Revocation) {
			if e.Confirmed == 0 {
				e.Confirmed = now
			}
			e.commit(now, wall)
		})
	case bounded.Err() != nil:
		a.odd.Add(fmt.Sprintf("revoke --wait ran for more than %s", revokeTime))
	case !errors.As(err, &exit) || exit.ExitCode() != 1:
		a.odd.Add(fmt.Sprintf("revoke --wait: %v: %s", err, said.all()))
	case answer.State == "pending":
		v = pending
		if !strings.Contains(said.stderr, "pending") {
			a.odd.Add("revoke --wait does not say that it is pending: " + said.stderr)
		}
		a.note(t, answer, now)
	case answer.State == "committed":
		v = incomplete
		a.note(t, answer, now)
		a.oracle.UpdateRevocation(t.id, func(e *Revocation) { e.commit(now, wall) })
	case !strings.Contains(said.stderr, "reach the node"):
		a.odd.Add("revoke --wait failed: " + strings.TrimSpace(said.stderr))
	}
	a.revocations.Add(string(v))
	return v, said
}

// note records what the output of the revoke command promises: which nodes already refuse the token, and when the others stop serving.
func (a *agents) note(t token, answer revoked, now time.Duration) {
	a.oracle.UpdateRevocation(t.id, func(e *Revocation) {
		for i, n := range a.cluster.Nodes {
			if slices.Contains(answer.Confirmed, n.ID) && e.Refusing[i] == 0 {
				e.Refusing[i] = now
			}
		}
		if answer.State == "committed" && e.Stops == 0 && !answer.StopsServing.IsZero() {
			// Convert the deadline to the test's clock. Reading a.clock last means that any error makes the deadline later, which is harmless.
			e.Stops = time.Until(answer.StopsServing) + a.clock.now()
		}
	})
}

func (e *Revocation) commit(at time.Duration, wall time.Time) {
	if e.Committed == 0 {
		e.Committed, e.Wall = at, wall
	}
}

// findCommit waits a while for a pending revocation to be committed.
func (a *agents) findCommit(ctx context.Context, t token, r *rand.Rand) {
	for range 10 {
		if ctx.Err() != nil {
			return
		}
		if a.confirmCommit(ctx, t, r.IntN(len(a.cluster.Nodes))) == nil {
			return
		}
		wait(ctx, 500*time.Millisecond)
	}
}

// confirmCommit checks that a node lists the token's revocation as committed, and records the time. It reads /v1/revocations, because
// /v1/tokens shows a token as revoked even before the commit.
func (a *agents) confirmCommit(ctx context.Context, t token, node int) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	answer, err := a.cluster.Ask(ctx, node, http.MethodGet, "/v1/revocations"+linearizable+"&limit=10000", nil, nil)
	if err != nil {
		return err
	}
	now, wall := a.clock.now(), time.Now()
	var list struct {
		Items []struct{ Subject string }
	}
	if err := answer.decode(&list); err != nil {
		return err
	}
	for _, item := range list.Items {
		if item.Subject == t.id {
			a.oracle.UpdateRevocation(t.id, func(e *Revocation) { e.commit(now, wall) })
			return nil
		}
	}
	return fmt.Errorf("the revocation of %s is not committed", t.id)
}

// durations collects measured durations for the run's summary.
type durations struct {
	mu  sync.Mutex
	all []time.Duration
}

func (d *durations) add(t time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all = append(d.all, t)
}
