package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/audit"
)

// testAuditLogsMatchTheirRecordedHeads makes a call through every node. It then verifies each node's audit log against its head, the
// latest hash of the log's chain, as another node has stored it.
func testAuditLogsMatchTheirRecordedHeads(t *testing.T, g group) {
	g.a.upstream("audited", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	g.b.catchUpWith(g.a)
	g.c.catchUpWith(g.a)
	g.e.catchUpWith(g.a)
	_, token := g.a.issue("A")
	for _, n := range g.all() {
		n.catchUpWith(g.a)
		resp, body := n.do(n.protocols()["HTTP/2.0"], n.modern("audited", "1", "t", "{}", "Authorization", "Bearer "+token))
		assertResponse(t, resp, body, http.StatusOK, 0, "")
	}
	for _, n := range g.all() {
		known := func() (heads map[string]audit.Chain) {
			heads = map[string]audit.Chain{}
			for h := range g.b.cluster.Read().AuditHeads() {
				heads[h.Node] = audit.Chain(h.Chain)
			}
			return heads
		}
		n.waitFor("the cluster to know the audit head", func() bool {
			head, err := n.audit.Head()
			return err == nil && known()[n.ID()] == head
		})
		heads := known()
		v, err := audit.Verify(n.dir.File("audit"), func(node string) (audit.Known, bool) {
			head, ok := heads[node]
			return audit.Known{Head: head}, ok
		})
		if err != nil || v.Node != n.ID() || v.Proven == 0 {
			t.Errorf("verifying the audit log of %s = %+v, %v, want proven records of that node", n.ID(), v, err)
		}
	}
	a := g.a.assertAdmin(g.a.admin(http.MethodGet, "/v1/audit/heads", ""), http.StatusOK, `"node":"e"`)
	if strings.Count(a.body, `"node"`) != 4 {
		t.Errorf("audit heads = %s, want 4 nodes", a.body)
	}
}

// testAuditSearchAndFollowOnEveryNode checks that any node can search the audit records of all nodes, and can stream their new records.
func testAuditSearchAndFollowOnEveryNode(t *testing.T, g group) {
	g.a.upstream("read", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	_, token := g.a.issue("A")
	for _, n := range g.all() {
		n.catchUpWith(g.a)
	}
	call := func() {
		for _, n := range g.all() {
			resp, body := n.do(n.protocols()["HTTP/2.0"], n.modern("read", "1", "everywhere", "{}", "Authorization", "Bearer "+token))
			assertResponse(t, resp, body, http.StatusOK, 0, "")
		}
	}
	followed := make(chan map[string]bool, len(g.all()))
	for _, n := range g.all() {
		s := n.followAudit("item=everywhere&kind=use")
		go func() {
			nodes := map[string]bool{}
			for len(nodes) < 4 {
				var r audit.Record
				if err := s.Decode(&r); err != nil {
					break
				}
				nodes[r.Node] = true
			}
			followed <- nodes
		}()
	}
	call()
	for range g.all() {
		nodes := <-followed
		assertThat(t, "the audit stream to have records of 4 nodes", len(nodes) == 4, nodes)
	}
	for _, n := range g.all() {
		for query, records := range map[string]int{"": 4, "&node=e": 1, "&limit=2": 2, "&node=none": 0} {
			a := n.assertAdmin(n.admin(http.MethodGet, "/v1/audit?item=everywhere&kind=use"+query, ""), http.StatusOK, `"records"`)
			if got := strings.Count(a.body, `"decision":"allowed"`); got != records || strings.Contains(a.body, `"missing"`) {
				t.Errorf("%s finds %d records for %q, want %d and no node missing: %s", n.ID(), got, query, records, a.body)
			}
		}
	}
	a := g.e.assertAdmin(g.e.admin(http.MethodGet, "/v1/audit?kind=node", ""), http.StatusOK, `"change":"join"`)
	assertThat(t, "audit records of the joins of nodes b and e",
		strings.Contains(a.body, "node/b") && strings.Contains(a.body, "node/e"), a.body)
}

// followAudit opens a stream of the new audit records of all nodes.
func (f *fixture) followAudit(query string) *json.Decoder {
	f.t.Helper()
	r, err := http.NewRequestWithContext(f.t.Context(), http.MethodGet, f.URL()+"/v1/audit?follow=true&"+query, nil)
	if err != nil {
		f.t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(f.owner))
	resp, err := f.protocols()["HTTP/2.0"].RoundTrip(r)
	if err != nil || resp.StatusCode != http.StatusOK {
		f.t.Fatalf("following the audit log at %s: err = %v, response = %+v, want 200", f.ID(), err, resp)
	}
	cleanUp(f.t, func() { _ = resp.Body.Close() })
	return json.NewDecoder(resp.Body)
}
