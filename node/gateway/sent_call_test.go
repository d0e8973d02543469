package gateway

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSentCallOutlivesItsTokenByAnHourAtMost_Long(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, s *server, c caller) {
		call := c.call("streaming")
		time.Sleep(tokenLifetime + access.ExpiryGrace - time.Second)
		if call.ended.Load() {
			t.Fatalf("the call has ended before the hour was over: %s", call.read())
		}
		c.call("t").wantsStatus(http.StatusUnauthorized)
		time.Sleep(time.Second)
		call.wants(`"code":1001`, "expired", "may have run")
		if open := s.openStreams(); open != 0 {
			t.Errorf("%d requests are still open at the upstream, want none", open)
		}
	})
}

func TestCallRefusedBeforeItRanIsNotResentAfterItsTokenExpires(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		if s.modern {
			return
		}
		s.intercept = onCall(func(w http.ResponseWriter, r *http.Request, _ serverMessage) {
			time.Sleep(3 * time.Second)
			s.restart()
			http.NotFound(w, r)
		})
		time.Sleep(tokenLifetime - time.Second)
		call := c.call("t")
		time.Sleep(5 * time.Second)
		call.wantsStatus(http.StatusUnauthorized).wants("!may have run")
		if got := s.count("tools/call"); got != 1 {
			t.Errorf("the upstream received %d calls, want 1", got)
		}
	})
}

func TestSessionKeepsServingARunningCallAfterItsTokenExpires(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		body, header := c.request("7", "tools/call", `"name":"u__streaming"`)
		call := c.send(http.MethodPost, body, header)
		time.Sleep(tokenLifetime + time.Minute)
		c.token = r.agentToken("A", "").token

		// The upstream sends a ping in its session "2", in which the call runs. Session "1" is the one that the gateway uses for lists.
		s.send("2", `"id":"heartbeat","method":"ping"`)
		s.send("2", question)
		c.send(http.MethodPost, `{"jsonrpc":"2.0","id":"`+call.member("id")+`","result":{"action":"accept"}}`, http.Header{}).read()
		c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}`, http.Header{}).read()
		for _, want := range []string{"heartbeat", "accept", "notifications/cancelled"} {
			if got := s.responses(); !strings.Contains(got, want) {
				t.Errorf("the upstream received %q, want %q", got, want)
			}
		}
		if open := s.openStreams(); open != 0 {
			t.Errorf("%d requests of the expired token are open after its last call, want none", open)
		}
	})
}

func TestCallWaitingForInputCanBeContinuedWithANewTokenAfterTheOldOneExpires(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u")
		call := c.call("streaming")
		s.send("running", question)
		input := `"requestState":"` + call.member("requestState") + `","inputResponses":{"upstream":{"action":"accept"}}`
		time.Sleep(tokenLifetime)
		c.call("streaming", input).wantsStatus(http.StatusUnauthorized)
		c = r.agentToken("A", "u")
		call = c.call("streaming", input)
		s.send("running", "done")
		call.wants(`"done"`)
		c.call("streaming", input).wants("no longer waits", "may have run")
	})
}

func TestNextCallSucceedsAfterTheUpstreamLosesItsSessionDuringACall(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		if s.modern {
			return
		}
		s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			session := r.Header.Get(mcp.HeaderSession)
			isLost := m.ID != nil && session != "" && !s.knows(session)
			if isLost {
				writeSessionLost(w, m)
			}
			return isLost
		}
		c.call("t").wants(`"result"`)
		s.restart()
		c.call("t").wantsStatus(http.StatusOK).wants(`"code":-32001`, "Session not found; the call may have run")
		c.call("t").wants(`"result"`)
	})
}

func TestUpstreamErrorPromptsARetryOnlyIfTheCallDidNotRun(t *testing.T) {
	for name, test := range map[string]struct {
		status, code int
		message      string
		// isRefusal is true if, under MCP 2026-07-28, this error guarantees that the tool did not run.
		isRefusal bool
	}{
		"the tool found nothing":        {http.StatusNotFound, -32000, "no such order", false},
		"the tool quotes another error": {http.StatusBadRequest, mcp.CodeInvalidParams, "Unauthorized", false},
		"the id follows a stack trace":  {http.StatusNotFound, -32000, strings.Repeat("at refund ", 8000), false},
		"header mismatch":               {http.StatusBadRequest, mcp.CodeHeaderMismatch, "no", true},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, m serverMessage) {
					w.Header().Set("Content-Type", "application/json")
					w.WriteHeader(test.status)
					fmt.Fprintf(w, `{"jsonrpc":"2.0","error":{"code":%d,"message":%q},"id":%s}`, test.code, test.message, m.ID)
				})
				want := http.StatusOK
				if test.isRefusal && s.modern && c.session == "" {
					want = test.status
				}
				c.call("t").wantsStatus(want).wants(test.message)
				if got := s.count("tools/call"); got != 1 {
					t.Errorf("the upstream received %d calls, want 1", got)
				}
			})
		})
	}
}

func TestHTTPErrorFromAToolIsNotRetriedAndWarnsThatTheCallMayHaveRun(t *testing.T) {
	for status, body := range map[int]string{
		http.StatusNotFound: `{"detail":"Order not found"}`, http.StatusBadRequest: "The checkout session has expired", http.StatusSeeOther: "",
	} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, _ serverMessage) { http.Error(w, body, status) })
				c.call("t").wantsStatus(http.StatusOK).wants("may have run")
				if got := s.count("tools/call"); got != 1 {
					t.Errorf("the upstream received %d calls, want 1", got)
				}
			})
		})
	}
}

func TestCallDeniedAfterAnInputRequestWarnsThatItMayHaveRun(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u")
		call := c.call("streaming")
		s.send("running", question)
		state := `"requestState":"` + call.member("requestState") + `"`
		r.policy("no", `forbid (principal, action, resource == Tool::"u/streaming");`)
		c.call("streaming", state).wants(`"code":1001`, "may have run")
	})
}

func TestClientIsNotAskedToRetryACallThatMayHaveRunOnAnOlderNode(t *testing.T) {
	for status, code := range map[int]string{http.StatusUnauthorized: "1001", http.StatusServiceUnavailable: "1003"} {
		withRig(t, func(_ *testing.T, r *rig) {
			r.upstream("u", &server{modern: true})
			r.moveToAnotherRegion()
			r.gateway.cfg.Peers = &twoNodes{rig: r, near: func(*http.Request) (*http.Response, error) {
				const problem = `{"detail":"ended; the call may have run: check its effects before you repeat it"}`
				header := http.Header{"Content-Type": {"application/problem+json"}}
				return &http.Response{StatusCode: status, Header: header, ContentLength: -1, Body: io.NopCloser(strings.NewReader(problem))}, nil
			}}
			r.agent("A", "u").call("t").wantsStatus(http.StatusOK).wants(`"code":`+code, `"ended; the call may have run`, "!repeat it;")
		})
	}
}

func TestErrorResultOfAnInterruptedCallHasExactlyOneWarningThatItMayHaveRun(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		c.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, RefusalsAsResults: true}})
		call := c.call("waiting")
		c.revoke(raftfsm.RevokeToken, c.tokenID)
		if got := call.read(); !strings.Contains(got, `"isError":true`) || strings.Count(got, "may have run") != 1 {
			t.Errorf("received %q, want a failed result with one warning", got)
		}
	})
}
