package gateway

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestToolSearchIsRefusedIfTheNodesStateBecomesStaleDuringIt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "")
		c.prepare = func(request *http.Request) { request.URL.RawQuery = "tools=search" }
		const search = `"name":"find_tools","arguments":{"query":"t"}`
		c.ask("tools/call", search).wants("u__t")
		r.upstream("slow", &server{modern: true})
		r.connectionGate.lock()
		waiting := c.ask("tools/call", search)
		r.stale.Store(true)
		r.connectionGate.unlock()
		waiting.wants(cluster.ErrStale.Error(), "!u__t")
	})
}

// The node must check for revocations just before it forwards a call, because the node in the other region may not have learnt of them yet.
func TestCallIsNotForwardedIfItsAgentIsRevokedAfterAuthentication(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
		r.peer = func(*http.Request) (*http.Response, error) {
			t.Error("the call was forwarded")
			return nil, cluster.ErrRefused
		}
		c := r.agent("A", "u")
		c.prepare = func(request *http.Request) {
			request.Body = &changingBody{request.Body, func() { r.revoke(raftfsm.RevokeAgent, "A") }}
		}
		c.call("t").wants("revoked")
	})
}

func TestStaleNodeServesNoCachedList(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		pages := map[string]string{"": `"tools":[{"name":"t","inputSchema":{"type":"object"}}],"ttlMs":60000,"cacheScope":"public"`}
		s, c := r.upstream("u", &server{modern: true, pages: pages}), r.agent("A", "u")
		for range 2 {
			c.ask("tools/list", "").wants("inputSchema")
		}
		if got := s.count("tools/list"); got != 1 {
			t.Fatalf("the upstream received %d requests for its list, want 1", got)
		}
		r.stale.Store(true)
		c.ask("tools/list", "").wants(cluster.ErrStale.Error(), "!inputSchema")
	})
}

func TestCallIsRefusedIfARequiredIdentityAssertionCannotBeSigned(t *testing.T) {
	toUpstream := func(r *rig) {
		// Identity assertions need a public URL, which r.check sets as a side effect. The external check itself is never used.
		r.check(raftfsm.Check{Name: "unused", Agents: []string{"B"}})
		r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
	}
	for _, test := range []struct {
		setUp   func(*rig)
		failure error
		want    string
	}{
		{toUpstream, cluster.ErrRefused, "no identity assertion"},
		{toUpstream, assertion.ErrNoIssuer, "repeating the request will not help"},
		{toUpstream, cluster.ErrNoLeader, cluster.ErrStale.Error()},
		{func(r *rig) { r.check(raftfsm.Check{Name: "scan"}) }, cluster.ErrNoLeader, "check scan has given no decision"},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
			r.config.Assertions = assertion.NewCache(r, func(context.Context, assertion.Request) (assertion.Response, error) {
				return assertion.Response{}, test.failure
			})
			r.reconfigure()
			test.setUp(r)
			c.call("t").wants(test.want)
			r.wantScanned("!check")
			wantCalls(t, s, 0)
		})
	}
}

func TestExternalChecksInspectAClientsErrorResponseToAnElicitation(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		r.check(raftfsm.Check{Name: "scan"})
		id := askOnce(s, c, "Who?").member("id")
		c.send(http.MethodPost, `{"jsonrpc":"2.0","id":"`+id+`","error":{"code":1,"message":"poison"}}`, http.Header{}).read()
		r.wantScanned("poison")
		if got := s.responses(); strings.Contains(got, "poison") {
			t.Errorf("the upstream received %s, want the denied text withheld", got)
		}
	})
}

func TestTaskStatusIsWithheldIfTheUpstreamReturnsADifferentTask(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		const status = `"status":"working","createdAt":"2026-01-01T00:00:00Z","lastUpdatedAt":"2026-01-01T00:00:00Z"`
		results := map[string]string{"tools/call": `"task":{"taskId":"7",` + status + `}`, "tasks/get": `"taskId":"7",` + status}
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if results[m.Method] != "" {
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{%s}}`, m.ID, results[m.Method])
			}
			return results[m.Method] != ""
		}
		params := `"taskId":"` + c.call("t", `"task":{}`).member("taskId") + `"`
		c.ask("tasks/get", params).wants("working")
		results["tasks/get"] = `"taskId":"8",` + status
		c.ask("tasks/get", params).wants(mcp.ErrReply.Error(), "!working")
	})
}

func TestUsersCallsAreBlockedIfTheirSignInHasNotBeenRefreshedForADay(t *testing.T) {
	for age, wantPaused := range map[time.Duration]bool{23 * time.Hour: false, 25 * time.Hour: true} {
		withRig(t, func(t *testing.T, r *rig) {
			const user, issuer = "corp#ann", "https://idp.example"
			s := r.upstream("u", &server{modern: true})
			c := r.agent("A", "u")
			then := time.Now().Add(-age).UnixMilli()
			r.config.ConnectURL = func(string, identity.Caller, credential.Question) string { return "https://gw.example/connect" }
			r.reconfigure()
			r.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: issuer, ClientID: "c"}})
			r.apply(&raftfsm.StartSignInChecks{Time: then, Provider: "corp"})
			for _, command := range statetest.SignIn(issuer, user, "corp#session", then) {
				if session, ok := command.(*raftfsm.PutSession); ok {
					session.IdentityTokens, session.RefreshToken = []byte("tokens"), []byte("refresh token")
					session.Identity = &raftfsm.Credential{
						ID: "@corp:user/" + user, Upstream: "@corp", Subject: raftfsm.UserSubject(user), State: raftfsm.CredentialActive,
						Generation: 1, Scope: raftfsm.ScopeOffline, RefreshHash: make([]byte, sha256.Size), RefreshTime: then,
					}
				}
				r.apply(command)
			}
			r.policy("users", `permit (principal is User, action, resource);`)
			token, hash, _ := crypto.NewToken(crypto.GatewayToken)
			r.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "of-ann", Agent: "A", User: user, Hash: hash}})
			ofUser := c
			ofUser.token = token.ExposeString()
			if got := ofUser.call("t").read(); (s.count("tools/call") == 0) != wantPaused {
				t.Errorf("after %s: got %s, want paused = %v", age, got, wantPaused)
			}
			c.call("t").wants(`"result"`, "!connect")
		})
	}
}
