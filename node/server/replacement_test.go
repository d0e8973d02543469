package server

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// replacement is a cluster whose users keep working while its machines are replaced. Its list of nodes omits those being removed.
type replacement struct {
	*drill
	people   []*leaver
	sessions map[*fixture][]editorSession
}

// editorSession is an MCP client's session, and the name of the tool that the test calls in it.
type editorSession struct {
	*mcp.ClientSession
	tool string
}

// The operator follows "Replace a machine" in docs/operate/add-nodes.md for every voter and an edge. The last node of each role is
// already down when it is replaced.
func TestReplacingEveryMachineEndsNoSessionAndLosesNoAccount_Long(t *testing.T) {
	d := newDrill(t)
	r := &replacement{drill: d, people: []*leaver{d.busy, d.idle, d.gone}, sessions: map[*fixture][]editorSession{}}
	_, url := newSDKUpstream(t, false)
	r.node().upstream("stateful", url)
	r.openSessions(r.node())
	r.add("b", raftfsm.RoleVoter)
	r.add("c", raftfsm.RoleVoter)
	r.add("e", raftfsm.RoleEdge)

	for _, old := range slices.Clone(r.nodes) {
		member, _ := old.cluster.Read().Node(old.ID())
		r.add(old.ID()+"2", member.Role)
		r.nodes = r.nodes[1:]
		if old.ID() == "c" || old.ID() == "e" {
			old.stop()
			r.workDuring(r.node(), http.MethodDelete, "/v1/members/"+old.ID())
		} else {
			r.workDuring(old, http.MethodPost, wire.PathLeave)
			old.stop()
		}
		r.workUntil("the removal to arrive", func() bool {
			member, _ := r.node().cluster.Read().Node(old.ID())
			return member.Removed()
		})
		r.workUntil("the rotations to end", func() bool {
			return !slices.ContainsFunc(r.node().cluster.KeyringStatus(), func(k keyrings.KeyringStatus) bool { return k.Step != keyrings.StepNone })
		})
	}
	assertThat(t, "the accounts to outlast their access tokens", r.survivors("crm") == 2)
	r.at.assertNoTokenReused()

	r.must(r.sessions[r.node()][0].Ping(t.Context(), nil))
	r.node().assertAdmin(r.node().admin(http.MethodDelete, "/v1/members/e?compromised=true", ""), http.StatusOK, "")
	r.node().waitFor("sessions to end once the old edge counts as compromised", func() bool {
		return r.sessions[r.node()][0].Ping(t.Context(), nil) != nil
	})
}

// add joins a new node to the cluster, and opens the users' MCP sessions there once the node is ready.
func (r *replacement) add(id string, role raftfsm.NodeRole) {
	voter := r.nodes[slices.IndexFunc(r.nodes, func(n *fixture) bool { return n.clusterAPI.Status(r.t.Context()).Voter })]
	n := voter.join(id, role, "eu")
	r.workUntil(id+" to be a full member", func() bool {
		status := n.clusterAPI.Status(r.t.Context())
		return status.Ready && (status.Voter || role == raftfsm.RoleEdge)
	})
	r.nodes = append(r.nodes, n)
	r.openSessions(n)
}

// openSessions opens MCP sessions for each user with the official SDK's client. That client does not reopen a lost
// session, so any loss fails the test.
func (r *replacement) openSessions(n *fixture) {
	for _, person := range r.people {
		for path, tool := range map[string]string{"/mcp/crm": "t", "/mcp?upstreams=stateful": "stateful__secret"} {
			transport := &mcp.StreamableClientTransport{
				Endpoint: n.URL() + path, HTTPClient: &http.Client{Transport: bearer{n.protocols()["HTTP/2.0"], r.tokens[person]}},
			}
			editor := mcp.NewClient(&mcp.Implementation{Name: "editor", Version: "1"}, nil)
			session, err := editor.Connect(r.t.Context(), transport, &mcp.ClientSessionOptions{ProtocolVersion: "2025-11-25"})
			r.must(err)
			// The error is ignored, because closing a session fails if its node has left the cluster.
			cleanUp(r.t, func() { _ = session.Close() })
			r.sessions[n] = append(r.sessions[n], editorSession{session, tool})
		}
	}
}

// workDuring sends an admin request, and keeps the users' calls and token refreshes going until it has succeeded.
func (r *replacement) workDuring(at *fixture, method, path string) {
	done := make(chan error, 1)
	go func() {
		got, err := at.tryAdmin(method, path, "")
		if err == nil && got.StatusCode >= http.StatusMultipleChoices {
			err = fmt.Errorf("%s %s = %d %s, want success", method, path, got.StatusCode, got.body)
		}
		done <- err
	}()
	r.workUntil(method+" "+path, func() bool { return len(done) > 0 })
	r.must(<-done)
}

// workUntil repeatedly refreshes every user's upstream token and calls a tool in every session. It stops one round
// after isReached returns true.
func (r *replacement) workUntil(what string, isReached func() bool) {
	r.node().waitFor(what, func() bool {
		isDone := isReached()
		for _, person := range r.people {
			r.node().waitFor("a refresh for "+person.name, func() bool { return r.refresh("crm", person) })
		}
		for _, n := range r.nodes {
			r.callAndCheck(n)
		}
		return isDone
	})
}

func (r *replacement) callAndCheck(n *fixture) {
	for _, session := range r.sessions[n] {
		if result, err := session.CallTool(r.t.Context(), &mcp.CallToolParams{Name: session.tool}); err != nil || result.IsError {
			r.t.Fatalf("calling %s at %s = %+v, %v, want a result", session.tool, n.ID(), result, err)
		}
	}
	for _, c := range n.Node.health.Conditions() {
		if c.State == health.Failing {
			r.t.Fatalf("node %s has the condition %+v, want none that fails", n.ID(), c)
		}
	}
}
