package admin

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestMembershipEndpointsCallTheMatchingClusterOperations(t *testing.T) {
	b := newBench(t)
	for _, test := range []struct {
		method, path, body string
		status             int
		asks, says         string
	}{
		{"DELETE", "/v1/members/n2", "", 200, "remove n2 by admin token at-owner (owner), force false", `"exposedCredentials":[]`},
		{"DELETE", "/v1/members/n2?force=true", "", 200, "remove n2 by admin token at-owner (owner), force true", ""},
		{"POST", "/v1/members/e1/promote", "", 204, "promote e1", ""},
		{"POST", "/v1/transfer", `{}`, 204, `transfer to ""`, ""},
		{"POST", "/v1/transfer", `{"to":"n2"}`, 204, `transfer to "n2"`, ""},
		{"POST", "/v1/leave", "", 204, "leave", ""},
		{"POST", "/v1/keys/rotate", `{}`, 202, "rotate []", ""},
		{"POST", "/v1/keys/rotate", `{"keyrings":["control"]}`, 202, "rotate [control]", ""},
		{"POST", "/v1/keys/rotate-ca", "", 200, "rotate the authority", `"step":"announced"`},
	} {
		b.cluster.asked = nil
		b.wants(b.do(wire.RoleOwner, test.method, test.path, test.body), test.status, test.says)
		if got := strings.Join(b.cluster.asked, ", "); got != test.asks {
			t.Errorf("%s %s: the cluster was asked for %q, want %q", test.method, test.path, got, test.asks)
		}
	}

	b.cluster.asked = nil
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/transfer", `{"to":"n1"}`), http.StatusConflict, "already the leader")
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/transfer", `{"to":"e1"}`), http.StatusConflict, "is not a voter")
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/transfer", `{"to":"n9"}`), http.StatusNotFound, "there is no node n9")
	if len(b.cluster.asked) > 0 {
		t.Errorf("a refused request reached the cluster: %q", b.cluster.asked)
	}
	b.audit.broken = true
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/n2", ""), http.StatusServiceUnavailable, "audit log cannot be written")
	if len(b.cluster.asked) > 0 {
		t.Errorf("the operation ran without an audit record: %s", b.cluster.asked)
	}
}

func TestClusterMembershipErrorsMapToHTTPStatusCodes(t *testing.T) {
	b := newBench(t)
	for _, test := range []struct {
		err    error
		status int
		says   string
	}{
		{fmt.Errorf("%w: node n2 is the last voter", cluster.ErrQuorum), 409, "node n2 is the last voter"},
		{fmt.Errorf("write: %w: node n3 runs version 1", cluster.ErrOldNode), 409, "node n3 runs version 1"},
		{raftfsm.ErrRemoved, 409, "has been removed"},
		{raftfsm.ErrNotFound, 404, "no such record"},
		{cluster.ErrNotLeader, 503, "no leader at the moment"},
		{cluster.ErrNoLeader, 503, "more than half of the voters"},
		{cluster.ErrTooEarly, 409, "not every node is ready"},
		{keyrings.ErrRotationInProgress, 409, ""},
		{errors.New("canary"), 500, "see the node's log"},
	} {
		b.cluster.fail = test.err
		got := b.do(wire.RoleOwner, "POST", "/v1/members/n2/promote", "")
		b.wants(got, test.status, test.says)
		if strings.Contains(got.body, "canary") {
			t.Error("the response reveals an internal error")
		}
	}
	b.cluster.fail = cluster.ErrNotLeader // The cluster returns this error when the node to remove is the leader itself.
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/n2", ""), http.StatusMisdirectedRequest, "nothing was removed")
	var list wire.AuditList
	b.read("/v1/audit?limit=1", &list)
	if len(list.Records) != 1 || list.Records[0].Status != "error" || list.Records[0].Subject != "node/n2" {
		t.Errorf("audit records = %+v, want one error for node/n2", list.Records)
	}
}

func TestStaleNodeStillListsClusterMembersAndKeyrings(t *testing.T) {
	b := newBench(t)
	b.cluster.stale.Store(true) // A stale node must still list the members, so that an operator can find out why it is stale.
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/members", ""), http.StatusOK, `"id":"n1"`)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/keys", ""), http.StatusOK, `"name":"data/eu"`)
	var rings wire.List[wire.Keyring]
	b.read("/v1/keys", &rings)
	for _, r := range rings.Items {
		if len(r.Keys) != 1 || !r.Keys[0].Primary || !slices.Equal(r.Holders, []string{"n1"}) {
			t.Errorf("keyring = %+v, want one primary key, held by n1", r)
		}
	}
}

// Removing a node reports which credentials the node could decrypt: all of them for a Raft voter, and only those of its own region for an
// edge (a non-voting node).
func TestNodeRemovalListsExposedCredentials(t *testing.T) {
	b := newBench(t)
	b.wants(b.put("/v1/upstreams/u", staticUpstream(`"canary"`)), http.StatusCreated, "created")
	for id, test := range map[string]struct {
		role   raftfsm.NodeRole
		region string
		want   string
	}{
		"v2": {raftfsm.RoleVoter, "us", `"exposedCredentials":["u:gateway"]`},
		"e1": {raftfsm.RoleEdge, "eu", `"exposedCredentials":["u:gateway"]`},
		"e2": {raftfsm.RoleEdge, "us", `"exposedCredentials":[]`},
	} {
		b.join(id, test.role, test.region)
		b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/"+id, ""), http.StatusOK, test.want)
	}
}

// join adds a node to the cluster state, as the leader does when a node joins.
func (b *bench) join(id string, role raftfsm.NodeRole, region string) {
	b.t.Helper()
	key, err := crypto.NewWrapKey()
	if err != nil {
		b.t.Fatal(err)
	}
	n := raftfsm.Node{ID: id, Role: role, Region: region, ClusterAddr: id + ":7443", KeyHash: sha256.Sum256([]byte(id)), WrapKey: key.Public()}
	n.Level = raftfsm.Level
	wrapped, fresh, err := b.keys.WrapFor(b.store.Read(), &n)
	if err != nil {
		b.t.Fatal(err)
	}
	token := raftfsm.JoinToken{ID: "t-" + id, PublicKey: make([]byte, 32), Role: role, ExpireTime: 1000}
	b.apply(&raftfsm.PutJoinToken{Token: token})
	b.apply(&raftfsm.AdmitNode{TokenID: token.ID, Node: n, Wrapped: wrapped, New: fresh})
}

func TestJoinTokensAreIssuedListedAndDeleted(t *testing.T) {
	b := newBench(t)
	got := b.do(wire.RoleOwner, "POST", "/v1/join-tokens", `{"role":"edge","regions":["us","eu","us"],"ttl":"1h"}`)
	var issued wire.IssuedJoinToken
	if err := json.Unmarshal([]byte(got.body), &issued); err != nil || got.StatusCode != http.StatusCreated {
		t.Fatalf("got %d %s, want 201 with a join token", got.StatusCode, got.body)
	}
	token, err := crypto.ParseJoinToken(issued.Text)
	if err != nil || token.ID != issued.ID || issued.Role != "edge" || !slices.Equal(issued.Regions, []string{"eu", "us"}) {
		t.Errorf("issued join token = %+v (err %v), want role edge for eu and us", issued, err)
	}
	got = b.do(wire.RoleViewer, "GET", "/v1/join-tokens", "")
	b.wants(got, http.StatusOK, `"by":"admin token at-owner (owner)"`)
	secret := strings.Split(issued.Text, ".")[1]
	if strings.Contains(got.body+b.log.String(), secret) {
		t.Error("a response or the log contains the join token's secret")
	}
	// Simulate a retry after a lost response. The join token already exists and cannot be shown again, so the API must report a conflict.
	b.cluster.lost = true
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/join-tokens", `{"role":"edge"}`), http.StatusConflict, "cannot be shown again")
	b.cluster.lost = false
	for body, says := range map[string]string{
		`{}`:                             "role",
		`{"role":"leader"}`:              "role",
		`{"role":"edge","ttl":"25h"}`:    "is not between 1s and 24h",
		`{"role":"edge","ttl":"-1m"}`:    "is not between 1s and 24h",
		`{"role":"edge","region":"eu"}`:  "unexpected property",
		`{"role":"edge","regions":"eu"}`: "regions",
	} {
		b.wants(b.do(wire.RoleOwner, "POST", "/v1/join-tokens", body), http.StatusUnprocessableEntity, says)
	}
	path := "/v1/join-tokens/" + issued.ID
	b.wants(b.do(wire.RoleOwner, "DELETE", path, ""), http.StatusNoContent, "")
	if got := b.do(wire.RoleViewer, "GET", "/v1/join-tokens", ""); strings.Contains(got.body, issued.ID) {
		t.Errorf("a deleted join token is listed: %s", got.body)
	}
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/join-tokens/none", ""), http.StatusNotFound, "no such record")
	b.join("n2", raftfsm.RoleVoter, "eu")
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/join-tokens/t-n2", ""), http.StatusConflict, "been used")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/join-tokens", ""), http.StatusOK, `"usedBy":"n2"`)
}

func TestRevocationReportsUnconfirmedNodesAndWhenTheyStopServing(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	const one, wait = `{"kind":"agent","id":"A"}`, `{"kind":"agent","id":"A","wait":true}`
	revoke := func(body string, status int) (answer wire.RevocationAnswer) {
		t.Helper()
		got := b.do(wire.RoleSecurity, "POST", "/v1/revocations", body)
		if err := json.Unmarshal([]byte(got.body), &answer); err != nil || got.StatusCode != status {
			t.Errorf("%s: %d %s, want %d", body, got.StatusCode, got.body, status)
		}
		return answer
	}
	b.put("/v1/upstreams/patient", `{"url":"https://p.example/mcp","onStale":{"serve":"10m"}}`)
	b.put("/v1/upstreams/strict", `{"url":"https://s.example/mcp"}`)
	b.cluster.progress = revocation.Progress{Confirmed: []string{"n1"}, Missing: []string{"n2"}, StopServing: b.now.Add(time.Minute)}
	got := revoke(one, http.StatusCreated)
	if got.State != "committed" || got.Index == 0 || got.ID == "" || !got.StopsServing.Equal(b.now.Add(time.Minute)) || got.Stopped ||
		b.cluster.waited {
		t.Errorf("revocation = %+v, want it committed without waiting, with nodes serving for another minute", got)
	}
	b.cluster.progress.StopServing = b.now
	if got := revoke(wait, http.StatusCreated); !b.cluster.waited || !got.Stopped || !slices.Equal(got.OnStale, []string{"patient"}) {
		t.Errorf("waited = %v, revocation = %+v; want a wait, nodes stopped, and \"patient\" under OnStale", b.cluster.waited, got)
	}
	// Let nodes serve for 10 minutes after they lose contact with the cluster. The unreachable node lost contact a minute ago, so the API must
	// report that it serves for 9 more minutes.
	b.cluster.allowance = 10 * time.Minute
	if got := revoke(wait, http.StatusCreated); got.Stopped || !got.StopsServing.Equal(b.now.Add(9*time.Minute)) {
		t.Errorf("revocation under an allowance = %+v, want nodes serving for another 9 minutes", got)
	}
	b.cluster.progress = revocation.Progress{Confirmed: []string{"n1", "n2"}}
	if got := revoke(wait, http.StatusCreated); !got.StopsServing.IsZero() || len(got.Missing) > 0 {
		t.Errorf("revocation confirmed by all = %+v, want no node missing and no StopsServing", got)
	}
	b.cluster.progress = revocation.Progress{State: revocation.StatePending, Confirmed: []string{"n1"}, Missing: []string{"n2", "n3"}}
	if got := revoke(one, http.StatusAccepted); got.State != "pending" || got.Index != 0 || len(got.Missing) != 2 ||
		got.StopsServing.IsZero() {
		t.Errorf("revocation = %+v, want it pending with 2 nodes missing and a StopsServing time", got)
	}
	b.cluster.progress = revocation.Progress{State: revocation.StateSuperseded}
	if got := revoke(one, http.StatusCreated); got.State != "superseded" {
		t.Errorf("revocation = %+v, want it superseded", got)
	}
}
