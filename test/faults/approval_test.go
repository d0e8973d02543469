//go:build faults

package faults

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

const approvedPerRound, leastRounds = 12, 4

// In each round a user approves some calls, denies one and ignores one. Every call is then retried at all three nodes at once. The leader
// is killed or paused as soon as the first calls have reached the upstream, while the other calls are still in progress.
func TestApprovedCallsRunAtMostOnceWhileLeadersDie(t *testing.T) {
	t.Parallel()
	s := settings(t)
	c, err := NewCluster(s.Dir, s.Program, 3, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := &approvalRun{t: t, cluster: c, arrivals: map[string]int{}, arrived: make(chan struct{}, 1000)}
	defer func() { r.must(c.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	r.must(c.Form(ctx))
	h, err := startHub(c.Network.Host(), time.Hour, clock{time.Now()})
	r.must(err)
	defer func() { r.must(h.close()) }()
	r.users = newPeople(c, h, 1)
	defer r.users.close()
	r.must(errors.Join(
		h.configure(ctx, c),
		c.put(ctx, "upstreams", "Upstream", "bank", object{"url": r.startUpstream(), "insecure": true}),
		c.put(ctx, "roles", "Role", "leads", object{"users": []string{idpName + "#u0"}}),
		c.put(ctx, "policies", "Policy", "all", object{"cedar": `permit (principal, action, resource);`}),
		c.put(ctx, "policies", "Policy", "ask", object{"cedar": `@approval("leads") forbid (principal, action, resource == Tool::"bank/pay");`}),
	))
	rounds := 0
	// On a busy machine, all calls of a round may finish before its fault begins. Extra rounds run until some call has outlasted a fault.
	for ; rounds < leastRounds || (r.afterFault == 0 && rounds < 4*leastRounds); rounds++ {
		r.runRound(ctx, rounds)
	}
	ran := 0
	for call, times := range r.arrivals {
		if ran++; times > 1 || !strings.HasPrefix(call, "approved") {
			t.Errorf("the call %s reached the upstream %d times", call, times)
		}
	}
	// Not every approved call has to reach the upstream. A call can use up its approval, and then lose its node or its
	// client before it is forwarded.
	t.Logf("%d of %d approved calls reached the upstream, %d of them after a fault", ran, rounds*approvedPerRound, r.afterFault)
	if r.afterFault == 0 {
		t.Error("no approved call ran after a fault, so the faults raced with nothing")
	}
	if lines := c.Findings.Lines(); len(lines) > 0 {
		t.Errorf("the logs are in %s:\n%s", s.Dir, strings.Join(lines, "\n"))
	}
}

type approvalRun struct {
	t          *testing.T
	cluster    *Cluster
	users      *people
	arrived    chan struct{} // arrived receives a value for each call that reaches the upstream.
	afterFault int

	mu       sync.Mutex // mu protects the map arrivals.
	arrivals map[string]int
}

func (r *approvalRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *approvalRun) startUpstream() (address string) {
	l, err := net.Listen("tcp", net.JoinHostPort(r.cluster.Network.Host(), "0"))
	r.must(err)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, in *http.Request) {
		var m message
		if json.NewDecoder(in.Body).Decode(&m) != nil {
			return // The body is incomplete if the node was killed while sending it.
		}
		if m.Method == "tools/call" {
			r.mu.Lock()
			r.arrivals[m.Params.Arguments.Call]++
			r.mu.Unlock()
			r.arrived <- struct{}{}
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete","supportedVersions":["2026-07-28"],`+
			`"capabilities":{"tools":{}},"tools":[],"content":[{"type":"text","text":"paid"}]}}`, m.ID)
	})}
	go func() { _ = server.Serve(l) }()
	r.t.Cleanup(func() { _ = server.Close() })
	return "http://" + l.Addr().String() + "/mcp"
}

func (r *approvalRun) runRound(ctx context.Context, round int) {
	// Each round has its own agent, to stay below the limit on an agent's pending approval requests. A retry that finds its approval already
	// used creates a new request.
	c, agent := r.cluster, fmt.Sprint("payer-", round)
	r.must(c.await(ctx, "the agent", func(ctx context.Context) error { return c.put(ctx, "agents", "Agent", agent, object{}) }))
	issued, err := c.setUp(ctx, "token", "issue", "--agent", agent)
	r.must(err)
	token, links := strings.TrimSpace(issued.stdout), map[string]string{}
	for i := range approvedPerRound + 2 {
		call, decision := fmt.Sprintf("approved-%d-%d", round, i), "approve"
		switch i {
		case 0:
			call, decision = fmt.Sprint("denied-", round), "deny"
		case 1:
			call, decision = fmt.Sprint("ignored-", round), ""
		}
		r.must(c.await(ctx, "a request for approval", func(ctx context.Context) error {
			response := r.call(ctx, i%len(c.Nodes), token, call)
			links[call] = approvalLink.FindString(response)
			if links[call] == "" {
				return errors.New(response)
			}
			return nil
		}))
		if decision != "" {
			// r.decide ignores the 5-second timeout of await, because it cannot be retried safely. Once the node has stored a decision, the approval
			// page has no form left to submit.
			r.must(c.await(ctx, "the decision", func(context.Context) error { return r.decide(ctx, i%len(c.Nodes), links[call], decision) }))
		}
	}

	leader := r.leader(ctx, -1)
	var retries sync.WaitGroup
	for call, link := range links {
		for node := range c.Nodes {
			retries.Go(func() { r.retry(ctx, node, token, call, link) })
		}
	}
	for range 1 + round%leastRounds {
		select {
		case <-r.arrived:
		case <-ctx.Done():
			r.t.Fatal("no approved call reached the upstream")
		}
	}
	fault, repair := c.Nodes[leader].kill, c.Nodes[leader].start
	// One round pauses the leader instead of killing it, because a resumed leader at first believes that it still leads.
	if round == 1 {
		fault, repair = c.Nodes[leader].pause, c.Nodes[leader].resume
	}
	r.must(fault())
	for len(r.arrived) > 0 {
		<-r.arrived
	}
	r.leader(ctx, leader)
	r.must(repair())
	retries.Wait()
	for ; len(r.arrived) > 0; <-r.arrived {
		r.afterFault++
	}
	r.must(c.await(ctx, "the former leader to be ready", func(ctx context.Context) error { return c.ready(ctx, leader) }))
}

// leader waits for a leader and returns its index. It ignores the node whose index is in the parameter except.
func (r *approvalRun) leader(ctx context.Context, except int) (leader int) {
	r.must(r.cluster.await(ctx, "a leader", func(ctx context.Context) error {
		for leader = range r.cluster.Nodes {
			if leader == except {
				continue
			}
			if s, err := r.cluster.status(ctx, leader); err == nil && s.State == "leader" {
				return nil
			}
		}
		return errors.New("no node leads")
	}))
	return leader
}

// retry repeats a call until the node's answer is final. An approved call is repeated until its approval is used up and the node asks for a
// new one. Any other call is repeated until the node reports it as denied or pending.
func (r *approvalRun) retry(ctx context.Context, node int, token, call, link string) {
	for ; ctx.Err() == nil; wait(ctx, 50*time.Millisecond) {
		response := r.call(ctx, node, token, call)
		pending := approvalLink.FindString(response)
		if strings.Contains(response, "too many requests") || strings.Contains(response, "an approver denied") ||
			(pending != "" && (pending != link || !strings.HasPrefix(call, "approved"))) {
			return
		}
	}
	r.t.Errorf("node %d gave no verdict on the call %s", node, call)
}

var approvalLink = regexp.MustCompile(publicURL + `/approvals/\w+`)

// call calls the tool "pay", and returns the first message of the response. If the call waits for approval, that message is a progress
// notification with the link to the approval page.
func (r *approvalRun) call(ctx context.Context, node int, token, call string) string {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	body := fmt.Appendf(nil, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"pay","arguments":{"call":%q},"_meta":{`+
		`"progressToken":1,"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`, call)
	resp, err := r.cluster.do(ctx, node, http.MethodPost, "/mcp/bank", token, http.Header{
		"Accept": {"application/json, text/event-stream"}, "Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"},
		"Mcp-Name": {"pay"},
	}, body)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), "{") {
			return lines.Text()
		}
	}
	return "the response ended without a message"
}

// decide signs in at a node as the approver, opens the approval page at link, and submits the decision "approve" or "deny".
func (r *approvalRun) decide(ctx context.Context, node int, link, decision string) error {
	browser := r.users.browserOf("u0", node)
	page, err := requireOK(browser.Open(ctx, link))
	if err != nil {
		return err
	}
	token := formToken.FindStringSubmatch(page.Source)
	if token == nil {
		return errors.New("the request's page has no form")
	}
	_, err = requireOK(browser.Send(ctx, link, url.Values{"form": {token[1]}, "do": {decision}}))
	return err
}
