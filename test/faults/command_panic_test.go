//go:build faults

package faults

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// poison is the trigger of the injected panics: a node panics when it processes a Raft command or a tool list that contains this text.
const poison = "poisoned"

func TestPanickingRaftCommandIsRefusedWithoutFailingAnyToolCall(t *testing.T) {
	t.Parallel()
	r := startPoisonRun(t, steppedProgram(t), 0)
	c, ctx := r.cluster, r.ctx
	scimToken := rand.Text() + rand.Text()
	r.must(c.put(ctx, "identityproviders", "IdentityProvider", idpName, object{
		"issuer": "https://127.0.0.1:1", "clientID": "gateway", "provisioning": object{"token": scimToken},
	}))
	r.injectAt("command")
	stop := r.startBystander(r.issueToken("bystander"))
	defer stop()

	request := func(method, path, token, body string) func(int) string {
		return func(node int) string {
			resp, err := c.do(ctx, node, method, path, token, nil, []byte(body))
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body)
			return fmt.Sprint(resp.Status, ": ", string(text))
		}
	}
	command := func(args ...string) func(int) string {
		return func(node int) string {
			out, err := c.CLI(ctx, node, args...)
			return fmt.Sprint(err, ": ", out.all())
		}
	}
	document, file := agentDocument(poison+"-too"), filepath.Join(t.TempDir(), "agent.json")
	r.must(os.WriteFile(file, []byte(document), 0o600))
	const scimUser = `{"schemas":["urn:ietf:params:scim:schemas:core:2.0:User"],"userName":"` + poison + `","active":true}`
	for name, write := range map[string]func(node int) string{
		"a resource":  request(http.MethodPut, "/v1/agents/"+poison+"-too", c.token, document),
		"an apply":    command("apply", "-f", file),
		"a SCIM user": request(http.MethodPost, "/idp/"+idpName+"/scim/v2/Users", scimToken, scimUser),
	} {
		// Each write is tried at every node, so that writes which a follower forwards to the leader are covered too.
		for node, n := range c.Nodes {
			r.must(c.await(ctx, "the refusal of "+name+" at "+n.ID, func(context.Context) error {
				if lines := c.Findings.Lines(); len(lines) > 0 {
					return fmt.Errorf("%w: %s", errGaveUp, lines)
				}
				if got := write(node); !strings.Contains(got, "was refused, because applying it hits a bug") {
					return errors.New(got)
				}
				return nil
			}))
		}
	}
	r.issueToken("later")
	r.awaitCalls(ctx)
	stop()

	r.must(c.await(ctx, "doctor to report the panic", func(context.Context) error {
		if got := command("doctor")(0); !strings.Contains(got, "has panicked") {
			return errors.New(got)
		}
		return nil
	}))
	if r.countInLogs("raftfsm.(*State).Try") == 0 {
		t.Error("no node has logged the stack of the panic")
	}
	if lines := c.Findings.Lines(); len(lines) > 0 {
		t.Error(strings.Join(lines, "\n"))
	}
}

// The test follows the section "An entry that stops every node" of docs/operate/recover.md. The injected panic stays active throughout, so
// the recovery must work without a fixed binary.
func TestClusterRecoversByDiscardingACommittedRaftEntryThatPanics(t *testing.T) {
	t.Parallel()
	r := startPoisonRun(t, steppedProgram(t), 1)
	c, ctx, voters := r.cluster, r.ctx, r.cluster.Nodes[:3]
	valid, revoked := r.issueToken("bystander"), r.issueToken("leaver")
	_, err := c.setUp(ctx, "revoke", "agent", "leaver")
	r.must(err)

	// The panic is injected only after the Raft command is committed. Otherwise the leader would notice it in its dry run of the command, and
	// refuse the command.
	r.injectAt("committed-command")
	const named = "command CommitChange) cannot be applied"
	r.must(c.await(ctx, "a node to stop at the entry", func(ctx context.Context) error {
		if r.countInLogs(named) > 0 {
			return nil
		}
		answer, err := c.Ask(ctx, 0, http.MethodPut, "/v1/agents/"+poison, nil, []byte(agentDocument(poison)))
		if err == nil && answer.Status < http.StatusMultipleChoices {
			t.Fatalf("the write that panics was acknowledged with status %d", answer.Status)
		}
		return errors.New("no log names the entry")
	}))
	r.must(c.await(ctx, "a restarted node to stop at the entry again", func(context.Context) error {
		if stops := r.countInLogs(named); stops <= len(c.Nodes) {
			return fmt.Errorf("the entry has stopped a node %d times", stops)
		}
		return nil
	}))
	for _, n := range c.Nodes {
		r.must(n.kill())
	}

	for _, n := range voters {
		r.discardFailedEntry(n)
	}
	stops := r.countInLogs(named)
	for _, n := range c.Nodes {
		r.must(n.start())
	}
	later := r.issueToken("later")
	for node, n := range c.Nodes {
		r.must(c.await(ctx, "calls at "+n.ID, func(ctx context.Context) error {
			return errors.Join(r.callTool(ctx, node, valid), r.callTool(ctx, node, later), c.checkMembership(ctx, node))
		}))
		if err := r.callTool(ctx, node, revoked); err == nil {
			t.Errorf("%s accepts a token that was revoked before the entry", n.ID)
		}
		answer, err := c.askUntilAnswered(ctx, node, http.MethodGet, "/v1/agents/"+poison, nil, nil)
		r.must(err)
		if answer.Status != http.StatusNotFound {
			t.Errorf("%s answers %d for the discarded agent, want 404", n.ID, answer.Status)
		}
	}
	if again := r.countInLogs(named) - stops; again > 0 {
		t.Errorf("the entry has stopped a node %d times after the recovery", again)
	}
}

func TestOrdinaryProgramIgnoresOrdersToPanic(t *testing.T) {
	t.Parallel()
	r := startPoisonRun(t, settings(t).Program, 0)
	r.injectAt("command")
	r.injectAt("committed-command")
	token := r.issueToken(poison)
	for node, n := range r.cluster.Nodes {
		r.must(r.cluster.await(r.ctx, "a call at "+n.ID, func(ctx context.Context) error { return r.callTool(ctx, node, token) }))
	}
	if stacks := r.countInLogs("task.InjectPanic"); stacks > 0 {
		t.Errorf("the logs have %d stacks of injected panics, want none", stacks)
	}
}

// poisonRun is a cluster with three voters into which the test can inject panics.
type poisonRun struct {
	*applyRun
	ctx      context.Context
	triggers string // Files in this directory tell the nodes where to panic.
}

func startPoisonRun(t *testing.T, program string, edges int) *poisonRun {
	c, err := NewCluster(settings(t).Dir, program, 3, edges)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	r := &poisonRun{ctx: t.Context(), triggers: t.TempDir()}
	r.applyRun = &applyRun{t: t, cluster: c, served: make([]atomic.Int64, len(c.Nodes))}
	for _, n := range c.Nodes {
		n.env = []string{r.triggersVariable()}
	}
	r.must(c.Form(r.ctx))
	r.startUpstream()
	r.must(c.put(r.ctx, "upstreams", "Upstream", "crm", object{"url": r.upstream, "insecure": true}))
	r.must(c.put(r.ctx, "policies", "Policy", "all", object{"cedar": "permit (principal, action, resource);"}))
	return r
}

func (r *poisonRun) triggersVariable() string { return "SALLYPORT_FAULT_PANICS=" + r.triggers }

func (r *poisonRun) injectAt(point string) {
	r.must(os.WriteFile(filepath.Join(r.triggers, point), []byte(poison), 0o600))
}

func agentDocument(name string) string {
	return fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":%q},"spec":{}}`, name)
}

// issueToken creates an agent, and returns a new gateway token for that agent.
func (r *poisonRun) issueToken(agent string) string {
	r.must(r.cluster.await(r.ctx, "the agent "+agent, func(ctx context.Context) error {
		return r.cluster.put(ctx, "agents", "Agent", agent, object{})
	}))
	issued, err := r.cluster.setUp(r.ctx, "token", "issue", "--agent", agent)
	r.must(err)
	return strings.TrimSpace(issued.stdout)
}

func (r *poisonRun) countInLogs(text string) (count int) {
	for _, n := range r.cluster.Nodes {
		log, err := os.ReadFile(n.logPath)
		r.must(err)
		count += strings.Count(string(log), text)
	}
	return count
}

// callTool returns nil if a call has returned the upstream's result.
func (r *poisonRun) callTool(ctx context.Context, node int, token string) error {
	response, err := r.post(ctx, node, token, "lookup")
	if err == nil && !strings.Contains(response, personalData) {
		return errors.New(response)
	}
	return err
}

// startBystander simulates an agent that has nothing to do with the panics. It calls a tool at every node until the returned function is
// called, and any failed call fails the test.
func (r *poisonRun) startBystander(token string) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var callers sync.WaitGroup
	for node, n := range r.cluster.Nodes {
		r.must(r.cluster.await(ctx, "the first call at "+n.ID, func(ctx context.Context) error { return r.callTool(ctx, node, token) }))
		callers.Go(func() {
			for ; ctx.Err() == nil; wait(ctx, 20*time.Millisecond) {
				began := time.Now()
				if err := r.callTool(r.ctx, node, token); err != nil {
					failUnlessStalled(r.t, began, "a bystander's call at %s failed: %v", n.ID, err)
				} else {
					r.served[node].Add(1)
				}
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// runOffline runs a sallyport command on the data directory of a stopped node. The injected panic is active in that command too.
func (r *poisonRun) runOffline(n *Node, args ...string) (commandOutput, error) {
	cmd := exec.CommandContext(r.ctx, n.program, append(args, "--data-dir", n.Dir)...)
	cmd.Env = testnode.Environ(r.triggersVariable(), "SALLYPORT_CONFIG_DIR="+r.cluster.dir)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	return commandOutput{stdout.String(), stderr.String()}, err
}

// discardFailedEntry follows the manual's recovery steps on one voter, and checks that mistaken commands are refused.
func (r *poisonRun) discardFailedEntry(n *Node) {
	expect := func(succeeds bool, want string, args ...string) commandOutput {
		r.t.Helper()
		out, err := r.runOffline(n, args...)
		if (err == nil) != succeeds || !strings.Contains(out.all(), want) {
			r.t.Fatalf("%q on %s ended with %v, want success: %v, and %q in:\n%s", args, n.ID, err, succeeds, want, out.all())
		}
		return out
	}
	var position struct{ FailedEntry *struct{ Index, Term uint64 } }
	r.must(json.Unmarshal([]byte(expect(true, n.ID, "node", "recover", "-o", "json").stdout), &position))
	recovery := []string{"node", "recover", "--voters", "voter0,voter1,voter2", "--edges", "edge0"}
	failed := position.FailedEntry
	if failed == nil { // A voter that never received the panicking Raft entry has nothing to discard.
		expect(true, "at its next start", recovery...)
		return
	}
	entry := fmt.Sprintf("entry %d of the Raft log (term %d, command CommitChange)", failed.Index, failed.Term)
	if r.countInLogs(entry) == 0 {
		r.t.Errorf("node recover names %s, but no node has stopped with that", entry)
	}
	expect(true, entry, "node", "recover")
	expect(true, entry, "backup", "save", filepath.Join(r.t.TempDir(), "rescued.tar.gz"), "--stopped")
	expect(false, entry, recovery...)
	expect(false, entry, append(recovery, "--discard-from", fmt.Sprint(failed.Index-1))...)
	expect(true, "discards the entries", append(recovery, "--discard-from", fmt.Sprint(failed.Index))...)
}
