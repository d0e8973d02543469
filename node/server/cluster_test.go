package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEveryNodeOfAHealthyClusterServesCallsAndAdminRequests(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	for _, part := range []struct {
		name string
		test func(*testing.T, group)
	}{
		{"writes on any node", testWritesOnAnyNode},
		{"audits are known", testAuditLogsMatchTheirRecordedHeads},
		{"audits are read", testAuditSearchAndFollowOnEveryNode},
		{"writes that are refused", testRefusedWrites},
		{"repeated requests", testRepeatedWritesAreIdempotent},
		{"tokens", testTokensOnAnyNode},
		{"revocations", testRevocationsOnAnyNode},
		{"open streams", testOpenStreamsOnOtherNodes},
		{"one fetch for all", testNodesShareOneTokenFetch},
		{"failing credentials", testFailingCredentials},
		{"rejected credentials", testRejectedCredentials},
		{"regions", testCallsToAnotherRegion},
		{"sessions", testSessionsOnAnyNode},
		{"list of nodes", testListingClusterMembers},
		{"writes while leadership moves", testWritesWhileLeadershipMoves},
	} {
		t.Run(part.name, func(t *testing.T) {
			g := g.in(t)
			g.a.lead()
			part.test(t, g)
		})
	}
}

func testWritesOnAnyNode(t *testing.T, g group) {
	for i, w := range g.all() {
		path := "agents/Written-" + w.ID()
		first := w.assertAdmin(w.put(path, `{"roles":["first"]}`), http.StatusCreated, `"created"`)
		if first.index == 0 {
			t.Fatalf("the response of %s has no index header: %v", w.ID(), first.Header)
		}
		for _, r := range g.all() {
			got := r.assertAdmin(r.admin("GET", fmt.Sprintf("/v1/%s?min_index=%d", path, first.index), ""), http.StatusOK, `"first"`)
			if got.index < first.index {
				t.Errorf("%s responded from index %d, want at least %d", r.ID(), got.index, first.index)
			}
		}
		// An ETag from one node is valid on all.
		tag := g.all()[(i+1)%4].admin("GET", "/v1/"+path+"?consistency=linearizable", "").Header.Get("ETag")
		w.assertAdmin(w.put(path, `{"roles":["second"]}`, "If-Match", tag, "Sallyport-By-Hand", "true"), http.StatusOK, `"second"`)
		w.assertAdmin(w.admin("GET", "/v1/agents?consistency=linearizable&search=Written-"+w.ID(), ""), http.StatusOK, `"byHand"`)
		w.assertAdmin(w.put(path, `{"roles":["third"]}`, "If-Match", tag), http.StatusPreconditionFailed, "was changed meanwhile")
		for _, r := range g.all() {
			r.assertAdmin(r.admin("GET", "/v1/"+path+"?consistency=linearizable", ""), http.StatusOK, `"second"`)
		}
		document := fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":"Written-%s"},"spec":{}}`, w.ID())
		w.assertAdmin(w.admin("PUT", "/v1/"+path+"?dryRun=true", document), http.StatusOK, `"changed"`)
		w.assertAdmin(w.admin("GET", "/v1/"+path+"?consistency=linearizable", ""), http.StatusOK, `"second"`)
		w.assertAdmin(w.admin("DELETE", "/v1/"+path, ""), http.StatusNoContent, "")
		w.assertAdmin(w.admin("GET", "/v1/"+path+"?consistency=linearizable", ""), http.StatusNotFound, "there is no agent")
	}
	for query, says := range map[string]string{
		"min_index=soon": "is a number", "min_index=-1": "is a number", "consistency=strong": "consistency is linearizable",
	} {
		g.e.assertAdmin(g.e.admin("GET", "/v1/agents?"+query, ""), http.StatusBadRequest, says)
	}
}

// The leader authorizes a forwarded write by the caller's own token, and its refusal reaches the caller.
func testRefusedWrites(_ *testing.T, g group) {
	made := g.a.admin("POST", "/v1/admin-tokens", `{"role":"viewer"}`)
	var viewer issued
	if err := json.Unmarshal([]byte(made.body), &viewer); err != nil {
		g.a.t.Fatal(err)
	}
	for _, n := range g.all() {
		n.waitForIndex(made.index)
		for _, test := range []struct {
			token  string
			status int
			says   string
		}{
			{"", http.StatusUnauthorized, "send an admin token"},
			{n.token, http.StatusUnauthorized, "this is a gateway token"},
			{viewer.Token, http.StatusForbidden, "the role viewer may not do this"},
		} {
			got := n.assertAdmin(n.put("agents/Refused", `{}`, "Authorization", "Bearer "+test.token), test.status, test.says)
			if got.Header.Get("Content-Type") != "application/problem+json" {
				n.t.Errorf("%s: Content-Type = %q, want application/problem+json", n.ID(), got.Header.Get("Content-Type"))
			}
		}
		n.assertAdmin(n.put("agents/Refused", `{"rolls":[]}`), http.StatusUnprocessableEntity, "body.spec.rolls")
		n.assertAdmin(n.admin("PATCH", "/v1/agents/Refused", `{}`), http.StatusMethodNotAllowed, "this path accepts")
		n.assertAdmin(n.admin("PUT", "/v1/agents/Refused", `"`+strings.Repeat("x", 2<<20)+`"`), http.StatusRequestEntityTooLarge, "")
		n.assertAdmin(n.put("agents/Refused", `{}`, "Sallyport-Request-Id", strings.Repeat("x", 257)), http.StatusBadRequest, "at most 256")
		n.assertAdmin(n.admin("GET", "/v1/agents/Refused?consistency=linearizable", ""), http.StatusNotFound, "")
	}
}

func testRepeatedWritesAreIdempotent(t *testing.T, g group) {
	list := func(path, what string) int {
		t.Helper()
		return strings.Count(g.b.admin("GET", path+"?consistency=linearizable", "").body, what)
	}
	for i, pair := range [][2]*fixture{{g.b, g.e}, {g.e, g.a}, {g.a, g.c}} {
		first, second := pair[0], pair[1]
		id := []string{"Sallyport-Request-Id", fmt.Sprint("request-", i)}
		agent := fmt.Sprint("Repeated", i)
		made := first.assertAdmin(first.put("agents/"+agent, `{}`, id...), http.StatusCreated, "")
		again := second.put("agents/"+agent, `{}`, id...)
		if again.StatusCode >= 300 || again.Header.Get("ETag") != made.Header.Get("ETag") {
			t.Errorf("repeating a write = %d %s with ETag %s, want success with the same ETag %s",
				again.StatusCode, again.body, again.Header.Get("ETag"), made.Header.Get("ETag"))
		}

		// A conditional write that is retried with the same request id must succeed, although its first attempt has changed the ETag.
		swapped := map[string]string{"If-None-Match": "*", "If-Match": made.Header.Get("ETag")}
		for condition, value := range swapped {
			name, header := agent, []string{condition, value, "Sallyport-Request-Id", fmt.Sprint(condition, i)}
			if condition == "If-None-Match" {
				name += "New"
			}
			done := first.put("agents/"+name, `{"roles":["swapped"]}`, header...)
			again := second.put("agents/"+name, `{"roles":["swapped"]}`, header...)
			if done.StatusCode >= 300 || again.StatusCode != http.StatusOK || again.Header.Get("ETag") != done.Header.Get("ETag") {
				t.Errorf("%s: write = %d %s, repeated = %d %s; want both to succeed with the same ETag",
					condition, done.StatusCode, done.body, again.StatusCode, again.body)
			}
			second.assertAdmin(second.put("agents/"+name, `{"roles":["other"]}`, condition, value), http.StatusPreconditionFailed, "")
			first.assertAdmin(first.put("agents/"+name, `{"roles":["next"]}`), http.StatusOK, "changed")
			second.assertAdmin(second.put("agents/"+name, `{"roles":["swapped"]}`, header...), http.StatusOK, `"next"`)
		}
		first.assertAdmin(first.admin("DELETE", "/v1/agents/"+agent+"New", ""), http.StatusNoContent, "")
		second.assertAdmin(
			second.put("agents/"+agent+"New", `{"roles":["swapped"]}`, "If-None-Match", "*", "Sallyport-Request-Id", fmt.Sprint("If-None-Match", i)),
			http.StatusGone, "was deleted since",
		)

		// A new token is shown only once. A retry of the request that created it gets 409, and creates no second token.
		for path, body := range map[string]string{
			"/v1/tokens": fmt.Sprintf(`{"agent":%q}`, agent), "/v1/admin-tokens": fmt.Sprintf(`{"role":"viewer","name":%q}`, agent),
			"/v1/join-tokens": `{"role":"edge"}`,
		} {
			before := list(path, `"id"`)
			first.assertAdmin(first.admin("POST", path, body, id...), http.StatusCreated, `"token"`)
			second.assertAdmin(second.admin("POST", path, body, id...), http.StatusConflict, "cannot be shown again")
			if now := list(path, `"id"`); now != before+1 {
				t.Errorf("%s lists %d items, want one more than %d", path, now, before)
			}
		}
		// Another caller who uses the same request id does not get the first caller's response.
		other := first.admin("POST", "/v1/admin-tokens", `{"role":"owner"}`)
		var token issued
		if err := json.Unmarshal([]byte(other.body), &token); err != nil {
			t.Fatal(err)
		}
		second.waitForIndex(other.index)
		second.assertAdmin(
			second.admin("POST", "/v1/tokens", fmt.Sprintf(`{"agent":%q}`, agent), append(id, "Authorization", "Bearer "+token.Token)...),
			http.StatusCreated, "spt_",
		)

		first.assertAdmin(first.admin("DELETE", "/v1/agents/"+agent, "", id...), http.StatusNoContent, "")
		second.assertAdmin(second.admin("DELETE", "/v1/agents/"+agent, "", id...), http.StatusNoContent, "")
		second.assertAdmin(second.admin("DELETE", "/v1/agents/"+agent, ""), http.StatusNotFound, "there is no agent")
	}
	// Requests for a token with one request id are sent through all nodes at once. Only one of them may create a token.
	var made atomic.Int32
	var busy sync.WaitGroup
	g.a.put("agents/Crowd", `{}`)
	for _, n := range g.all() {
		for range 5 {
			busy.Go(func() {
				if got, err := n.tryAdmin("POST", "/v1/tokens", `{"agent":"Crowd"}`, "Sallyport-Request-Id", "crowd"); err != nil {
					t.Error(err)
				} else if got.StatusCode == http.StatusCreated {
					made.Add(1)
				} else if got.StatusCode != http.StatusConflict {
					t.Errorf("%s: got %d %s, want success or a conflict", n.ID(), got.StatusCode, got.body)
				}
			})
		}
	}
	busy.Wait()
	if n := strings.Count(g.e.admin("GET", "/v1/tokens?agent=Crowd&consistency=linearizable", "").body, `"id"`); n != 1 || made.Load() != 1 {
		t.Errorf("one repeated request created %d tokens and revealed %d, want 1 each", n, made.Load())
	}
}

func testTokensOnAnyNode(t *testing.T, g group) {
	g.a.putStaticUpstream("tokens", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL, "X-Api-Key", "k")
	for _, n := range g.all() {
		n.catchUpWith(g.a)
	}
	g.assertCalls("tokens", g.a.token, http.StatusOK, "done")
	for _, n := range g.all() {
		made, _ := n.newToken("A")
		g.assertCalls("tokens", made.Token, http.StatusOK, "done") // the token works immediately, even on a node that lags
	}
}

func testRevocationsOnAnyNode(t *testing.T, g group) {
	url := newScriptedUpstream(t, onlyModernEra, serveSuccess).URL
	g.a.putStaticUpstream("revoked", url, "X-Api-Key", "k")
	g.a.put("agents/Revoked", `{"roles":["r"]}`)
	for _, n := range []*fixture{g.b, g.e, g.a} {
		revoke := func(kind, id string) {
			t.Helper()
			got := n.assertAdmin(
				n.admin("POST", "/v1/revocations", fmt.Sprintf(`{"kind":%q,"id":%q,"wait":true}`, kind, id)), http.StatusCreated, `"committed"`,
			)
			var r struct{ Confirmed, Missing []string }
			if err := json.Unmarshal([]byte(got.body), &r); err != nil || !slices.Equal(r.Confirmed, []string{"a", "b", "c", "e"}) ||
				len(r.Missing) > 0 || got.index == 0 {
				t.Errorf("revocation through %s = %s at index %d (err %v), want it confirmed by all four nodes", n.ID(), got.body, got.index, err)
			}
		}
		one, _ := g.c.newToken("Revoked")
		two, _ := g.e.newToken("Revoked")
		g.assertCalls("revoked", one.Token, http.StatusOK, "done")
		g.assertCalls("revoked", two.Token, http.StatusOK, "done")
		revoke("token", one.ID)
		g.assertCalls("revoked", one.Token, http.StatusUnauthorized, "revoked")
		g.assertCalls("revoked", two.Token, http.StatusOK, "done")
		revoke("agent", "Revoked")
		g.assertCalls("revoked", two.Token, http.StatusUnauthorized, "revoked")

		made := g.b.admin("POST", "/v1/admin-tokens", `{"role":"viewer"}`)
		var viewer issued
		if err := json.Unmarshal([]byte(made.body), &viewer); err != nil {
			t.Fatal(err)
		}
		revoke("token", viewer.ID)
		for _, r := range g.all() {
			r.assertAdmin(r.admin("GET", "/v1/status", "", "Authorization", "Bearer "+viewer.Token), http.StatusUnauthorized, "is revoked")
		}

		revoke("credential", "revoked:gateway")
		g.assertCalls("revoked", g.a.token, http.StatusOK, "cannot be used, because the credential was revoked")
		withNewKey := fmt.Sprintf(`{"url":%q,"credential":{"grant":"static","header":{"name":"X-Api-Key","value":"key-%s"}}}`, url, n.ID())
		n.assertAdmin(n.put("upstreams/revoked", withNewKey), http.StatusOK, "")
		for _, r := range g.all() {
			r.catchUpWith(g.a)
		}
		n.assertAdmin(n.admin("POST", "/v1/revocations", `{"kind":"token","id":"gt-nothing"}`), http.StatusNotFound, "there is no such token")
		n.assertAdmin(n.admin("POST", "/v1/revocations", `{"kind":"agent","id":"Nobody"}`), http.StatusNotFound, "there is no such agent")
	}
}

func testNodesShareOneTokenFetch(t *testing.T, g group) {
	refuse := new(atomic.Value)
	refuse.Store("none")
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Header.Get("Authorization") == refuse.Load() {
			http.Error(w, "no", http.StatusUnauthorized)
			return
		}
		serveSuccess(w, s)
	})
	term := g.a.cluster.Status().Term
	fetched := g.a.putOAuthUpstream("fetched", u.URL)
	for _, n := range g.all() {
		n.catchUpWith(g.a)
	}
	crowd := func() {
		var calls sync.WaitGroup
		for _, n := range g.all() {
			rt := n.protocols()["HTTP/2.0"]
			for range 10 {
				r := n.modern("fetched", "1", "t", "{}")
				calls.Go(func() {
					resp, err := rt.RoundTrip(r)
					if err != nil {
						t.Error(err)
						return
					}
					defer resp.Body.Close()
					if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), "done") {
						t.Errorf("%s: status %d, %s, %v, want \"done\"", n.ID(), resp.StatusCode, body, err)
					}
				})
			}
		}
		calls.Wait()
	}
	for round := int32(1); round <= 2; round++ {
		crowd()
		if fetched.Load() > round && g.a.cluster.Status().Term != term {
			t.Skip("there was an election: a new leader fetches again what the old one could not commit")
		}
		if fetched.Load() != round {
			t.Fatalf("%d requests at the token endpoint for %d tokens, want one each", fetched.Load(), round)
		}
		refuse.Store(fmt.Sprint("Bearer t", round)) // the upstream refuses the current token from the next call on
	}
	for _, s := range u.got("tools/call") {
		if token := s.Header.Get("Authorization"); token != "Bearer t1" && token != "Bearer t2" {
			t.Errorf("the upstream got %q, want t1 or t2", token)
		}
	}

	// Only the leader fetches upstream tokens. If that fails, the node that serves the call must report the error, and not ask
	// the token endpoint itself.
	var asked atomic.Int32
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		writeJSON(w, http.StatusUnauthorized, `{"error":"invalid_client"}`)
	}))
	t.Cleanup(broken.Close)
	g.e.assertAdmin(g.e.put("upstreams/broken",
		fmt.Sprintf(`{"url":%q,"credential":{"grant":"client_credentials","tokenURL":%q,"clientID":"c",`+
			`"clientSecret":"s"}}`, u.URL, broken.URL)), http.StatusCreated, "")
	for _, n := range g.all() {
		n.catchUpWith(g.a)
	}
	g.assertCalls("broken", g.a.token, http.StatusOK, `"code":1003`)
	for _, n := range g.all() {
		found := n.records(audit.Filter{Kind: string(auditrecord.KindUse), Upstream: "broken", Decision: auditrecord.Denied})
		assertThat(t, "one audit record with invalid_client for the call without a credential",
			len(found) == 1 && strings.Contains(found[0].Reason, "invalid_client"), found)
	}
	assertThat(t, "1 request at the refusing token endpoint", asked.Load() == 1, asked.Load())
}

func testCallsToAnotherRegion(t *testing.T, g group) {
	modern, legacy := newStreamingUpstream(t, onlyModernEra), newStreamingUpstream(t, onlyLegacyEra)
	for name, url := range map[string]string{"european": modern.URL, "european-old": legacy.URL} {
		spec := fmt.Sprintf(`{"url":%q,"regions":["eu"],"credential":{"grant":"static","header":{"name":"X-Api-Key","value":"eu-secret"}}}`, url)
		g.e.assertAdmin(g.e.put("upstreams/"+name, spec), http.StatusCreated, "")
	}
	for _, n := range g.all() {
		n.catchUpWith(g.a)
	}
	// The edge is outside the upstream's region, so it must have no key that decrypts the upstream's credential.
	c, ok := g.e.cluster.Read().Credential("european:gateway")
	if !ok || len(c.Sealed) != 1 || len(c.Sealed["eu"]) == 0 {
		t.Fatalf("credential = %v, want it sealed for eu only", c)
	}
	binding := crypto.Binding{Kind: "credential", ID: c.ID, Generation: c.Generation}
	if _, err := g.e.cluster.Keys().OpenHere(c.Sealed, binding); !errors.Is(err, keyrings.ErrNotHeld) {
		t.Errorf("opening the credential on the edge in us = %v, want ErrNotHeld", err)
	}
	if _, err := g.e.cluster.Keys().Named(raftfsm.KeyringData("eu")).Open(c.Sealed["eu"], binding); !errors.Is(err, keyrings.ErrNotHeld) {
		t.Errorf("using the keyring of eu on the edge in us = %v, want ErrNotHeld", err)
	}

	g.assertCalls("european", g.a.token, http.StatusOK, "done")
	for _, s := range modern.got("tools/call") {
		assertThat(t, "the region's API key at the upstream", s.Header.Get("X-Api-Key") == "eu-secret", s.Header)
	}
	// A forwarded call is audited at the node that uses the credential, so the nodes outside "eu" must have no record of a use.
	for _, n := range g.all() {
		uses := n.records(audit.Filter{Kind: string(auditrecord.KindUse), Upstream: "european", Decision: auditrecord.Allowed})
		if (n == g.c || n == g.e) && len(uses) > 0 {
			t.Errorf("%s, outside eu, recorded the use of a credential of eu: %+v", n.ID(), uses)
		}
	}
	_, stranger := g.a.issue("A")
	stranger = stranger[:len(stranger)-1] + "!"
	for proto, rt := range g.e.protocols() {
		// A forwarded stream delivers events immediately, and closes at the upstream when the client disconnects.
		s := g.e.stream(rt, g.e.modern("european", "2", "slow", "{}"))
		assertThat(t, "the stream's first event over "+proto, s.next() == note)
		_ = s.resp.Body.Close()
		assertThat(t, "the upstream's call to be cancelled when the client disconnects over "+proto, modern.cancelled(t) == "tools/call")
		resp, body := g.e.do(rt, g.e.modern("european", "1", "t", "{}", "Authorization", "Bearer "+stranger))
		assertResponse(t, resp, body, http.StatusUnauthorized, 0, "mistyped")
		// An MCP session that was opened through one node is valid on the others.
		session := g.e.openSession(rt, "european-old")
		for _, n := range []*fixture{g.e, g.b, g.c} {
			resp, body = n.do(n.protocols()[proto], n.legacy("european-old", session, "1", "tools/call", `{"name":"t"}`))
			assertThat(t, "the session to work on "+n.ID()+" over "+proto,
				resp.StatusCode == http.StatusOK && strings.Contains(body, "done"), resp.StatusCode, body)
		}
	}
	id, token := g.a.issue("A")
	g.e.catchUpWith(g.a)
	s := g.e.stream(g.e.protocols()["HTTP/2.0"], g.e.modern("european", "7", "slow", "{}", "Authorization", "Bearer "+token))
	assertThat(t, "the stream's first event", s.next() == note)
	g.e.assertAdmin(g.e.admin("POST", "/v1/revocations", fmt.Sprintf(`{"kind":"token","id":%q}`, id)), http.StatusCreated, "committed")
	last := strings.Join(s.rest(), "")
	assertThat(t, "the forwarded stream to end with \"revoked\"", strings.Contains(last, "revoked"), last)

	// A call fails if the upstream's region has no nodes.
	nowhere := fmt.Sprintf(`{"url":%q,"regions":["asia"]}`, modern.URL)
	g.b.assertAdmin(g.b.put("upstreams/asian", nowhere), http.StatusCreated, "")
	g.e.catchUpWith(g.a)
	resp, body := g.e.do(g.e.protocols()["HTTP/2.0"], g.e.modern("asian", "1", "t", "{}"))
	assertThat(t, "an error that no node of the region is alive", strings.Contains(body, "no node there is alive"), resp.StatusCode, body)
	g.b.assertAdmin(g.b.put("upstreams/sealed-asian", strings.Replace(nowhere, `}`,
		`,"credential":{"grant":"static","header":{"name":"X-Api-Key","value":"k"}}}`, 1)), http.StatusBadRequest, "name a region that has nodes")
}

func testListingClusterMembers(t *testing.T, g group) {
	type node struct {
		ID, Region, URL, Role string
		Leader, Healthy       bool
		Serving               string
		Index                 uint64
		Signature             []byte
	}
	pem := readFile(t, g.a.CACertPath())
	trust, err := crypto.NewTrust([]byte(pem))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range g.all() {
		var list struct {
			Cluster string
			Items   []node
		}
		n.waitFor("all nodes to be listed as alive, and a as the leader", func() bool {
			g.a.lead()
			got := n.assertAdmin(n.admin("GET", "/v1/nodes", "", "Authorization", ""), http.StatusOK, "")
			list.Items = nil
			if err := json.Unmarshal([]byte(got.body), &list); err != nil {
				t.Fatalf("decode %s: %v", got.body, err)
			}
			return len(list.Items) == 4 && !slices.ContainsFunc(list.Items, func(m node) bool {
				// The leader, g.a, knows which nodes are serving calls. Every other node knows only its own state.
				knows := n == g.a || m.ID == n.ID()
				return !m.Healthy || m.Leader != (m.ID == "a") || knows != (m.Serving == "yes") || (!knows && m.Serving != "unknown")
			})
		})
		for i, m := range list.Items {
			f := g.all()[i]
			if m.ID != f.ID() || m.URL != f.URL() || m.Region != f.cfg.Region || (m.Role == "edge") != (m.ID == "e") {
				t.Errorf("%s lists %+v, want that node's id, URL, region and role", n.ID(), m)
			}
			d := crypto.Descriptor{Cluster: list.Cluster, Node: m.ID, Role: m.Role, Region: m.Region, URL: m.URL, Index: m.Index}
			if err := trust.VerifyDescriptor(d, m.Signature); err != nil {
				t.Errorf("%s lists an invalid record of %s: %v", n.ID(), m.ID, err)
			}
		}
	}
}
