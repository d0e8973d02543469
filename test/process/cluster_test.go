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

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// threeVoters starts the voters a, b and c and the edge e, whose addresses for each other stay.
func threeVoters(t *testing.T) []*node {
	t.Helper()
	a := newNode(t, "--id", "a", "--cluster-listen", freeAddr(t))
	a.start()
	all := []*node{a}
	for id, role := range map[string]string{"b": "voter", "c": "voter", "e": "edge"} {
		all = append(all, a.member(id, role, "--cluster-listen", freeAddr(t)))
	}
	a.lists(4, 3)
	return all
}

// id is the node's, by its arguments.
func (n *node) id() string { return n.args[1] }

// calling makes one call after the other on a node, none of which may fail, until stop.
type calling struct {
	made atomic.Int64
	end  chan struct{}
	over sync.WaitGroup
}

func (n *node) calling(t *testing.T, token string) *calling {
	t.Helper()
	c, rt := &calling{end: make(chan struct{})}, n.web()
	c.over.Go(func() {
		for {
			select {
			case <-c.end:
				return
			default:
			}
			status, body, err := exchange(rt, n.message(t, token, "tools/call", "echo", "{}"))
			if err != nil || !strings.Contains(body, `"done"`) {
				t.Errorf("call on %s = %d %s, %v, want \"done\"", n.id(), status, body, err)
				return
			}
			c.made.Add(1)
		}
	})
	return c
}

// goesOn waits for some more calls.
func (c *calling) goesOn(t *testing.T) {
	t.Helper()
	const more = 20
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	so := c.made.Load()
	for limit := within(t); c.made.Load() < so+more; {
		select {
		case <-tick.C:
		case <-limit.Done():
			t.Fatalf("timed out waiting for more calls to succeed after %d", c.made.Load())
		}
	}
}

func (c *calling) stop() {
	close(c.end)
	c.over.Wait()
}

// takesLead makes the voter the leader again, in case a stall of the machine has caused an election.
func (n *node) takesLead() {
	n.t.Helper()
	limit := within(n.t)
	for range retry.Poll(limit, 50*time.Millisecond) {
		if s, err := n.admin().Status(limit); err == nil && s.Leader == n.id() {
			return
		}
		n.asks("node", "transfer", n.id()) // repeated until it succeeds
	}
	n.t.Fatalf("timed out waiting for %s to lead", n.id())
}

// leader returns the node that the others know as their leader, and those others.
func leader(t *testing.T, all []*node) (leads *node, others []*node) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for limit := within(t); leads == nil; {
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

// has waits until a node has all of the agents.
func (n *node) has(names []string) {
	n.t.Helper()
	admin := n.admin()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for limit := within(n.t); len(names) > 0; {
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
	all := threeVoters(t)
	token := all[0].serve(s)
	var written []string
	write := func(through []*node) {
		t.Helper()
		for _, n := range through {
			name := fmt.Sprintf("written-%d", len(written))
			if _, err := n.admin().Put(within(t), agent(name, "r"), client.PutOptions{}); err != nil {
				t.Errorf("a write through %s: %v", n.id(), err)
				continue
			}
			written = append(written, name)
		}
	}
	write(all)
	for _, victim := range []string{"follower", "leader", "edge"} {
		leads, others := leader(t, all)
		killed := leads
		for _, n := range others {
			if (n.id() == "e" && victim == "edge") || (n.id() != "e" && victim == "follower") {
				killed = n
			}
		}
		var left []*node
		var calls []*calling
		for _, n := range all {
			if n != killed {
				left = append(left, n)
				calls = append(calls, n.calling(t, token))
			}
		}
		for _, c := range calls {
			c.goesOn(t)
		}
		killed.kill()
		write(left)
		write(left)
		for _, c := range calls {
			c.goesOn(t)
			c.stop()
		}
		if t.Failed() {
			t.Fatalf("the failure above followed the kill of %s, the %s", killed.id(), victim)
		}
		killed.start()
		back := killed.calling(t, token)
		back.goesOn(t)
		back.stop()
		for _, n := range all {
			n.has(written)
		}
	}
	for _, n := range all {
		n.stop()
	}
}

// An isolated node enforces a revocation, reports its progress, and commits it when it can.
func TestRevocationOnAnIsolatedNodeAppliesAndCommitsLater_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	all := threeVoters(t)
	a := all[0]
	token := a.serve(s)
	byID := map[string]*node{}
	for _, n := range all {
		byID[n.id()] = n
	}
	refuses := func(n *node, token string) {
		t.Helper()
		if status, body, err := exchange(n.web(), n.message(t, token, "tools/call", "echo", "{}")); err != nil || status != 401 {
			t.Errorf("call with a revoked token on %s = %d %s, %v, want 401", n.id(), status, body, err)
		}
	}
	for _, through := range []string{"e", "b"} {
		issued := a.issue("A")
		out := byID[through].does("revoke", "token", issued.ID, "--wait")
		for _, n := range all {
			refuses(n, issued.Text)
		}
		if !regexp.MustCompile(`^ended token ` + issued.ID + ` of agent A in [\d.]+\S+ \(committed as rv-\S+, index \d+\)\n$`).MatchString(out) {
			t.Errorf("revoke --wait printed %q, want a line with the token, the time taken and the commit", out)
		}
	}
	if status, _, errOut := byID["e"].asks("revoke", "agent", "Nobody"); status != 1 || !strings.Contains(errOut, "there is no such agent") {
		t.Errorf("revoking an unknown agent: exit %d, stderr %q, want exit 1 and \"there is no such agent\"", status, errOut)
	}

	issued := a.issue("A")
	for _, id := range []string{"b", "c"} {
		byID[id].kill()
	}
	began := time.Now()
	status, out, errOut := a.asks("revoke", "token", issued.ID)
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
		n.revoked(issued.ID)
		refuses(n, issued.Text)
	}
	calls := a.calling(t, token)
	calls.goesOn(t)
	calls.stop()
}

// revoked waits until the node's state has the revocation of a token.
func (n *node) revoked(id string) {
	n.t.Helper()
	admin := n.admin()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for limit := within(n.t); ; {
		tokens, err := admin.Tokens(limit, client.TokenQuery{Agent: "A"})
		var refused *client.Error // as long as it is not fresh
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
	all := threeVoters(t)
	a := all[0]
	byID := map[string]*node{}
	for _, n := range all {
		byID[n.id()] = n
	}
	says := func(n *node, status int, want string, args ...string) {
		t.Helper()
		got, out, errOut := n.asks(args...)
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
	a.lists(4, 4)
	a.takesLead()
	says(byID["c"], 0, "leadership was transferred", "node", "transfer", "b")
	if leads, _ := leader(t, all); leads.id() != "b" {
		t.Errorf("the leader is %s, want b", leads.id())
	}
	says(byID["c"], 0, "the node has left the cluster", "node", "leave")
	if status := byID["c"].exits(); status != 0 ||
		!strings.Contains(byID["c"].errOut.String(), "the node has left its cluster; its data directory cannot be used again") {
		t.Errorf("the node that left exited with %d, want 0 and a notice that it has left: %s", status, byID["c"].errOut)
	}
	byID["b"].lists(3, 3)
	// Remove the leader.
	says(a, 0, "removed b", "node", "remove", "b")
	if status := byID["b"].exits(); status != 1 ||
		!strings.Contains(byID["b"].lastLine(), "the node stopped: node b was removed from the cluster: "+
			"join it again with an empty data directory and another id") {
		t.Errorf("the removed node exited with %d, want 1 and a notice that it was removed: %s", status, byID["b"].errOut)
	}
	says(a, 0, "removed b", "node", "remove", "b") // as one does who did not get the answer
	for _, id := range []string{"b", "c"} {
		refused(t, 1, joinArgs(byID[id].dir, append(byID[id].args, byID[id].joins...)...), "node "+id+" was removed from the cluster")
	}
	leads, others := leader(t, []*node{a, byID["e"]})
	leads.lists(2, 2)
	others[0].does("node", "leave")
	if status := others[0].exits(); status != 0 {
		t.Errorf("the node that left exited with %d, want 0:\n%s", status, others[0].errOut)
	}
	leads.lists(1, 1)
	says(leads, 1, "is the last voter", "node", "leave")
	says(leads, 1, "is the last voter", "node", "remove", leads.id())
	leads.put(agent("Survivor"))
	leads.stop()
}
