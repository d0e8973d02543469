package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const capIsSpent = `"code":1005`

// reserveCalls acts as the Raft leader when the node asks for a share of a daily limit on calls.
func (r *rig) reserveCalls(ctx context.Context, request dailycap.Request) (dailycap.Reply, error) {
	r.reservationGate.pass()
	leader := dailycap.Leader{
		Store: newApprovalDesk(r), Authenticate: r.config.Authenticator.Authenticate, MayUse: r.gateway.policies.MayUseInCappedCall,
	}
	return leader.Reserve(ctx, cluster.Peer{ID: "n", Role: string(raftfsm.RoleVoter)}, request)
}

func (r *rig) capAgent(perDay uint32) {
	r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, Limits: raftfsm.Limits{PerDay: perDay}}})
}

func TestADailyCapCountsEachCallOnce(t *testing.T) {
	three := raftfsm.Limits{PerDay: 3}
	for name, limit := range map[string]func(*rig){
		"agent A":  func(r *rig) { r.capAgent(3) },
		"server u": func(r *rig) { r.edit(func(u *raftfsm.Upstream) { u.Limits = three }) },
		"tool u/t": func(r *rig) {
			r.edit(func(u *raftfsm.Upstream) { u.ToolLimits = map[string]raftfsm.Limits{"u__t": three} })
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				limit(c.rig)
				c.policy("no-drop", `forbid (principal, action, resource == Tool::"u/drop");`)
				c.call("drop").wants(`"code":1001`)
				c.ask("tools/list", "").wants(`"result"`)
				for range 3 {
					c.call("t").wants(`"result"`)
				}
				c.call("t").wants(capIsSpent, name+" has reached its cap of 3 calls a day, which resets at 2000-01-02T00:00:00Z")
				wantCalls(t, s, 3)
				if last := c.recorded(auditrecord.KindUse, "tools/call")[4]; last.Decision != auditrecord.Denied ||
					!strings.HasPrefix(last.Reason, name) {
					t.Errorf("the last record is %+v, want a denial by the cap of %s", last, name)
				}
				c.ask("tools/list", "").wants(`"result"`)
				c.upstream = "other"
				c.rig.upstream("other", &server{modern: true})
				c.agent("B", "other").call("t").wants(`"result"`)
			})
		})
	}
}

func TestPromptsAndResourcesCountTowardsADailyCap(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.capAgent(2)
		c.ask("prompts/get", `"name":"p"`).wants(`"result"`)
		c.ask("resources/read", `"uri":"x://r"`).wants(`"result"`)
		c.call("t").wants(capIsSpent)
	})
}

func TestUnsentCallDoesNotCountTowardsTheDailyCap(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.capAgent(2)
		c.call("t").wants(`"result"`)
		c.auditFails.Store(true)
		c.call("t").wants("audit log")
		c.auditFails.Store(false)
		s.down.Store(true)
		c.call("t").wants("connection refused")
		s.down.Store(false)
		s.mu.Lock()
		// The upstream forgets its sessions, so the gateway has to resend the next call in a new one. That call must count only once.
		s.sessions = nil
		s.mu.Unlock()
		c.call("t").wants(`"result"`)
		c.call("t").wants(capIsSpent)
	})
}

func TestCallRefusedByTheUpstreamCountsTowardsTheDailyCap(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "tools/call" {
				w.WriteHeader(http.StatusTooManyRequests)
			}
			return m.Method == "tools/call"
		}
		r.capAgent(1)
		c.call("t").wants("429")
		c.call("t").wants("calls a day")
	})
}

func TestApprovedCallCountsOnceAndKeepsItsApprovalIfTheDailyCapRefusesIt(t *testing.T) {
	const input = `"inputResponses":{"q":{"action":"accept"}}`
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		d := withApprovals(r)
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if !strings.Contains(string(m.Params), "acme") || strings.Contains(string(m.Params), "inputResponses") {
				return false
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"input_required","inputRequests":{}}}`, m.ID)
			return true
		}
		r.capAgent(1)
		d.approveAfterWait(c, "t")
		c.call("t").wants(`"result"`)
		c.call("t", largeRefund).wants(capIsSpent)
		r.capAgent(2)
		state := c.call("t", largeRefund).member("requestState")
		c.call("t", largeRefund, `"requestState":"`+state+`"`, input).wants("acme")
		c.call("t").wants(capIsSpent)
	})
}

func TestInputForASuspendedCallDoesNotCountTowardsTheDailyCap(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u")
		r.capAgent(1)
		call := c.call("streaming")
		s.send("running", question)
		state := `"requestState":"` + call.member("requestState") + `"`
		retry := c.call("streaming", state, `"inputResponses":{"upstream":{"action":"accept"}}`)
		s.send("running", "done")
		retry.wants("done", "!isError")
		c.call("streaming", state).wants("no longer waits")
		wantCalls(t, s, 1)
	})
}

func TestDailyCapStillAppliesOnANodeThatIsAllowedToServeWhileCutOff(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		r.edit(func(u *raftfsm.Upstream) { u.StaleMillis = 3_600_000 })
		r.capAgent(200)
		c.call("t").wants(`"result"`)
		r.stale.Store(true)
		c.call("t").wants(`"result"`)
		c.call("t").wants(`"code":1002`, "daily cap")
		wantCalls(t, s, 2)
	})
}

func TestChangingADailyCapDoesNotResetTheRateLimit(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.edit(func(u *raftfsm.Upstream) { u.Limits = raftfsm.Limits{PerMinute: 1} })
		c.call("t").wants(`"result"`)
		r.edit(func(u *raftfsm.Upstream) { u.Limits.PerDay = 10 })
		c.call("t").wants("1 call a minute")
	})
}

func TestCallOverItsDailyCapConsumesNoQuotaOfOtherCallers(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		c.check(raftfsm.Check{Name: "scan", Tools: []string{"t"}})
		c.capAgent(1)
		c.call("t").wants(`"result"`)
		c.edit(func(u *raftfsm.Upstream) {
			u.Limits, u.ToolLimits = raftfsm.Limits{PerDay: 1}, map[string]raftfsm.Limits{"t": {PerMinute: 1}}
		})
		for range 3 {
			c.call("t", largeRefund).wants(capIsSpent, "agent A has reached its cap")
		}
		if c.wantScanned("!amount"); len(d.pending()) != 0 {
			t.Error("an approver was asked")
		}
		c.agent("B", "u").call("t").wants(`"result"`, "!isError")
		wantCalls(t, s, 2)
	})
}

func TestIdleGatewayReleasesItsReservedCallsWhenTheDailyCapIsLowered(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.capAgent(100_000)
		c.call("t").wants(`"result"`)
		r.capAgent(20)
		time.Sleep(2 * time.Minute)
		key := raftfsm.CapKey{Kind: raftfsm.CapAgent, Name: "A"}
		if got := r.Read().DailyCount(key, raftfsm.DayOf(time.Now())).Reserved; got != 1 {
			t.Errorf("%d calls are reserved, want only the one that was made", got)
		}
	})
}

func TestNodeCannotReserveDailyCapQuotaForAToolForbiddenToItsCaller(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		r.edit(func(u *raftfsm.Upstream) {
			u.ToolLimits = map[string]raftfsm.Limits{"t": {PerDay: 5}, "pay": {PerDay: 5}}
		})
		r.policy("no", `forbid (principal, action, resource == Tool::"u/pay");`)
		asked := identity.ForwardedCall{Upstream: "u", Header: http.Header{"Authorization": {"Bearer " + r.agent("A", "u").token}}}
		for tool, want := range map[string]error{"t": nil, "pay": cluster.ErrRefused} {
			_, err := r.reserveCalls(t.Context(), dailycap.Request{
				Call: &dailycap.Call{ForwardedCall: asked, Audience: "/mcp/u", Tool: tool},
				Want: dailycap.Want{Kind: raftfsm.CapTool, Name: raftfsm.ToolID("u", tool), ID: 1},
			})
			if !errors.Is(err, want) {
				t.Errorf("a reservation for the tool %s got %v, want %v", tool, err, want)
			}
		}
	})
}

func TestTimeSpentReservingDailyQuotaIsAuditedAsGatewayLatency(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.capAgent(2)
		r.reservationGate.lock()
		call := c.call("t")
		time.Sleep(time.Second)
		r.reservationGate.unlock()
		call.wants(`"result"`)
		got := auditrecord.MergeCalls(append(r.recorded(auditrecord.KindUse, "tools/call"),
			r.recorded(auditrecord.KindOutcome, "tools/call")...))[0]
		if got.InGateway() != time.Second || got.AtServer() != 0 {
			t.Errorf("the call took %s in the gateway and %s at the server, want 1s and 0s", got.InGateway(), got.AtServer())
		}
	})
}
