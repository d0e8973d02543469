package server

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ciJobs is a voter and an edge at which the jobs of acme's repositories act as the agent CI.
type ciJobs struct {
	*callers
	leader, edge *fixture
}

func newCIJobs(t *testing.T) ciJobs {
	leader, edge := launchWithEdge(t)
	c := ciJobs{newCallers(t, leader, edge), leader, edge}
	c.provider("corp", c.company, `,"claims":{"agent":"sub"}`)
	c.apply("Agent", "agents/CI", `{"roles":["r"],"clients":["corp#repo:acme/*"]}`)
	return c
}

// ciJob describes a token. Its subject names the environment, so that jobs on different branches can have the same one.
type ciJob struct{ repository, environment, branch, run string }

var (
	webJob        = ciJob{"web", "test", "main", "1"}
	webJobOnDraft = ciJob{"web", "test", "draft", "2"}
	webJobInProd  = ciJob{"web", "production", "main", "3"}
	docsJob       = ciJob{"docs", "test", "main", "4"}
)

func (j ciJob) subject() string { return "repo:acme/" + j.repository + ":environment:" + j.environment }

// tokenOf returns a new token at each call, as a platform does.
func (c ciJobs) tokenOf(j ciJob) string {
	return c.company.access(j.subject(), map[string]any{
		"azp": nil, "repository": "acme/" + j.repository, "repository_id": "id-" + j.repository, "ref": "refs/heads/" + j.branch, "run_id": j.run,
	})
}

func (c ciJobs) send(n *fixture, j ciJob, r *http.Request) (*http.Response, string) {
	r.Header.Set("Authorization", "Bearer "+c.tokenOf(j))
	return n.do(c.rt, r)
}

func TestNoCachePassesOneWorkloadsDecisionListOrAssertionToAnother(t *testing.T) {
	c := newCIJobs(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		raw, _, _ := assertedAt(s)
		var asserted struct{ Workload string }
		if parts := strings.Split(raw, "."); len(parts) == 3 {
			payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
			_ = json.Unmarshal(payload, &asserted) // the comparison below fails without a workload
		}
		switch s.Method {
		case "tools/list":
			tool := `{"name":%q,"description":"for <` + asserted.Workload + `>","inputSchema":{"type":"object"}}`
			reply(w, s, fmt.Sprintf(`{"resultType":"complete","ttlMs":60000,"cacheScope":"public","tools":[`+tool+`,`+tool+`]}`, "deploy", "read"))
		case "tools/call":
			reply(w, s, `{"resultType":"complete","content":[{"type":"text","text":"for <`+asserted.Workload+`>"}]}`)
		default:
			serveSuccess(w, s)
		}
	})
	// The edge must forward its requests for the upstream far, whose lists therefore arrive filtered.
	upstreams := map[string]string{"shared": ``, "asserted": `,"credential":{"grant":"assertion"}`, "far": `,"regions":["eu"]`}
	for name, more := range upstreams {
		c.apply("Upstream", "upstreams/"+name, `{"url":"`+u.URL+`/`+name+`"`+more+`}`)
	}
	c.apply("Policy", "policies/main", `{"deny":[{"everyone":true,"tools":["*/deploy"],"unlessClaims":{"ref":"refs/heads/main"}}]}`)

	for _, j := range []ciJob{webJobOnDraft, webJob, docsJob, webJobOnDraft, webJobInProd, webJob} {
		for _, n := range c.nodes {
			_, merged := c.send(n, j, toAggregateEndpoint(n.message("shared", "1", "tools/list", "")))
			for name := range upstreams {
				_, list := c.send(n, j, n.message(name, "1", "tools/list", ""))
				_, called := c.send(n, j, n.modern(name, "2", "deploy", "{}"))
				got := [3]bool{strings.Contains(merged, name+"__deploy"), strings.Contains(list, `"deploy"`), decode(t, called).Error.Code == 0}
				if may := j.branch == "main"; got != [3]bool{may, may, may} || !strings.Contains(merged, name+"__read") {
					t.Errorf("%v at %s through %s: /mcp lists, the server lists and the call passes: %v, want all %t", j, name, n.ID(), got, may)
				}
			}
			_, list := c.send(n, j, n.message("asserted", "1", "tools/list", ""))
			_, called := c.send(n, j, n.modern("asserted", "2", "read", "{}"))
			for _, body := range []string{merged, list, called} {
				own := "for <corp#" + j.subject() + ">"
				if !strings.Contains(body, own) || strings.Contains(strings.ReplaceAll(body, own, ""), "corp#") {
					t.Errorf("%v through %s got %s, want only what the server says %s", j, n.ID(), body, own)
				}
			}
		}
	}
}

func TestWorkloadsShareNoSessionsOrTasks(t *testing.T) {
	c := newCIJobs(t)
	var opened atomic.Int32
	stateful := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "initialize":
			w.Header().Set("Mcp-Session-Id", fmt.Sprint("session-", opened.Add(1)))
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"u","version":"1"}}`)
		case "tools/call":
			reply(w, s, `{"content":[{"type":"text","text":"in `+strings.TrimPrefix(s.Header.Get("Mcp-Session-Id"), "session-")+`"}]}`)
		default:
			serveSuccess(w, s)
		}
	})
	c.apply("Upstream", "upstreams/stateful", `{"url":"`+stateful.URL+`"}`)
	c.apply("Upstream", "upstreams/slow", `{"url":"`+newTaskUpstream(t).URL+`"}`)
	n := c.leader

	jobOf := map[string]ciJob{}
	for _, j := range []ciJob{webJob, webJobOnDraft, docsJob, webJob, webJobOnDraft, docsJob} {
		_, body := c.send(n, j, n.modern("stateful", "1", "t", "{}"))
		result := string(decode(t, body).Result)
		if other, isUsed := jobOf[result]; result == "" || (isUsed && other != j) {
			t.Fatalf("%v got %s, want a session that %v has not used", j, body, other)
		}
		jobOf[result] = j
	}
	assertThat(t, "one session for each run, whose tokens are renewed", len(jobOf) == 3, jobOf)

	initialize := `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`
	resp, _ := c.send(n, webJob, n.legacy("stateful", "", "0", "initialize", initialize))
	session := resp.Header.Get("Mcp-Session-Id")
	_, body := c.send(n, webJob, n.modern("slow", "1", "work", "{}"))
	begun := decode(t, body)
	task := begun.task(t, begun.Result).TaskID
	for j, isOwn := range map[ciJob]bool{webJob: true, webJobOnDraft: false, webJobInProd: false, docsJob: false} {
		resp, body := c.send(c.edge, j, c.edge.legacy("stateful", session, "1", "tools/call", `{"name":"t"}`))
		assertThat(t, fmt.Sprint(j, " to use the session: ", isOwn), (resp.StatusCode == http.StatusOK) == isOwn, body)
		_, body = c.send(c.edge, j, c.edge.message("slow", "1", "tasks/get", `"taskId":"`+task+`"`, "Mcp-Name", task))
		assertThat(t, fmt.Sprint(j, " to get the task: ", isOwn), strings.Contains(body, "completed") == isOwn, body)
	}
}

func TestMarksBelongToTheRepositoryAndLimitsToTheAgent(t *testing.T) {
	c := newCIJobs(t)
	c.apply("Upstream", "upstreams/mail", `{"url":"`+newScriptedUpstream(t, onlyModernEra, serveSuccess).URL+`"}`)
	c.apply("Policy", "policies/leak", `{"deny":[{"everyone":true,"tools":["mail/*"],"after":{"tools":["notes/*"],"within":"1h"}}]}`)
	_, body := c.callTool(c.edge, "notes", c.tokenOf(webJob))
	assertThat(t, "the first call to pass", strings.Contains(body, `"done"`), body)
	c.assertDenied("mail", c.tokenOf(webJobOnDraft), "leak")
	c.assertDenied("mail", c.tokenOf(webJobInProd), "leak")
	c.assertAllowed("mail", c.tokenOf(docsJob))

	token := identity.NewForwardedToken(http.Header{"Authorization": {"Bearer " + c.tokenOf(webJob)}}, "/mcp")
	forAll, _ := json.Marshal(callmark.Request{
		Caller: callmark.Caller{Agent: "CI", Token: token},
		Uses:   []callmark.Use{{Item: raftfsm.MarkedItem{Upstream: "notes"}, Window: time.Hour, Span: time.Hour}},
	})
	_, body = c.edge.askPeer(c.leader, http.MethodPost, callmark.PathMark, string(forAll))
	assertThat(t, "an edge to be unable to mark all jobs with the token of one", strings.Contains(body, "not that of agent CI"), body)

	_, stored := c.leader.issue("CI")
	c.callTool(c.leader, "notes", stored)
	c.assertDenied("mail", c.tokenOf(docsJob), "leak")

	c.apply("Agent", "agents/CI", `{"roles":["r"],"clients":["corp#repo:acme/*"],"limits":{"perMinute":1}}`)
	c.callTool(c.leader, "notes", c.tokenOf(webJob))
	_, body = c.callTool(c.leader, "notes", c.tokenOf(docsJob))
	assertThat(t, "another job to meet the agent's limit", !strings.Contains(body, `"done"`), body)
}

func TestRecordsChecksAndPreviewsNameTheWorkload(t *testing.T) {
	c := newCIJobs(t)
	for _, j := range []ciJob{webJob, webJobOnDraft} {
		c.callTool(c.leader, "notes", c.tokenOf(j))
	}
	const onlyMain = `{"deny":[{"everyone":true,"tools":["notes/*"],"unlessClaims":{"ref":"refs/heads/main"}}]}`
	var preview struct{ Calls []wire.CallChange }
	change := `{"documents":[{"apiVersion":"sallyport/v1","kind":"Policy","metadata":{"name":"main"},"spec":` + onlyMain + `}]}`
	previewed := c.leader.admin(http.MethodPost, "/v1/changes?dryRun=true&preview=true", change)
	assertSucceeds(t, json.Unmarshal([]byte(previewed.body), &preview))
	want := wire.CallChange{
		Agent: "CI", Workload: "corp#" + webJob.subject(), Upstream: "notes", Method: "tools/call", Item: "t", Times: 1,
		Now: "allowed", Then: "denied",
	}
	assertThat(t, "a preview in which only the call from another branch is denied",
		slices.Equal(preview.Calls, []wire.CallChange{want}), previewed.body)

	c.apply("Policy", "policies/main", onlyMain)
	c.assertDenied("notes", c.tokenOf(webJobOnDraft), "main")
	c.callTool(c.leader, "notes", c.company.access("repo:evil/web", map[string]any{"azp": nil, "repository": "evil/web"}))
	var got []string
	for _, r := range c.leader.records(audit.Filter{Kind: string(auditrecord.KindUse), Upstream: "notes"}) {
		got = append(got, strings.TrimSpace(fmt.Sprint(r.Decision, " ", r.Workload, " ", r.Claims["ref"])))
		if r.Agent == "" {
			continue
		}
		check := wire.PolicyRequest{Agent: r.Agent, Workload: r.Workload, Claims: r.Claims, Upstream: r.Upstream, Item: r.Item}
		d, err := c.leader.apiClient(c.leader.owner).CheckPolicy(t.Context(), check)
		assertThat(t, "a check that allows only main", err == nil && d.Allowed == (r.Claims["ref"] == "refs/heads/main"), d, err)
	}
	web := " corp#" + webJob.subject() + " refs/heads/"
	records := []string{"allowed" + web + "main", "allowed" + web + "draft", "denied" + web + "draft", "denied corp#repo:evil/web"}
	assertThat(t, fmt.Sprintf("the records %q", records), slices.Equal(got, records), got)
}
