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

// member is one entry in the output of `sallyport node list -o json`.
type member struct {
	URL    string
	Voter  bool
	Leader bool
	Health string
}

// startCluster starts three voting nodes, with the first as the leader. The last node issues the agent's token, which
// all nodes must accept.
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

// members returns the cluster's members, as `sallyport node list` shows them at this node.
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
	// The request's body is invalid JSON on purpose. The node checks the token and the upstream first, so a 400 proves that it knows both.
	if resp.StatusCode != http.StatusBadRequest {
		return fmt.Errorf("half a message is answered %s", resp.Status)
	}
	return nil
}

var answeredCalls = regexp.MustCompile(`(?m)^mcp_server_operation_duration_seconds_count\{[^}]*mcp_method_name="tools/call"[^}]*\} (\d+)$`)

// calls returns the number of tool calls that the node has answered, according to its metrics.
func (n *node) calls(t *testing.T) int {
	t.Helper()
	return n.sumMetric(t, answeredCalls)
}

// sumMetric adds up the node's metrics that match a pattern, whose first group is the value.
func (n *node) sumMetric(t *testing.T, pattern *regexp.Regexp) int {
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
	for _, line := range pattern.FindAllSubmatch(text, -1) {
		count, err := strconv.Atoi(string(line[1]))
		if err != nil {
			t.Fatal(err)
		}
		sum += count
	}
	return sum
}

// serving runs the function call, which makes a tool call, and finds out from the nodes' metrics which node served it.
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
