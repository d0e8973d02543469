package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// locally sends an admin request over the Unix socket in the data directory. Headers are name, value pairs.
func (f *fixture) locally(method, path, body string, header ...string) adminResponse {
	f.t.Helper()
	rt := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return transport.DialLocal(ctx, f.cfg.DataDir, LocalSocket)
	}}
	defer rt.CloseIdleConnections()
	return f.through(rt, "http://localhost"+path, method, body, header...)
}

// through sends an admin request over the given transport. The request has no token unless the given headers include one.
func (f *fixture) through(rt http.RoundTripper, url, method, body string, header ...string) (a adminResponse) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	a.Response, err = rt.RoundTrip(r)
	if err != nil {
		f.t.Fatalf("%s %s failed: %v", method, url, err)
	}
	defer a.Body.Close()
	a.Request = r // assertAdmin prints the request, but the node-to-node transport leaves this field nil
	text, err := io.ReadAll(a.Body)
	if err != nil {
		f.t.Fatal(err)
	}
	a.body = string(text)
	return a
}

func TestUnixSocketGivesFullAdminRightsOnVotersOnly_Long(t *testing.T) {
	t.Parallel()
	leader := &fixture{t: t, cfg: testConfig(filepath.Join(t.TempDir(), strings.Repeat("longer/than/an/address/", 8))), logs: new(syncBuffer)}
	leader.cfg.ID = "a"
	leader.begin()
	follower, edge := leader.join("b", raftfsm.RoleVoter, "eu"), leader.join("e", raftfsm.RoleEdge, "eu")
	leader.waitForVoters(2)
	for _, n := range []*fixture{follower, edge} {
		n.catchUpWith(leader)
	}

	policy := `{"apiVersion":"sallyport/v1","kind":"Policy","metadata":{"name":"by-%s"},"spec":{"cedar":"forbid (principal, action, ` +
		`resource) when { false };"}}`
	const may, mayNot = "", "local administration of an edge may only read, and make the edge leave: use a token of the role "
	for _, c := range []struct {
		method, path, body string
		status             int // the status that a voter must return
		onEdge             string
	}{
		{"GET", "/v1/agents", "", http.StatusOK, may},
		{"GET", "/v1/status", "", http.StatusOK, may},
		{"GET", "/v1/members", "", http.StatusOK, may},
		{"GET", "/v1/nodes", "", http.StatusOK, may},
		{"GET", "/v1/admin-tokens", "", http.StatusOK, mayNot + "owner"},
		{"GET", "/v1/audit", "", http.StatusOK, mayNot + "owner or auditor or security"},
		{"GET", "/v1/backup", "", http.StatusOK, mayNot + "owner"},
		{"GET", "/v1/restore", "", http.StatusOK, mayNot + "owner"},
		{"POST", "/v1/restore", "x", http.StatusUnsupportedMediaType, mayNot + "owner"},
		{"PUT", "/v1/policies/by-%s", policy, http.StatusCreated, mayNot + "owner or security"},
		{"POST", "/v1/tokens", `{"agent":"A"}`, http.StatusCreated, mayNot + "owner or operator"},
		{"POST", "/v1/admin-tokens", `{"role":"owner","name":"%s"}`, http.StatusCreated, mayNot + "owner"},
		{"POST", "/v1/join-tokens", `{"role":"voter"}`, http.StatusCreated, mayNot + "owner"},
		{"POST", "/v1/revocations", `{"kind":"user","id":"corp#nobody"}`, http.StatusNotFound, mayNot + "owner or operator"},
		{"DELETE", "/v1/policies/by-%s", "", http.StatusNoContent, mayNot + "owner or security"},
	} {
		for _, n := range []*fixture{leader, follower, edge} {
			got := n.locally(c.method, strings.ReplaceAll(c.path, "%s", n.ID()), strings.ReplaceAll(c.body, "%s", n.ID()))
			switch {
			case n != edge:
				n.assertAdmin(got, c.status, "")
			case c.onEdge != may:
				n.assertAdmin(got, http.StatusForbidden, c.onEdge)
			default:
				n.assertAdmin(got, c.status, "")
			}
		}
	}

	// Only the leader restores backups. A follower's socket must name the leader, and report that a restore sent there reaches it.
	leader.lead()
	follower.assertAdmin(follower.locally("GET", "/v1/restore", ""), http.StatusOK, `"leader":"a","here":true`)

	var tokens struct{ Items []wire.AdminToken }
	if err := json.Unmarshal([]byte(follower.locally("GET", "/v1/admin-tokens", "").body), &tokens); err != nil {
		t.Fatal(err)
	}
	for _, token := range tokens.Items {
		if lasts := token.Expires.Sub(token.Created); token.Name != "bootstrap" && lasts.Round(time.Minute) != time.Hour {
			t.Errorf("a token without an explicit lifetime lasts %s, want 1h", lasts)
		}
	}

	for _, n := range []*fixture{leader, follower} {
		want := fmt.Sprintf("local administration at node %s (uid %d)", n.ID(), os.Getuid())
		found := false
		// Search both voters' audit logs, because the change is recorded by whichever was the leader at the time.
		for _, voter := range []*fixture{leader, follower} {
			assertSucceeds(t, voter.audit.Search(t.Context(), audit.Filter{Kind: string(auditrecord.KindAdmin)}, func(r audit.Record) bool {
				found = found || (r.By == want && r.Token == "" && r.Subject == "policy/by-"+n.ID())
				return true
			}))
		}
		if !found {
			t.Errorf("the audit log has no record of a change by %s", want)
		}
	}

	// A request on the Unix socket that has an admin token gets that token's role, on voters and edges alike.
	viewer := leader.assertAdmin(leader.locally("POST", "/v1/admin-tokens", `{"role":"viewer"}`), http.StatusCreated, "")
	var issued wire.IssuedAdminToken
	if err := json.Unmarshal([]byte(viewer.body), &issued); err != nil {
		t.Fatal(err)
	}
	put := func(n *fixture, token string) adminResponse {
		return n.locally("PUT", "/v1/policies/p", strings.ReplaceAll(policy, "by-%s", "p"), "Authorization", "Bearer "+token)
	}
	for _, n := range []*fixture{leader, follower, edge} {
		n.assertAdmin(put(n, issued.Text), http.StatusForbidden, "the role viewer may not do this")
		n.assertAdmin(put(n, "spa_x"), http.StatusUnauthorized, "")
		if got := put(n, leader.owner); got.StatusCode != http.StatusOK && got.StatusCode != http.StatusCreated {
			t.Errorf("write with an owner's token at %s = %d %s, want 200 or 201", n.ID(), got.StatusCode, got.body)
		}
	}

	edge.waitFor(
		"the edge to reach a voter for audit queries", func() bool { return edge.admin("GET", "/v1/audit", "").StatusCode == http.StatusOK },
	)
	claimed := []string{"Sallyport-Local", "0", "Sallyport-Forwarded", "b"}
	for _, n := range []*fixture{leader, follower, edge} {
		outside := n.protocols()["HTTP/2.0"]
		for _, path := range []string{"/v1/admin-tokens", "/v1/leave", "/v1/restore", "/v1/revocations"} {
			n.assertAdmin(n.through(outside, n.URL()+path, "POST", `{"role":"owner"}`, claimed...), http.StatusUnauthorized, "")
		}
		n.assertAdmin(n.through(outside, n.URL()+"/v1/audit", "GET", "", claimed...), http.StatusUnauthorized, "")
		asViewer := append([]string{"Authorization", "Bearer " + issued.Text}, claimed...)
		n.assertAdmin(n.through(outside, n.URL()+"/v1/admin-tokens", "POST", `{"role":"owner"}`, asViewer...), http.StatusForbidden, "")
	}
	for from, status := range map[*fixture]int{follower: http.StatusCreated, edge: http.StatusUnauthorized} {
		leader.lead()
		from.assertAdmin(from.through(from.cluster.PeerTransport(), "https://a/v1/admin-tokens", "POST", `{"role":"owner"}`, claimed...),
			status, "")
	}

	edge.assertAdmin(edge.locally("POST", "/v1/leave", ""), http.StatusNoContent, "")
	<-edge.Done()
	leader.waitFor("the edge to be removed", func() bool { return len(leader.cluster.Members()) == 2 })
}
