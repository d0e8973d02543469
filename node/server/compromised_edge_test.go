package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Each cell under "It cannot" in the table of a compromised edge (docs/review/security.md) has tests in which an edge tries it:
//
//	read secrets                   TestEdgeCannotReadOtherRegionsOrTheVotersSecrets
//	change resources               TestEdgeCannotAdministerWithoutAToken
//	approve calls                  TestEdgeCannotApproveARequest and TestAnEdgeHandlesOnlyTheApprovalsOfItsRegion in node/policy/approval
//	sign assertions                TestEdgeCannotObtainSignedAssertionsForUnauthorizedCalls, TestEdgeCannotRequestUnauthorizedTokenExchanges
//	spend daily caps               TestEdgeCannotSpendTheCapsOfOthers
//	get certificates               TestEdgeJoinsOnlyUnderANameOfItsOwn and TestEdgeCannotChangeItsNameOrURLByARenewal in cluster
//	give false addresses or tools  TestLeaderTrustsVotersButNotEdges, TestEdgeCannotObtainSignedAssertionsForUnauthorizedCalls
//	forge revocations or segments  TestEdgeCannotForgeARevocation and TestFollowersAcceptOnlySegmentsSignedByVoters in cluster
//	disturb elections              TestEdgeWithAHigherTermDeposesNoLeader and TestNonMembersAreRefused in cluster
//	fill the log                   TestEdgeCannotCauseUnlimitedTokenRequests, TestEdgeCannotFillTheLogAndStillCarriesRevocations in cluster
//	redirect clients               TestEdgeCannotChangeItsNameOrURLByARenewal in cluster, TestForgedNodesAreIgnored in bridge
//	change the membership          TestEdgeCannotAdministerWithoutAToken, TestEdgeCannotAdmitANodeButCanLeave in cluster
//	alter audit records            TestEdgeCannotRewriteItsAuditLog
//	stop key rotations             TestEdgeThatClaimsToLagCannotStopAKeyRotation in cluster

// withFetchedToken adds an upstream for one region, whose OAuth token the leader fetches. It returns a counter of the token requests.
func (f *fixture) withFetchedToken(name, region string) *atomic.Int32 {
	var requests atomic.Int32
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		writeJSON(w, http.StatusOK, `{"access_token":"t","token_type":"Bearer","expires_in":3600}`)
	}))
	f.t.Cleanup(tokens.Close)
	f.assertAdmin(f.put("upstreams/"+name, fmt.Sprintf(`{"url":%q,"regions":[%q],"credential":{"grant":"client_credentials","tokenURL":%[1]q,`+
		`"clientID":"c","clientSecret":"s"}}`, tokens.URL, region)), http.StatusCreated, "")
	if err := f.creds.Obtain(f.t.Context(), name+":gateway", 0); err != nil {
		f.t.Fatal(err)
	}
	return &requests
}

func TestEdgeCannotReadOtherRegionsOrTheVotersSecrets(t *testing.T) {
	leader, edge := launchWithEdge(t)
	leader.withFetchedToken("european", "eu")
	leader.withFetchedToken("american", "us")
	edge.catchUpWith(leader)
	view := edge.cluster.Read()

	// opens reports whether the node n can decrypt a value with any stored keyring that its private key unwraps.
	opens := func(n *fixture, value raftfsm.SealedValue) bool {
		for record := range view.Keyrings() {
			for holder := range record.Wrapped {
				keyring, err := keyrings.New(n.cluster.State(), holder, "", n.cluster.Identity().Wrap).Keyring(record.Name)
				if err == nil {
					if _, err := keyring.Open(value.Sealed, value.Binding); err == nil {
						return true
					}
				}
			}
		}
		return false
	}
	tried := map[string]bool{}
	for value := range view.SealedValues() {
		tried[value.String()] = true
		byEdge := value.Place == raftfsm.SealedGossipKey || value.Binding.ID == "american:gateway"
		if voter, edge := opens(leader, value), opens(edge, value); !voter || edge != byEdge {
			t.Errorf("%s is opened by the voter: %v, by the edge: %v; want true and %v", value, voter, edge, byEdge)
		}
	}
	for _, name := range []string{
		"the key of the cluster's CA", "the client secret of upstream american", "credential european:gateway for region eu",
		"credential american:gateway for region us",
	} {
		assertThat(t, name+" among the values", tried[name], tried)
	}
}

func TestEdgeCannotAdministerWithoutAToken(t *testing.T) {
	leader, edge := launchWithEdge(t)
	for request, body := range map[string]string{
		"PUT /v1/agents/Intruder":    `{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":"Intruder"},"spec":{}}`,
		"POST /v1/revocations":       `{"kind":"agent","subject":"A"}`,
		"POST /v1/join-tokens":       `{"role":"voter"}`,
		"POST /v1/members/e/promote": "",
		"DELETE /v1/members/a":       "",
		"POST /v1/restore":           "",
		"GET /v1/audit":              "",
	} {
		method, path, _ := strings.Cut(request, " ")
		for _, token := range []string{"", "Bearer " + leader.token} {
			status, text := edge.askPeer(leader, method, path, body,
				"Content-Type", "application/json", "Sallyport-Local", "0", "Sallyport-Forwarded", leader.ID(), "Authorization", token)
			assertThat(t, "status 401 for "+request, status == http.StatusUnauthorized, text)
		}
	}
	command, err := raftfsm.Encode(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Intruder"}}, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	_, text := edge.askPeer(leader, http.MethodPost, "/credentials/deliver", string(command))
	_, exists := leader.cluster.Read().Agent("Intruder")
	assertThat(t, "a refusal of the edge's own Raft command", !exists && strings.Contains(text, "not entitled"), text)
}

func TestEdgeCannotObtainSignedAssertionsForUnauthorizedCalls(t *testing.T) {
	leader, edge := launchWithEdge(t)
	leader.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: leader.URL()}})
	for name, region := range map[string]string{"open": "us", "near": "us", "european": "eu"} {
		spec := fmt.Sprintf(`{"url":"https://%s.example","regions":[%q],"credential":{"grant":"assertion"}}`, name, region)
		leader.assertAdmin(leader.put("upstreams/"+name, spec), http.StatusCreated, "")
	}
	near := `forbid (principal, action, resource in Upstream::"near") unless { context.network.isInRange(ip("192.0.2.0/24")) };`
	leader.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "near", Cedar: near}})
	voter := leader.join("b", raftfsm.RoleVoter, "eu")
	for _, c := range []struct {
		from                      *fixture
		upstream, audience, token string
		want                      string
	}{
		{edge, "open", "open", leader.token, `"jwt"`},
		{edge, "open", "european", leader.token, "no assertion for this audience"},
		{edge, "european", "european", leader.token, "edge e may not"},
		{edge, "open", "open", "spt_invented", "refused"},
		{edge, "near", "near", leader.token, "A may not use"},
		{voter, "near", "near", leader.token, `"jwt"`},
	} {
		request, _ := json.Marshal(assertion.Request{Audience: "https://" + c.audience + ".example", Call: identity.ForwardedCall{
			Upstream: c.upstream, RemoteAddr: "192.0.2.7:1", Header: http.Header{"Authorization": {"Bearer " + c.token}},
		}})
		_, text := c.from.askPeer(leader, http.MethodPost, assertion.PathIssue, string(request))
		assertThat(t, fmt.Sprintf("%s for %s about %s to %s", c.want, c.from.ID(), c.upstream, c.audience), strings.Contains(text, c.want), text)
	}
	edge.catchUpWith(leader)
	u, _ := edge.cluster.Read().Upstream("open")
	_, err := edge.assertionKeys.AssertUpstream(t.Context(), u, "https://european.example")
	assertThat(t, "the edge to lack the signing key", strings.Contains(fmt.Sprint(err), "does not hold the keyring"), err)
}

func TestEdgeCannotCauseUnlimitedTokenRequests(t *testing.T) {
	leader, edge := launchWithEdge(t)
	began := time.Now()
	requests := leader.withFetchedToken("american", "us")
	for range 2 {
		var asking sync.WaitGroup
		for i := range 10 {
			asking.Go(func() {
				edge.askPeer(leader, http.MethodPost, "/credentials/obtain", fmt.Sprintf(`{"credential":"american:gateway","after":%d}`, 100+i))
			})
		}
		asking.Wait()
	}
	if got, most := requests.Load(), 2+int32(time.Since(began).Seconds()); got < 3 || got > most {
		t.Errorf("the token endpoint got %d requests, want at least 3, and at most one a second: %d", got, most)
	}

	note := &raftfsm.NoteFailures{Upstream: "american", User: strings.Repeat("x", 100<<10)}
	command, err := raftfsm.Encode(note, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	_, text := edge.askPeer(leader, http.MethodPost, "/credentials/deliver", string(command))
	assertThat(t, "a refusal of a large report", strings.Contains(text, "has more than"), text)
}

func TestEdgeCannotRewriteItsAuditLog(t *testing.T) {
	leader, edge := launchWithEdge(t)
	verify := func(dir string) (admin.AuditVerified, error) {
		var heads wire.List[wire.AuditHead]
		if err := json.Unmarshal([]byte(leader.admin(http.MethodGet, "/v1/audit/heads", "").body), &heads); err != nil {
			t.Fatal(err)
		}
		return admin.VerifyAudit(dir, heads.Items, "")
	}
	record := func(log *audit.Log, id string) audit.Chain {
		err := log.Append(t.Context(), audit.Record{ID: id, Kind: auditrecord.KindUse})
		head, failed := log.Head()
		if err != nil || failed != nil {
			t.Fatal(err, failed)
		}
		return head
	}
	claim := func(head audit.Chain, startTime time.Time) {
		report := raftfsm.AuditHead{Node: leader.ID(), Chain: head[:], StartTime: startTime.UnixMilli()}
		body, _ := json.Marshal(report)
		status, text := edge.askPeer(leader, http.MethodPost, "/audit/head", string(body))
		assertThat(t, "the report to be committed", status == http.StatusNoContent, text)
	}
	committed := func() (head raftfsm.AuditHead) {
		for h := range leader.cluster.Read().AuditHeads() {
			if h.Node == edge.ID() {
				head = *h
			}
		}
		return head
	}
	genuine := record(edge.audit, "genuine")
	leader.waitFor("the edge's hash to be committed", func() bool { return bytes.Equal(committed().Chain, genuine[:]) })
	const day = 24 * time.Hour
	claim(genuine, time.Now().Add(-2*day))
	found, err := verify(edge.dir.File("audit"))
	if err != nil || found.CheckRetention(2*day) != nil || found.CheckRetention(3*day) == nil {
		t.Errorf("verifying the genuine log = %+v, %v, want a deletion that suits a retention of two days, but not of three", found, err)
	}

	// The cluster keeps hourly hashes of each audit log as checkpoints. Create a checkpoint of the genuine log by reporting its hash twice:
	// dated two hours ago, and dated now.
	for _, age := range []time.Duration{2 * time.Hour, 0} {
		leader.apply(&raftfsm.PutAuditHead{
			Head: raftfsm.AuditHead{Node: edge.ID(), Chain: genuine[:], Time: time.Now().Add(-age).UnixMilli()}, KeepsPast: true,
		})
	}
	dir := t.TempDir()
	rewritten, err := audit.Open(audit.Config{Dir: dir, Node: edge.ID()})
	if err != nil {
		t.Fatal(err)
	}
	defer rewritten.Close()
	forged, checkpoints := record(rewritten, "forged"), len(committed().Past)
	for _, c := range []struct {
		startTime time.Time
		want      string
	}{
		{time.Now().Add(-25 * time.Hour), "the log was rewritten"},
		{time.Now().Add(365 * day), "deleted before their time"},
		// The edge has just claimed that its log starts in the future. Claiming an early start afterwards must not hide the tampering.
		{time.Now().Add(-365 * day), "deleted before their time"},
	} {
		claim(forged, c.startTime)
		_, err := verify(dir)
		if !errors.Is(err, audit.ErrTampered) || !strings.Contains(err.Error(), c.want) || len(committed().Past) < checkpoints {
			t.Errorf("a rewritten log that claims to start at %s: %v with %d checkpoints, want %q and all %d",
				c.startTime, err, len(committed().Past), c.want, checkpoints)
		}
	}
}

func TestHealthReportWarnsOfAnEdgeThatUsesThePublicHostNameWithoutPermission_Long(t *testing.T) {
	t.Parallel()
	leader := launchInRegion(t, "a", "eu")
	leader.assertAdmin(leader.admin(http.MethodPost, "/v1/join-tokens", `{"role":"voter","sharedName":"gateway.example"}`), 422, "for edges")
	leader.assertAdmin(leader.admin(http.MethodPost, "/v1/join-tokens", `{"role":"edge","sharedName":"*.example"}`), 422, "not a host name")
	for _, c := range [][2]string{{"early", `{"role":"edge"}`}, {"allowed", `{"role":"edge","sharedName":"gateway.example"}`}} {
		var token wire.IssuedJoinToken
		if err := json.Unmarshal([]byte(leader.admin(http.MethodPost, "/v1/join-tokens", c[1]).body), &token); err != nil {
			t.Fatal(err)
		}
		edge := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
		edge.cfg.ID = c[0]
		edge.cfg.Advertise = "https://gateway.example"
		edge.cfg.Bootstrap = false
		edge.cfg.Join, edge.cfg.JoinTokenFile = leader.ClusterAddr(), filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(edge.cfg.JoinTokenFile, []byte(token.Text), 0o600); err != nil {
			t.Fatal(err)
		}
		edge.restart()
		leader.publish("gateway.example")
	}
	var found wire.Health
	if err := json.Unmarshal([]byte(leader.admin(http.MethodGet, wire.PathHealth, "").body), &found); err != nil {
		t.Fatal(err)
	}
	if len(found.Risks) != 1 || found.Risks[0].Subject != "node/early" || !strings.Contains(found.Risks[0].Message, "name of publicURL") {
		t.Errorf("risks = %+v, want one for the edge that has the name of publicURL without an owner's permission", found.Risks)
	}
}
