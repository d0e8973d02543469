package admin

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (c *fixedCluster) RemovedUnderAllowance() map[string]time.Time {
	stops := map[string]time.Time{}
	for id, node := range c.progress.Removed {
		stops[id] = node.Stops
	}
	return stops
}

// The cluster has no allowance any more, so only the removed node's own limit can give the time.
func TestEveryAnswerNamesWhenARemovedNodeStopsServing(t *testing.T) {
	b := newBench(t)
	b.admitEdge("e1", "")
	b.put("/v1/agents/A", `{}`)
	stops := b.now.Add(time.Hour).Truncate(time.Second).UTC()
	b.cluster.progress = revocation.Progress{
		Missing: []string{"e1"}, StopServing: b.now, Removed: map[string]revocation.Lingering{"e1": {Stale: b.now, Stops: stops}},
	}
	want := `"stopsServing":"` + stops.Format(time.RFC3339)
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/e1", ""), http.StatusOK, want)
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/e1?switchedOff=true", ""), http.StatusOK, "could not record")
	for _, subject := range []string{
		`"kind":"agent","id":"A"`, `"kind":"everything","id":"everything"`, `"kind":"token","id":"at-viewer","withIssued":true`,
	} {
		b.wants(b.do(wire.RoleOwner, "POST", "/v1/revocations", `{"wait":true,`+subject+`}`), http.StatusCreated, `"removed":["e1"],`+want)
	}
}

// admitEdge adds an edge (a non-voting node) that runs in the given Kubernetes pod and has joined with the reusable join token "shared".
func (b *bench) admitEdge(id, pod string) {
	b.t.Helper()
	if _, ok := b.store.Read().JoinToken("shared"); !ok {
		b.apply(&raftfsm.PutJoinToken{Token: raftfsm.JoinToken{
			ID: "shared", PublicKey: make([]byte, 32), Role: raftfsm.RoleEdge, Uses: 5, ExpireTime: b.now.Add(time.Hour).UnixMilli(),
		}})
	}
	n := raftfsm.Node{
		ID: id, Role: raftfsm.RoleEdge, Region: "eu", ClusterAddr: "127.0.0.1:1", WrapKey: []byte(id), Level: raftfsm.Level, JoinToken: "shared",
		Pod: pod,
	}
	copy(n.KeyHash[:], id)
	b.apply(&raftfsm.AdmitNode{TokenID: "shared", Node: n})
}

func TestRemovingANodeRevokesItsJoinTokenOnlyIfTheNodeIsCompromised(t *testing.T) {
	b := newBench(t)
	b.admitEdge("e1", "")
	b.admitEdge("e2", "")
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/e1", ""), http.StatusOK, `"joinToken":"shared"`)
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/e1?compromised=true", ""), http.StatusOK,
		`"revokedJoinToken":"shared","joinedAlso":["e2"]`)
	if token, _ := b.store.Read().JoinToken("shared"); token.Usable(b.now.UnixMilli()) {
		t.Error("the join token of a compromised node is still usable")
	}
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/e2", ""), http.StatusOK, `{"exposedCredentials":[]}`)
}

func TestRemovingACompromisedNodeBlocksItsPodUntilAnOwnerAdmitsIt(t *testing.T) {
	b := newBench(t)
	b.admitEdge("edge-0--abcdef", "edge-0")
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/edge-0--abcdef", ""), http.StatusOK, `"pod":"edge-0"`)
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/members/edge-0--abcdef?compromised=true", ""), http.StatusOK, `"barredPod":"edge-0"`)
	const admission = `{"kind":"pod","id":"edge-0"}`
	b.wants(b.do(wire.RoleSecurity, "POST", "/v1/admissions", admission), http.StatusForbidden, "only owners")
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/admissions", admission), http.StatusOK, "pod edge-0")
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/admissions", admission), http.StatusNotFound, "is not barred")
}

func TestRemovingACompromisedNodeListsUpstreamsConfinedToItsRegion(t *testing.T) {
	b := newBench(t)
	b.admitEdge("e1", "")
	edge, _ := b.store.Read().Node("e1")
	for name, regions := range map[string][]string{"there": {"other", edge.Region}, "elsewhere": {"other"}, "everywhere": nil} {
		u := raftfsm.Upstream{Name: name, URL: "https://u.example", Grant: raftfsm.GrantNone, Regions: regions}
		b.apply(&raftfsm.PutUpstream{Upstream: u})
	}
	got := b.do(wire.RoleOwner, "DELETE", "/v1/members/e1?compromised=true", "")
	b.wants(got, http.StatusOK, `"confinedUpstreams":["there"]`)
	b.wants(got, http.StatusOK, "even of those that never contacted it: there")
}

func TestNodeRemovalListsTheTokensThatPassedThroughTheNode(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	used, unused := b.issue(`{"agent":"A"}`), b.issue(`{"agent":"A"}`)
	if err := b.audit.Append(t.Context(), audit.Record{ID: "call", Kind: auditrecord.KindUse, Token: used.ID}); err != nil {
		t.Fatal(err)
	}
	got := b.do(wire.RoleOwner, "DELETE", "/v1/members/n1?compromised=true", "")
	b.wants(got, http.StatusOK, `"exposedTokens":["`+used.ID+`"],"adminTokens":["at-auditor",`)
	if strings.Contains(got.body, unused.ID) {
		t.Errorf("the response %s lists the unused token %s", got.body, unused.ID)
	}
}

func TestReusableJoinTokenWithoutARegionGetsAWarning(t *testing.T) {
	b := newBench(t)
	for body, want := range map[string]bool{
		`{"role":"edge","uses":2}`: true, `{"role":"edge","uses":2,"regions":["us"]}`: false, `{"role":"edge"}`: false,
	} {
		if got := b.do(wire.RoleOwner, "POST", "/v1/join-tokens", body); strings.Contains(got.body, "has no region") != want {
			t.Errorf("%s: got %s, want a warning: %t", body, got.body, want)
		}
	}
}

func TestInvalidOrUnauthorizedChangesToTheClustersMCPURLAreRefused(t *testing.T) {
	b, path := newBench(t), "/v1/clusters/default"
	spec := func(mcpURL string) string { return `{"publicURL":"https://gateway.example","mcpURL":"` + mcpURL + `"}` }
	b.wants(b.do(wire.RoleSecurity, "PUT", path, document(path, spec("https://mcp.example"))), http.StatusForbidden, "spec.mcpURL")
	b.wants(b.put(path, `{"mcpURL":"https://mcp.example"}`), http.StatusUnprocessableEntity, "needs publicURL")
	b.wants(b.put(path, spec("https://Gateway.example:8443")), http.StatusUnprocessableEntity, "has the host of publicURL")
	b.wants(b.put(path, spec("https://*.example")), http.StatusUnprocessableEntity, "a certificate can hold")
	b.wants(b.put(path, spec("https://mcp.example/mcp")), http.StatusUnprocessableEntity, "has the path")
	b.wants(b.put(path, spec("https://mcp.example/")), http.StatusCreated, `"mcpURL":"https://mcp.example"`)
}

func TestOnlyOwnersSetPodRegions(t *testing.T) {
	b, path := newBench(t), "/v1/clusters/default"
	b.wants(b.do(wire.RoleSecurity, "PUT", path, document(path, `{"podRegions":["us"]}`)), http.StatusForbidden, "spec.podRegions")
	b.wants(b.put(path, `{"podRegions":["u s"]}`), http.StatusUnprocessableEntity, "region name")
	b.wants(b.put(path, `{"podRegions":["us"]}`), http.StatusCreated, `"podRegions":["us"]`)
}
