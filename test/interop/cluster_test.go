//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// member is a node's report about a member of its cluster.
type member struct {
	URL    string
	Voter  bool
	Leader bool
	Health string
}

// startCluster starts three nodes with a vote each, the first of which leads.
// The agent's token was issued by the last.
func startCluster(t *testing.T, upstream string) []*node {
	t.Helper()
	first := launchNode(t, "start", "--bootstrap")
	first.readAdmin(t)
	nodes := []*node{first}
	for range 2 {
		ticket := strings.TrimSpace(first.sallyport(t, "node", "token", "create", "--role", "voter"))
		n := launchNode(t, "join", "--token", ticket, first.Cluster)
		n.admin = first.admin
		nodes = append(nodes, n)
	}
	first.await(t, "three healthy voters", func() error {
		members := first.members(t)
		voters := 0
		for _, m := range members {
			if m.Voter && m.Health == "alive" {
				voters++
			}
		}
		if voters != len(nodes) {
			return fmt.Errorf("there are %d: %+v", voters, members)
		}
		return nil
	})
	first.serve(t, upstream)
	last := nodes[len(nodes)-1]
	last.issue(t)
	for _, n := range nodes {
		n.token = last.token
		n.await(t, "the upstream and the agent's token on every node", n.knowsToken)
	}
	return nodes
}

// members are the nodes of the cluster, as n knows them.
func (n *node) members(t *testing.T) []member {
	t.Helper()
	var list struct{ Items []member }
	if printed := n.sallyport(t, "node", "list", "-o", "json"); json.Unmarshal([]byte(printed), &list) != nil {
		t.Fatalf("sallyport node list printed invalid JSON: %s", printed)
	}
	return list.Items
}

// leader returns the node that n knows as the leader, or nil.
func (n *node) leader(t *testing.T, nodes []*node) *node {
	t.Helper()
	for _, m := range n.members(t) {
		for _, candidate := range nodes {
			if m.Leader && m.URL == candidate.url {
				return candidate
			}
		}
	}
	return nil
}

// knowsToken returns nil once the node accepts the agent's token and knows the upstream.
func (n *node) knowsToken() error {
	client := n.client()
	defer client.CloseIdleConnections()
	req, err := http.NewRequest(http.MethodPost, n.endpoint(), strings.NewReader("{"))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+n.token)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json, text/event-stream")
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	// The body is not a message, but the token and the upstream are checked before it is parsed.
	if resp.StatusCode != http.StatusBadRequest {
		return fmt.Errorf("half a message is answered %s", resp.Status)
	}
	return nil
}

var answeredCalls = regexp.MustCompile(`(?m)^mcp_server_operation_duration_seconds_count\{[^}]*mcp_method_name="tools/call"[^}]*\} (\d+)$`)

// calls counts the calls of tools that the node has answered.
func (n *node) calls(t *testing.T) int {
	t.Helper()
	resp, err := http.Get("http://" + n.Ops + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	sum := 0
	for _, line := range answeredCalls.FindAllSubmatch(text, -1) {
		count, err := strconv.Atoi(string(line[1]))
		if err != nil {
			t.Fatal(err)
		}
		sum += count
	}
	return sum
}

// serving finds the node that answers a call.
func serving(t *testing.T, nodes []*node, call func()) *node {
	t.Helper()
	before := make([]int, len(nodes))
	for i, n := range nodes {
		before[i] = n.calls(t)
	}
	call()
	var found *node
	await(t, "the metrics of the node that served", func() error {
		for i, n := range nodes {
			if n.calls(t) > before[i] {
				found = n
				return nil
			}
		}
		return fmt.Errorf("no node counts the call")
	})
	return found
}
