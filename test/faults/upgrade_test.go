//go:build faults && upgrade

package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// upgrade is a cluster of the released version whose nodes are replaced by the current version while clients keep working.
type upgrade struct {
	*scenario
	today   string // today is the path of the current version's binary.
	hub     *hub
	people  *people
	watcher *watcher
	clients []*connected

	mu      sync.Mutex // mu protects the fields below.
	applied []string   // applied lists the policies that were applied successfully.
}

const (
	upgradePeople   = 3
	upgradeLifetime = 8 * time.Second // This is the lifetime of access tokens.
	// The gateway calls the upstream "books" with tokens from the client credentials grant, not with a user's.
	books = "books"
)

// The nodes are replaced one after another, as docs/operate/upgrade.md describes. Whichever version leads, no call may fail, no write
// may be lost, no refresh token may be sent twice, and revoked tokens must stay refused.
func TestNoCallFailsDuringARollingUpgrade(t *testing.T) {
	u := newUpgrade(t)
	var busy sync.WaitGroup
	defer busy.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	u.must(u.form(ctx))
	working, stop := context.WithCancel(ctx)
	defer stop()
	u.startClients(working, &busy)

	old := u.leader(ctx)
	voters := others([]int{old, u.Voters}, len(u.Nodes))
	u.awaitProgress(ctx, "all nodes are old")
	u.replace(ctx, voters[0], u.today)
	u.awaitProgress(ctx, "one follower is new")
	u.transferLeadership(ctx, voters[0])
	u.awaitProgress(ctx, "only the leader is new")
	u.transferLeadership(ctx, old)
	u.replace(ctx, u.Voters, u.today) // Voters are numbered first, so the index u.Voters is the edge.
	u.replace(ctx, voters[1], u.today)
	u.awaitProgress(ctx, "only the leader is old")
	u.replace(ctx, old, u.today)
	u.awaitProgress(ctx, "all nodes are new")

	stop()
	busy.Wait()
	u.verifyAll(ctx)
}

// verifyAll checks that the upgrade failed no call, lost no write, reused no refresh token and accepted no revoked
// token. The clients must have stopped.
func (u *upgrade) verifyAll(ctx context.Context) {
	u.t.Helper()
	u.hub.as.setLifetime(restLifetime)
	u.must(u.watcher.awaitSettled(ctx))
	u.useAllTokens()
	u.Verify(ctx, true)
	u.verify(ctx)
	u.Say("calls: %s; writes: %s; revocations: %s", u.agents.calls, u.load.writes, u.agents.revocations)
}

func newUpgrade(t *testing.T) *upgrade {
	s := settings(t)
	u := &upgrade{today: s.Program}
	s.Program = releasedProgram()
	s.Voters = 3
	s.Edges = 1
	if _, err := os.Stat(s.Program); err != nil {
		t.Fatalf("the released program: %v: run make test-upgrade, which builds it", err)
	}
	r, err := NewRun(s)
	if err != nil {
		t.Fatal(err)
	}
	u.scenario = &scenario{Run: r, t: t}
	t.Cleanup(func() {
		for _, line := range r.Findings.Lines() {
			t.Error(line)
		}
	})
	// Streams last only 3 s, because a stopping node waits for them. Revoked tokens stay in use for the whole test.
	r.agents.watchTime, r.agents.usedAfterwards = 3*time.Second, time.Hour
	t.Cleanup(func() { u.must(r.Close()) })
	u.hub, err = startHub(r.Network.Host(), upgradeLifetime, r.clock)
	u.must(err)
	t.Cleanup(func() { u.must(u.hub.close()) })
	// The upstream requires a valid token, except for tools/list: a node sends that without a token to learn which scopes
	// the upstream asks for.
	accepts := func(h http.Header) bool {
		return u.hub.as.Unexpired(h) || (h.Get("Authorization") == "" && h.Get("Mcp-Method") == "tools/list")
	}
	u.hub.mux.Handle("/mcp", &upstream{oracle: r.oracle, clock: r.clock, findings: r.Findings, accepts: accepts})
	u.people = newPeople(r.Cluster, u.hub, upgradePeople)
	t.Cleanup(u.people.close)
	u.watcher = newWatcher(r.Cluster, r.clock, upgradePeople, func(user string) { r.Findings.Add("credential lost", "that of %s", user) })
	return u
}

func (u *upgrade) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

// form brings the cluster up, with people who have connected their accounts and a client for each of them.
func (u *upgrade) form(ctx context.Context) error {
	if err := errors.Join(u.Form(ctx), u.hub.configure(ctx, u.Cluster)); err != nil {
		return err
	}
	if err := u.Cluster.put(ctx, "upstreams", "Upstream", books, u.hub.upstream("client_credentials")); err != nil {
		return err
	}
	for i, person := range u.people.names {
		u.people.connect(ctx, person)
		body := fmt.Sprintf(`{"agent":%q,"user":"%s#%s"}`, agentName, idpName, person)
		answer, err := u.Ask(ctx, 0, http.MethodPost, "/v1/tokens", nil, []byte(body))
		if err != nil {
			return err
		}
		var issued struct{ Token string }
		if err := answer.decode(&issued); err != nil {
			return err
		}
		client, err := u.connect(ctx, []string{u.Program, u.today}[i%2], "client"+person, issued.Token)
		if err != nil {
			return err
		}
		u.clients = append(u.clients, client)
	}
	return u.await(ctx, "all users to be connected", func(context.Context) error {
		if n := u.people.connections(); n < upgradePeople {
			return fmt.Errorf("%d are: %s", n, u.people.trouble)
		}
		return nil
	})
}

// startClients starts all clients. They run until ctx ends.
func (u *upgrade) startClients(ctx context.Context, busy *sync.WaitGroup) {
	for _, c := range u.clients {
		busy.Go(func() { c.run(ctx, u.Findings, upstreamName+"__note", books+"__note", ledger+"__note") })
	}
	busy.Go(func() { u.load.run(ctx) })
	busy.Go(func() { u.agents.run(ctx) })
	busy.Go(func() { u.watcher.run(ctx) })
	busy.Go(func() { u.operate(ctx) })
}

// operate simulates an operator who keeps applying policies, alternating between the old and the new sallyport command and using each node
// in turn. If a node is unreachable or asks for a retry, the operator tries the next node.
func (u *upgrade) operate(ctx context.Context) {
	newer := *u.Cluster
	newer.program = u.today
	operators := []*Cluster{u.Cluster, &newer}
	for n := 0; ctx.Err() == nil; n++ {
		name := fmt.Sprintf("upgrade%d", n)
		text := fmt.Sprintf(`{apiVersion: sallyport/v1, kind: Policy, metadata: {name: %s}, spec: {cedar: '%s'}}`, name, policyFor(name))
		file := filepath.Join(u.Dir, "policy.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			u.Findings.Add("harness", "%v", err)
			return
		}
		for at := n; ; at++ {
			said, err := operators[n%2].CLI(context.WithoutCancel(ctx), at%len(u.Nodes), "apply", "-f", file)
			if err == nil {
				u.mu.Lock()
				u.applied = append(u.applied, name)
				u.mu.Unlock()
				break
			}
			if !strings.Contains(said.stderr, "reach the node") && !strings.Contains(said.stderr, "repeat the request") {
				u.Findings.Add("write failed", "through %s: %s", u.Nodes[at%len(u.Nodes)].ID, said.all())
				break
			}
		}
		wait(ctx, 500*time.Millisecond)
	}
}

func policyFor(role string) string {
	return fmt.Sprintf("permit (principal in Role::%q, action, resource);", role)
}

// progressMarkers returns, for each activity such as writes, calls and token refreshes, a value that changes whenever
// the activity succeeds.
func (u *upgrade) progressMarkers() map[string]string {
	u.mu.Lock()
	defer u.mu.Unlock()
	far := map[string]string{
		"policies":             fmt.Sprint(len(u.applied)),
		"writes":               fmt.Sprint(u.load.writes.Of(string(Done))),
		"revocations":          fmt.Sprint(u.agents.revocations.Of(string(confirmed))),
		"token of the gateway": u.hub.as.lastRefreshToken(""),
	}
	for _, n := range u.Nodes {
		far["calls through "+n.ID] = fmt.Sprint(u.agents.served.Of(n.ID))
	}
	for _, c := range u.clients {
		far["calls of "+c.name] = fmt.Sprint(c.answered.Load())
	}
	for _, person := range u.people.names {
		far["token of "+person] = u.hub.as.lastRefreshToken(person)
	}
	return far
}

// awaitProgress waits until every kind of client has made progress.
func (u *upgrade) awaitProgress(ctx context.Context, when string) {
	u.t.Helper()
	began, before := u.clock.now(), u.progressMarkers()
	u.must(u.await(ctx, "all callers to be served while "+when, func(context.Context) error {
		for what, far := range u.progressMarkers() {
			if far == before[what] {
				return fmt.Errorf("the %s have not gone on", what)
			}
		}
		return nil
	}))
	u.Say("%7.1fs everybody was served while %s, within %s", u.clock.now().Seconds(), when, tenth(u.clock.now()-began))
}

// replace restarts a node with the given binary, and waits until it has rejoined and caught up.
func (u *upgrade) replace(ctx context.Context, node int, program string) {
	u.t.Helper()
	began := u.clock.now()
	u.must(u.Nodes[node].replace(program))
	u.must(u.awaitRecovery(ctx))
	leader, err := u.status(ctx, u.leader(ctx))
	u.must(err)
	u.must(u.await(ctx, u.Nodes[node].ID+" to catch up", func(ctx context.Context) error {
		s, err := u.status(ctx, node)
		if err == nil && s.AppliedIndex < leader.CommitIndex {
			err = fmt.Errorf("it has applied %d of %d", s.AppliedIndex, leader.CommitIndex)
		}
		return err
	}))
	u.Say("%7.1fs %s was replaced within %s", u.clock.now().Seconds(), u.Nodes[node].ID, tenth(u.clock.now()-began))
}

// transferLeadership hands leadership to a node.
func (u *upgrade) transferLeadership(ctx context.Context, node int) {
	u.t.Helper()
	id := u.Nodes[node].ID
	if said, err := u.CLI(ctx, u.leader(ctx), "node", "transfer", id); err != nil {
		u.t.Fatalf("sallyport node transfer %s failed: %s", id, said.all())
	}
	u.must(u.await(ctx, id+" to lead", func(ctx context.Context) error {
		if now, ok := u.Leader(ctx); !ok || now != node {
			return errors.New("it does not")
		}
		return nil
	}))
}

// useAllTokens makes a call with every token at every node, so that the later checks notice any node that accepts a revoked token.
func (u *upgrade) useAllTokens() {
	u.agents.mu.Lock()
	tokens := slices.Clone(u.agents.tokens)
	u.agents.mu.Unlock()
	for node := range u.Nodes {
		for _, t := range tokens {
			u.agents.call(node, t)
		}
	}
}

// verify adds the checks that Run.Verify lacks: no call failed, no policy was lost, and no refresh token was sent twice.
func (u *upgrade) verify(ctx context.Context) {
	u.t.Helper()
	told := u.agents.calls
	failed := told.total()
	for _, outcome := range expectedOutcomes {
		failed -= told.Of(outcome)
	}
	if failed > 0 {
		u.Findings.Add("call failed", "%d of those to chosen nodes: %s; the last: %v", failed, told, u.agents.lastFailure.Load())
	}
	for _, odd := range append(u.agents.odd.Lines(), u.load.odd.Lines()...) {
		u.Findings.Add("odd answer", "%s", odd)
	}
	for _, times := range u.hub.recorder.listReused() {
		u.Findings.Add("presented twice", "a %s: %+v", times[0].Kind, times)
	}
	policies, err := u.content(ctx, 0, "/v1/policies")
	u.must(err)
	for _, name := range u.applied {
		if !strings.Contains(policies, strings.ReplaceAll(policyFor(name), `"`, `\"`)) {
			u.Findings.Add("acknowledged write lost", "policy %s", name)
		}
	}
}
