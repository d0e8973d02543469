package gateway

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const afterEarlierCall = "because of an earlier"

// markLeader stands for the Raft leader in the protocol of marks.
type markLeader struct {
	isAway        atomic.Bool
	writes, reads atomic.Int32
	gate          gate // holds up both writes and reads
}

func (r *rig) mark(ctx context.Context, request callmark.Request) (callmark.Reply, error) {
	r.markLeader.writes.Add(1)
	r.markLeader.gate.pass()
	if r.markLeader.isAway.Load() {
		return callmark.Reply{}, cluster.ErrNoLeader
	}
	leader := callmark.Leader{Store: newApprovalDesk(r)}
	return leader.Mark(ctx, cluster.Peer{ID: "n", Role: string(raftfsm.RoleVoter)}, request)
}

func (r *rig) readMarks(context.Context) error {
	r.markLeader.reads.Add(1)
	r.markLeader.gate.pass()
	if r.markLeader.isAway.Load() {
		return cluster.ErrNoLeader
	}
	return nil
}

func (r *rig) wantLeaderRequests(writes, reads int32) {
	r.t.Helper()
	if gotWrites, gotReads := r.markLeader.writes.Swap(0), r.markLeader.reads.Swap(0); gotWrites != writes || gotReads != reads {
		r.t.Errorf("the leader got %d writes and %d reads, want %d and %d", gotWrites, gotReads, writes, reads)
	}
}

// sendAfter returns a rule that denies the tool u/send after the use of some tools.
func sendAfter(within time.Duration, tools ...string) raftfsm.PolicyRule {
	after := &raftfsm.PolicyAfter{Tools: tools, WithinMillis: within.Milliseconds()}
	return raftfsm.PolicyRule{Deny: true, Everyone: true, Tools: []string{"u/send"}, After: after}
}

func (r *rig) restrict(name string, isShadow bool, rules ...raftfsm.PolicyRule) {
	stored := raftfsm.Policy{Name: name, Rules: rules, Cedar: policy.RulesToCedar(rules), Shadow: isShadow}
	r.apply(&raftfsm.PutPolicy{Time: time.Now().UnixMilli(), Policy: stored})
}

func TestRuleAppliesToOneCallerForItsWindowAfterACall(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		c.restrict("rule", false, sendAfter(time.Minute, "u/read"))
		c.call("send").wants(`"result"`)
		c.call("t").wants(`"result"`)
		c.call("send").wants(`"result"`)
		read := time.Now()
		c.call("read").wants(`"result"`)
		until := read.Add(66 * time.Second).UTC().Format(time.RFC3339)
		c.call("send").wants(`"code":1001`, "forbidden by policy rule until "+until+", because of an earlier use of the tool u/read")
		records := c.recorded(auditrecord.KindUse, "tools/call")
		if last := records[len(records)-1]; last.After != "u/read" || strings.Contains(last.Reason, "u/read") {
			t.Errorf("the record has the earlier call %q and the reason %q, want u/read in only the first", last.After, last.Reason)
		}
		c.agentToken("A", "u").initialize().call("send").wants(afterEarlierCall)
		c.agent("B", "u").call("send").wants(`"result"`)
		c.call("t").wants(`"result"`)
		time.Sleep(time.Until(read.Add(65 * time.Second)))
		c.call("send").wants(afterEarlierCall)
		c.call("send").wants(`"result"`)
	})
}

func TestGuardedToolStaysListed(t *testing.T) {
	eachWay(t, func(_ *testing.T, _ *server, c caller) {
		rule := sendAfter(time.Minute, "u/read")
		rule.Tools = []string{"u/t"}
		c.restrict("rule", false, rule)
		c.call("read").wants(`"result"`)
		c.ask("tools/list", "").wants(`t","inputSchema"`)
		c.call("t").wants(afterEarlierCall)
	})
}

func TestRefusedCallLeavesNoMarkButAFailedOneDoes(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		r.restrict("rule", false, sendAfter(time.Minute, "u/read*"))
		r.policy("no", `forbid (principal, action, resource == Tool::"u/read_all");`)
		c.call("read_all").wants(`"code":1001`)
		c.call("send").wants(`"result"`)
		s.down.Store(true)
		c.call("read").wants("connection refused")
		s.down.Store(false)
		c.call("send").wants(afterEarlierCall)
	})
}

func TestOnlyTheCallsThatARuleNamesAskTheLeader(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.restrict("rule", false, sendAfter(100*time.Second, "u/read"))
		c.call("t").wants(`"result"`)
		c.ask("tools/list", "").wants(`"result"`)
		r.wantLeaderRequests(0, 0)
		c.call("send").wants(`"result"`)
		r.wantLeaderRequests(0, 1)
		for range 100 {
			c.call("read")
			c.call("read").wants(`"result"`) // takes a second
		}
		r.wantLeaderRequests(10, 0)
		c.call("send").wants(afterEarlierCall)
		r.wantLeaderRequests(0, 0)
	})
}

func TestLateDataBeginsTheWindowAgain(t *testing.T) {
	for name, message := range map[string]string{
		"a result": "done", "progress": `"method":"notifications/progress","params":{"progressToken":1,"progress":1}`, "a log": logged("x"),
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(_ *testing.T, s *server, c caller) {
				tool := map[bool]string{true: "waiting", false: "streaming"}[message == "done"]
				c.restrict("rule", false, sendAfter(10*time.Second, "u/"+tool))
				call := c.call(tool)
				time.Sleep(12 * time.Second)
				c.call("send").wants(`"result"`)
				s.send("running", message)
				call.read()
				c.call("send").wants(afterEarlierCall)
			})
		})
	}
}

func TestResultOfATaskBeginsTheWindowAgain(t *testing.T) {
	inEachLegacySession(t, beginTasks, func(_ *testing.T, _ *server, c caller) {
		c.restrict("rule", false, sendAfter(10*time.Second, "u/t"))
		task := c.beginTask()
		time.Sleep(12 * time.Second)
		c.call("send").wants(`"result"`)
		c.ask("tasks/result", task).wants(`"result"`)
		c.call("send").wants("an earlier use of the tool u/t")
	})
}

func TestMessageOutsideACallIsDroppedOrRenewsExistingMarks(t *testing.T) {
	inEachLegacySession(t, nil, func(_ *testing.T, s *server, c caller) {
		c.restrict("rule", false, sendAfter(3*time.Minute, "u/read"))
		stream := c.listen()
		c.call("t").wants(`"result"`)
		s.send("", logged("before any read"))
		stream.wants("before any read")
		c.call("send").wants(`"result"`)
		c.call("read").wants(`"result"`)
		s.send("", logged("right after the read"))
		stream.wants("right after the read")
		time.Sleep(210 * time.Second)
		s.send("", logged("the salary"))
		s.send("", `"method":"notifications/tools/list_changed"`)
		stream.wants("list_changed", "!the salary")
		c.call("send").wants(`"result"`)
		s.send("", `"method":"notifications/elicitation/complete","params":{"elicitationId":"the salary"}`)
		stream.wants("elicitation/complete")
		c.call("send").wants(afterEarlierCall)
	})
}

func TestPromptsAndResourcesSetOffARule(t *testing.T) {
	for name, c := range map[string]struct{ method, params, want string }{
		"prompt":         {"prompts/get", `"name":"review"`, "the prompt u/review"},
		"resource":       {"resources/read", `"uri":"file:///hr/pay"`, "the resource u/file:///hr/pay"},
		"disguised URI":  {"resources/read", `"uri":"file:///public/../hr/pay"`, "the resource u/file:///hr/pay"},
		"very long URI":  {"resources/read", `"uri":"file:///hr/` + strings.Repeat("x", 300) + `"`, "the server u"},
		"other resource": {"resources/read", `"uri":"file:///public/menu"`, `"result"`},
		"completion": {
			"completion/complete", `"ref":{"type":"ref/prompt","name":"review"},"argument":{"name":"who","value":"a"}`, "the prompt u/review",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				r.upstream("u", &server{modern: true})
				rule := sendAfter(time.Minute)
				rule.After.Prompts = []string{"u/review"}
				rule.After.Resources = []string{"u/file:///hr/*"}
				r.restrict("rule", false, rule)
				client := r.agent("A", "u")
				client.ask(c.method, c.params).wants(`"result"`)
				client.call("send").wants(c.want)
			})
		})
	}
}

func TestUpdateOfAResourceSetsOffARule(t *testing.T) {
	eachEra(t, func(_ *testing.T, r *rig, modern bool) {
		s, c := r.upstream("u", &server{modern: modern}), r.agent("A", "").initialize()
		rule := sendAfter(time.Minute)
		rule.After.Resources = []string{"u/x://a"}
		r.restrict("rule", false, rule)
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://a"`).wants(`"result"`)
		c.call("send").wants(`"result"`)
		s.send("", updated("x://a"))
		stream.wants("resources/updated")
		c.call("send").wants("the resource u/x://a")
	})
}

func TestRuleFailsClosedWithoutALeader(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.restrict("rule", false, sendAfter(10*time.Second, "u/waiting", "u/read"))
		running := c.call("waiting")
		time.Sleep(12 * time.Second)
		c.markLeader.isAway.Store(true)
		c.call("read").wants(`"code":1002`, "was not made")
		c.call("send").wants(`"code":1002`, "was not made")
		wantCalls(t, s, 1)
		s.send("running", "done")
		running.wants("withheld", "may have run", `!"done"`, "!1002")
		c.call("t").wants(`"result"`)
	})
}

func TestRuleInShadowModeNeitherFailsNorDelaysACall(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.restrict("rule", true, sendAfter(time.Minute, "u/read"))
		r.markLeader.gate.lock()
		c.call("read").wants(`"result"`)
		c.call("send").wants(`"result"`)
		r.markLeader.gate.unlock()
		time.Sleep(time.Second)
		c.call("send").wants(`"result"`)
		r.wantLeaderRequests(1, 0)
		if last := r.recorded(auditrecord.KindUse, "tools/call")[2]; !strings.HasPrefix(last.Shadow, "would be denied") ||
			last.After != "u/read" {
			t.Errorf("the record says %q after %q, want that the call would be denied after u/read", last.Shadow, last.After)
		}
	})
}

func TestEditOfARuleForgetsNoCall(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.restrict("rule", false, sendAfter(time.Hour, "u/read"))
		c.call("read").wants(`"result"`)
		time.Sleep(time.Minute)
		c.call("read").wants(`"result"`) // the first mark covers this call
		r.restrict("rule", false, sendAfter(10*time.Second, "u/re*"))
		c.call("send").wants(afterEarlierCall)
		time.Sleep(10 * time.Second)
		c.call("send").wants(`"result"`)
		r.apply(&raftfsm.DeletePolicy{Name: "rule"})
		r.restrict("longer", false, sendAfter(24*time.Hour, "u/*"))
		c.call("send").wants("an earlier use of the tool u/read")
	})
}

func TestMarkCoversTheWholeServerBeyondTheBound(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.restrict("rule", false, sendAfter(time.Hour, "u/read*"))
		for i := range 2 * raftfsm.MaxMarks {
			c.call(fmt.Sprint("read", i))
		}
		r.wantLeaderRequests(raftfsm.MaxMarks+1, 0)
		r.restrict("rule", false, sendAfter(time.Hour, fmt.Sprint("u/read", 2*raftfsm.MaxMarks-1)))
		c.call("send").wants("an earlier use of the server u")
	})
}

func TestRefusalConcealsAServerThatTheCallerMayNotUse(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		r.upstream("payroll", &server{modern: true})
		r.restrict("rule", false, sendAfter(time.Minute, "payroll/*"))
		r.agent("A", "payroll").call("read").wants(`"result"`)
		r.policy("no", `forbid (principal, action, resource in Upstream::"payroll");`)
		r.agentToken("A", "u").call("send").wants("because of an earlier call", "!payroll")
	})
}

func TestApprovalLetsOneGuardedCallThroughAndNamesTheEarlierCall(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		rule := sendAfter(time.Hour, "u/read")
		rule.Approval = &raftfsm.PolicyApproval{By: "leads", Unless: []raftfsm.PolicyArgument{{Name: "to", Like: "*@corp.example"}}}
		c.restrict("rule", false, rule)
		const toStranger = `"arguments":{"to":"x@elsewhere.example"}`
		c.call("send", toStranger).wants("elsewhere")
		c.call("read").wants(`"result"`)
		c.call("send", `"arguments":{"to":"ann@corp.example"}`).wants("ann@corp")
		call := c.call("send", toStranger)
		call.wants("!result")
		if details, err := d.service.Details(d.pending()[0]); err != nil || details.After.Item.String() != "u/read" {
			t.Errorf("the approver gets the earlier call %+v (%v), want u/read", details.After, err)
		}
		d.decide(true, "")
		call.wants("elsewhere", "!isError")
		again := c.call("send", toStranger)
		time.Sleep(20 * time.Second)
		again.wants("needs approval by role leads because of an earlier use of the tool u/read")
		wantCalls(t, s, 4)
	})
}

func TestLateErrorBeginsTheWindowAgain(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true, intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if !strings.Contains(string(m.Params), `"read"`) {
				return false
			}
			time.Sleep(12 * time.Second)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32602,"message":"the salary"}}`, m.ID)
			return true
		}})
		r.restrict("rule", false, sendAfter(10*time.Second, "u/read"))
		c := r.agent("A", "u")
		call := c.call("read")
		time.Sleep(12 * time.Second)
		call.wants("the salary")
		c.call("send").wants(afterEarlierCall)
	})
}
