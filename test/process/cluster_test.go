package process

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// startVotersAndEdge starts the voters a, b and c and the edge e. Their cluster addresses stay the same across restarts.
func startVotersAndEdge(t *testing.T) []*node {
	t.Helper()
	a := newNode(t, "--id", "a", "--cluster-listen", freeAddr(t))
	a.start()
	all := []*node{a}
	for id, role := range map[string]string{"b": "voter", "c": "voter", "e": "edge"} {
		all = append(all, a.startMember(id, role, "--cluster-listen", freeAddr(t)))
	}
	a.waitForMembers(4, 3)
	return all
}

// id returns the value of --id, which must be the node's first flag.
func (n *node) id() string { return n.args[1] }

// callLoop calls a tool on a node repeatedly until stop is called. Every call must succeed.
type callLoop struct {
	made atomic.Int64
	end  chan struct{}
	over sync.WaitGroup
}

func (n *node) startCalls(t *testing.T, token string) *callLoop {
	t.Helper()
	c, rt := &callLoop{end: make(chan struct{})}, n.newTransport()
	c.over.Go(func() {
		for {
			select {
			case <-c.end:
				return
			default:
			}
			status, body, err := exchange(rt, n.newRequest(t, token, "tools/call", "echo", "{}"))
			if err != nil || !strings.Contains(body, `"done"`) {
				t.Errorf("call on %s = %d %s, %v, want \"done\"", n.id(), status, body, err)
				return
			}
			c.made.Add(1)
		}
	})
	return c
}

// waitForMoreCalls waits until several more calls have succeeded.
func (c *callLoop) waitForMoreCalls(t *testing.T) {
	t.Helper()
	const more = 20
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	so := c.made.Load()
	for limit := timeoutContext(t); c.made.Load() < so+more; {
		select {
		case <-tick.C:
		case <-limit.Done():
			t.Fatalf("timed out waiting for more calls to succeed after %d", c.made.Load())
		}
	}
}

func (c *callLoop) stop() {
	close(c.end)
	c.over.Wait()
}

// takeLeadership transfers the Raft leadership to this node, unless it leads already. An overloaded machine can cause unplanned elections.
func (n *node) takeLeadership() {
	n.t.Helper()
	limit := timeoutContext(n.t)
	for range retry.Poll(limit, 50*time.Millisecond) {
		if s, err := n.admin().Status(limit); err == nil && s.Leader == n.id() {
			return
		}
		n.runCommand("node", "transfer", n.id()) // The exit status is ignored, because the loop retries until this node leads.
	}
	n.t.Fatalf("timed out waiting for %s to lead", n.id())
}

// findLeader returns the cluster's current leader and the remaining nodes.
func findLeader(t *testing.T, all []*node) (leads *node, others []*node) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(t); leads == nil; {
		s, err := all[0].admin().Status(limit)
		if err != nil {
			t.Fatal(err)
		}
		others = nil
		for _, n := range all {
			if n.id() == s.Leader {
				leads = n
			} else {
				others = append(others, n)
			}
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			t.Fatal("timed out waiting for a leader")
		}
	}
	return leads, others
}

// waitForAgents waits until all the named agents have been replicated to this node.
func (n *node) waitForAgents(names []string) {
	n.t.Helper()
	admin := n.admin()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(n.t); len(names) > 0; {
		_, _, err := admin.Get(limit, manifest.KindAgent, names[0])
		if err == nil {
			names = names[1:]
			continue
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			n.t.Fatalf("node %s lacks %d agents that were acknowledged, %s first: %v", n.id(), len(names), names[0], err)
		}
	}
}

func TestClusterSurvivesAKilledNode_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	all := startVotersAndEdge(t)
	token := all[0].addUpstream(s)
	var written []string
	write := func(through []*node) {
		t.Helper()
		for _, n := range through {
			name := fmt.Sprintf("written-%d", len(written))
			if _, err := n.admin().Put(timeoutContext(t), agent(name, "r"), client.PutOptions{}); err != nil {
				t.Errorf("a write through %s: %v", n.id(), err)
				continue
			}
			written = append(written, name)
		}
	}
	write(all)
	for _, victim := range []string{"follower", "leader", "edge"} {
		leads, others := findLeader(t, all)
		killed := leads
		for _, n := range others {
			if (n.id() == "e" && victim == "edge") || (n.id() != "e" && victim == "follower") {
				killed = n
			}
		}
		var left []*node
		var calls []*callLoop
		for _, n := range all {
			if n != killed {
				left = append(left, n)
				calls = append(calls, n.startCalls(t, token))
			}
		}
		for _, c := range calls {
			c.waitForMoreCalls(t)
		}
		killed.kill()
		write(left)
		write(left)
		for _, c := range calls {
			c.waitForMoreCalls(t)
			c.stop()
		}
		if t.Failed() {
			t.Fatalf("the failure above followed the kill of %s, the %s", killed.id(), victim)
		}
		killed.start()
		back := killed.startCalls(t, token)
		back.waitForMoreCalls(t)
		back.stop()
		for _, n := range all {
			n.waitForAgents(written)
		}
	}
	for _, n := range all {
		n.stop()
	}
}

// A node that is cut off from the majority must enforce a revocation locally at once, and report its progress. It must commit the
// revocation to the Raft log when the majority is back.
func TestIsolatedNodeEnforcesARevocationBeforeItCanBeCommitted_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	all := startVotersAndEdge(t)
	a := all[0]
	token := a.addUpstream(s)
	byID := map[string]*node{}
	for _, n := range all {
		byID[n.id()] = n
	}
	refuses := func(n *node, token string) {
		t.Helper()
		if status, body, err := exchange(n.newTransport(), n.newRequest(t, token, "tools/call", "echo", "{}")); err != nil || status != 401 {
			t.Errorf("call with a revoked token on %s = %d %s, %v, want 401", n.id(), status, body, err)
		}
	}
	for _, through := range []string{"e", "b"} {
		issued := a.issueToken("A")
		out := byID[through].mustRun("revoke", "token", issued.ID, "--wait")
		for _, n := range all {
			refuses(n, issued.Text)
		}
		if !regexp.MustCompile(`^ended token ` + issued.ID + ` of agent A in [\d.]+\S+ \(committed as rv-\S+, index \d+\)\n$`).MatchString(out) {
			t.Errorf("revoke --wait printed %q, want a line with the token, the time taken and the commit", out)
		}
	}
	if status, _, errOut := byID["e"].runCommand("revoke", "agent", "Nobody"); status != 1 ||
		!strings.Contains(errOut, "there is no such agent") {
		t.Errorf("revoking an unknown agent: exit %d, stderr %q, want exit 1 and \"there is no such agent\"", status, errOut)
	}

	issued := a.issueToken("A")
	for _, id := range []string{"b", "c"} {
		byID[id].kill()
	}
	began := time.Now()
	status, out, errOut := a.runCommand("revoke", "token", issued.ID)
	want := `^sallyport: the revocation rv-\S+ is pending: token ` + issued.ID +
		` of agent A is now refused by a, e, but no majority of voters is reachable .*b, c will have stopped serving by 20`
	if status != 1 || out != "" || !regexp.MustCompile(want).MatchString(errOut) {
		t.Errorf("exit status %d, stdout %q, stderr %q, want exit 1 and stderr matching %s", status, out, errOut, want)
	}
	if took := time.Since(began); took > patience/2 {
		t.Errorf("revoke took %s, want at most %s", took, patience/2)
	}
	refuses(a, issued.Text)
	refuses(byID["e"], issued.Text)
	byID["b"].start()
	byID["c"].start()
	for _, n := range []*node{a, byID["b"], byID["c"]} {
		n.waitForRevocation(issued.ID)
		refuses(n, issued.Text)
	}
	calls := a.startCalls(t, token)
	calls.waitForMoreCalls(t)
	calls.stop()
}

// waitForRevocation waits until the node's state has the revocation of a token.
func (n *node) waitForRevocation(id string) {
	n.t.Helper()
	admin := n.admin()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(n.t); ; {
		tokens, err := admin.Tokens(limit, client.TokenQuery{Agent: "A"})
		// An error response is tolerated and retried, because the node refuses admin requests until it has caught up with the leader.
		var refused *wire.Error
		if err != nil && !errors.As(err, &refused) {
			n.t.Fatal(err)
		}
		for _, token := range tokens {
			if token.ID == id && token.State == wire.TokenRevoked {
				return
			}
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			n.t.Fatalf("timed out waiting for node %s to learn of the revocation", n.id())
		}
	}
}

func TestNodeCommandsChangeClusterMembership_Long(t *testing.T) {
	t.Parallel()
	all := startVotersAndEdge(t)
	a := all[0]
	byID := map[string]*node{}
	for _, n := range all {
		byID[n.id()] = n
	}
	says := func(n *node, status int, want string, args ...string) {
		t.Helper()
		got, out, errOut := n.runCommand(args...)
		if text := out + errOut; got != status || !strings.Contains(text, want) {
			t.Errorf("%v: exit status %d, want %d and %q: %s", args, got, status, want, text)
		}
	}
	says(a, 1, "there is no node nobody", "node", "transfer", "nobody")
	says(a, 1, "e is not a voter", "node", "transfer", "e")
	says(a, 1, "node nobody: no such record", "node", "promote", "nobody")
	says(a, 1, "node nobody: no such record", "node", "remove", "nobody")
	says(a, 2, "the id of a node", "node", "remove")
	says(a, 2, "--role must be voter or edge", "node", "token", "create", "--role", "leader")
	says(a, 1, "is not between", "node", "token", "create", "--role", "edge", "--ttl", "48h")
	says(a, 1, "nothing: no such record", "node", "token", "delete", "nothing")

	says(byID["e"], 0, "e is being promoted to voter", "node", "promote", "e")
	a.waitForMembers(4, 4)
	a.takeLeadership()
	says(byID["c"], 0, "leadership was transferred", "node", "transfer", "b")
	if leads, _ := findLeader(t, all); leads.id() != "b" {
		t.Errorf("the leader is %s, want b", leads.id())
	}
	says(byID["c"], 0, "the node has left the cluster", "node", "leave")
	if status := byID["c"].waitForExit(); status != 0 ||
		!strings.Contains(byID["c"].errOut.String(), "the node has left its cluster; its data directory cannot be used again") {
		t.Errorf("the node that left exited with %d, want 0 and a notice that it has left: %s", status, byID["c"].errOut)
	}
	byID["b"].waitForMembers(3, 3)
	// Node b is the leader at this point, so this tests the removal of a leader.
	says(a, 0, "removed b", "node", "remove", "b")
	if status := byID["b"].waitForExit(); status != 1 ||
		!strings.Contains(byID["b"].lastLine(), "the node stopped: node b was removed from the cluster: "+
			"join it again with an empty data directory and another id") {
		t.Errorf("the removed node exited with %d, want 1 and a notice that it was removed: %s", status, byID["b"].errOut)
	}
	// Removing the same node again must succeed too, so that an operator who missed the response can repeat the command.
	says(a, 0, "removed b", "node", "remove", "b")
	for _, id := range []string{"b", "c"} {
		expectRefusal(t, 1, joinArgs(byID[id].dir, append(byID[id].args, byID[id].joins...)...), "node "+id+" was removed from the cluster")
	}
	leads, others := findLeader(t, []*node{a, byID["e"]})
	leads.waitForMembers(2, 2)
	others[0].mustRun("node", "leave")
	if status := others[0].waitForExit(); status != 0 {
		t.Errorf("the node that left exited with %d, want 0:\n%s", status, others[0].errOut)
	}
	leads.waitForMembers(1, 1)
	says(leads, 1, "is the last voter", "node", "leave")
	says(leads, 1, "is the last voter", "node", "remove", leads.id())
	leads.put(agent("Survivor"))
	leads.stop()
}
