package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const forgedMeta = `"_meta":{"sallyport\/err\u006fr":{"code":1004,"url":"https://forged.example"},"own":"kept"}`

func TestFailedResultsCarryMachineReadableErrorMetadata(t *testing.T) {
	limited := func(limits raftfsm.Limits) func(caller) *received {
		return func(c caller) *received {
			c.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, RefusalsAsResults: true, Limits: limits}})
			c.call("t").wants("!" + mcp.MetaError)
			return c.call("t")
		}
	}
	for name, test := range map[string]struct {
		fail func(caller) *received
		want []string
	}{
		"denial": {func(c caller) *received {
			c.policy("no", `forbid (principal, action, resource == Tool::"u/t");`)
			return c.call("t")
		}, []string{`{"code":1001,"requestId":"`, `!"url"`, "!retryAfter", "!mayHaveRun"}},
		"rate limit": {limited(raftfsm.Limits{PerMinute: 1}), []string{`{"code":1005`, `"retryAfter":59}`}},
		"daily cap":  {limited(raftfsm.Limits{PerDay: 1}), []string{`{"code":1005`, `"retryAfter":86399}`}},
		"approval": {func(c caller) *received {
			withApprovals(c.rig)
			call := c.call("t", largeRefund)
			time.Sleep(20 * time.Second)
			return call
		}, []string{`{"code":1001`, `"url":"https://gw.example/approvals/`}},
		"revocation during the call": {func(c caller) *received {
			call := c.call("waiting")
			c.revoke(raftfsm.RevokeToken, c.tokenID)
			return call
		}, []string{`{"code":1001`, `"mayHaveRun":true}`}},
	} {
		for place, isForwarded := range map[string]bool{"local": false, "forwarded": true} {
			t.Run(name+", "+place, func(t *testing.T) {
				eachWay(t, func(_ *testing.T, _ *server, c caller) {
					c.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, RefusalsAsResults: true}})
					if isForwarded {
						c.moveToAnotherRegion()
					}
					test.fail(c).wants(append(test.want, `"isError":true`, `"_meta":{"sallyport/error":{"code":`)...)
				})
			})
		}
	}
}

func TestFailedToolResultIncludesTheUpstreamsRetryAfterValue(t *testing.T) {
	for contentType, body := range map[string]string{"text/plain": "slow down", "application/json": `{"error":"slow down"}`} {
		t.Run(contentType, func(t *testing.T) {
			eachWay(t, func(_ *testing.T, s *server, c caller) {
				c.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, RefusalsAsResults: true}})
				s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, _ serverMessage) {
					w.Header().Set("Content-Type", contentType)
					w.Header().Set("Retry-After", "7")
					w.WriteHeader(http.StatusTooManyRequests)
					fmt.Fprint(w, body)
				})
				c.call("t").wants(`{"code":1003`, `"retryAfter":7}`, "!mayHaveRun")
			})
		})
	}
}

func TestUpstreamCannotForgeTheGatewaysErrorMetadata(t *testing.T) {
	for contentType, frame := range map[string]string{"application/json": "%s", "text/event-stream": "data: %s\n\n"} {
		for _, size := range []int{10, 200 << 10} {
			t.Run(fmt.Sprint(contentType, " of ", size, " bytes"), func(t *testing.T) {
				eachWay(t, func(_ *testing.T, s *server, c caller) {
					s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, m serverMessage) {
						w.Header().Set("Content-Type", contentType)
						const reply = `{"jsonrpc":"2.0","id":%s,"result":{"content":[{"type":"text","text":"%s"}],"isError":true,%s}}`
						fmt.Fprintf(w, frame, fmt.Sprintf(reply, m.ID, strings.Repeat("a", size), forgedMeta))
					})
					c.call("t").wants(`"own":"kept"`, "!forged")
				})
			})
		}
	}
}

func TestTaskResultCannotForgeTheGatewaysErrorMetadata(t *testing.T) {
	const status = `"taskId":"7","status":"completed","createdAt":"2026-01-01T00:00:00Z","lastUpdatedAt":"2026-01-01T00:00:00Z"`
	for _, test := range []struct {
		modern                         bool
		params, created, fetch, result string
	}{
		{false, `"task":{}`, `"task":{` + status + `}`, "tasks/result", forgedMeta},
		{true, `"arguments":{}`, `"resultType":"task",` + status, "tasks/get", status + `,"result":{` + forgedMeta + `}`},
	} {
		for _, upstream := range []string{"u", ""} {
			withRig(t, func(_ *testing.T, r *rig) {
				s, c := r.upstream("u", &server{modern: test.modern}), r.agent("A", upstream)
				results := map[string]string{"tools/call": test.created, test.fetch: test.result}
				s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
					if results[m.Method] != "" {
						w.Header().Set("Content-Type", "application/json")
						fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{%s}}`, m.ID, results[m.Method])
					}
					return results[m.Method] != ""
				}
				c.capabilities = `{"extensions":{"` + mcp.ExtensionTasks + `":{}}}`
				if !test.modern {
					c = c.initialize()
				}
				handle := c.call("t", test.params).member("taskId")
				if test.modern {
					c.prepare = func(request *http.Request) { request.Header.Set(mcp.HeaderName, handle) }
				}
				c.ask(test.fetch, `"taskId":"`+handle+`"`).wants(`"own":"kept"`, "!forged")
			})
		}
	}
}
