package gateway

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestHTTPErrorsCountAgainstUpstreamHealthUnlessTheyMayBeSpecificToOneUser(t *testing.T) {
	for _, c := range []struct {
		status   int
		eachUser bool
		want     []credential.CallOutcome
	}{
		{http.StatusUnauthorized, false, []credential.CallOutcome{credential.CallRejected}},
		{http.StatusForbidden, false, []credential.CallOutcome{credential.CallFailed}},
		{http.StatusForbidden, true, nil},
		{http.StatusTooManyRequests, false, []credential.CallOutcome{credential.CallFailed}},
		{http.StatusTooManyRequests, true, []credential.CallOutcome{credential.CallFailedForCaller}},
		{http.StatusBadGateway, true, []credential.CallOutcome{credential.CallFailed}},
	} {
		var got []credential.CallOutcome
		observer := CallObserver(func(_ *raftfsm.Upstream, call credential.Call) { got = append(got, call.Outcome) })
		req := &pipeline.Request{
			Caller:   identity.Caller{Agent: &raftfsm.Agent{Name: "A"}},
			Upstream: &raftfsm.Upstream{Name: "crm", Grant: raftfsm.GrantStatic, EachUser: c.eachUser},
			Message:  &mcp.Message{Kind: mcp.Request, Method: "tools/call"},
		}
		resp := &http.Response{StatusCode: c.status, Body: http.NoBody}
		failure := &pipeline.Error{Status: pipeline.UpstreamError, Err: upstream.CheckResponse(resp)}
		observer.observe(req, &pipeline.Outcome{IsUse: true}, failure)
		if !slices.Equal(got, c.want) {
			t.Errorf("status %d with eachUser %t has the outcomes %v, want %v", c.status, c.eachUser, got, c.want)
		}
	}
}

func TestRequestsAnsweredByTheGatewayDoNotMarkTheUpstreamHealthy(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var observed atomic.Int32
		r.gateway.cfg.Calls = func(*raftfsm.Upstream, credential.Call) { observed.Add(1) }
		s := r.upstream("u", &server{modern: true})
		c := r.agent("A", "u").initialize()
		s.down.Store(true)
		observed.Store(0)
		c.ask("ping", "").wants(`"result"`)
		c.ask("logging/setLevel", `"level":"info"`).wants(`"result"`)
		c.ask("resources/subscribe", `"uri":"x://a"`).wants(`"result"`)
		if c.call("t").wants(`"code":1003`); observed.Load() != 1 {
			t.Errorf("%d requests count towards the upstream's health, want only the call", observed.Load())
		}
	})
}

func TestOnlyACancellationAfterALongWaitPutsTheUpstreamInDoubt(t *testing.T) {
	for wait, want := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		eachSession(t, func(t *testing.T, s *server, c caller) {
			var isInDoubt atomic.Bool
			c.gateway.cfg.Calls = func(_ *raftfsm.Upstream, call credential.Call) {
				isInDoubt.Store(call.Outcome == credential.CallInDoubt)
			}
			s.intercept = func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
				if m.Method == "tools/call" {
					<-r.Context().Done()
				}
				return m.Method == "tools/call"
			}
			call := c.callWithID("1", "t", "")
			time.Sleep(wait)
			c.cancel("1").read()
			if call.read(); isInDoubt.Load() != want {
				t.Errorf("after %s, in doubt = %t, want %t", wait, isInDoubt.Load(), want)
			}
		})
	}
}

const (
	internalErrorReply = `{"jsonrpc":"2.0","id":$ID,"error":{"code":-32603,"message":"its own words"}}`
	failedResultReply  = `{"jsonrpc":"2.0","id":$ID,"result":{"isError":true,"content":[{"type":"text","text":"its own words"}]}}`
)

// failMethod makes the server s answer an MCP method with the given HTTP status and body, and "Retry-After: 37". It replaces $ID in the
// body with the request's id.
func failMethod(s *server, method string, status int, body string) {
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method == method {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Retry-After", "37")
			w.WriteHeader(status)
			_, _ = io.WriteString(w, strings.ReplaceAll(body, "$ID", string(m.ID)))
		}
		return m.Method == method
	}
}

func TestOnlyErrorsThatConcernEveryCallerAffectUpstreamHealthImmediately(t *testing.T) {
	for name, test := range map[string]struct {
		method string
		status int
		body   string
		want   credential.CallOutcome
	}{
		"a tool throws":             {"tools/call", 200, internalErrorReply, credential.CallFailedForCaller},
		"with status 500":           {"tools/call", 500, internalErrorReply, credential.CallFailedForCaller},
		"with status 503":           {"tools/call", 503, internalErrorReply, credential.CallFailed},
		"the shared list fails":     {"tools/list", 200, internalErrorReply, credential.CallFailed},
		"shared quota, as an error": {"tools/call", 429, internalErrorReply, credential.CallFailed},
		"shared quota, as a result": {"tools/call", 429, failedResultReply, credential.CallFailed},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				var last atomic.Pointer[credential.Call]
				c.gateway.cfg.Calls = func(_ *raftfsm.Upstream, call credential.Call) { last.Store(&call) }
				failMethod(s, test.method, test.status, test.body)
				if test.method == "tools/call" {
					c.call("t").read()
				} else {
					c.ask(test.method, "").read()
				}
				if got := last.Load(); got == nil || got.Outcome != test.want || got.Agent != "A" {
					t.Errorf("observed %+v, want the outcome %d for agent A", got, test.want)
				}
			})
		})
	}
}

func TestRefusedKeyIsAFaultOnlyIfTheUpstreamCannotTellCallersApart(t *testing.T) {
	for name, passed := range map[string][]string{"shared": nil, "with the caller's header": {"X-Tenant"}} {
		u := &raftfsm.Upstream{Name: "u", Grant: raftfsm.GrantStatic, PassHeaders: passed}
		refusal := &pipeline.Error{Err: pipeline.ErrCredentialRefused}
		if got, _ := judgeFailure(&pipeline.Request{Upstream: u}, &pipeline.Outcome{}, refusal); got.IsFault != (passed == nil) {
			t.Errorf("%s: IsFault is %t, want %t", name, got.IsFault, passed == nil)
		}
	}
}

func TestOnlyTheUpstreamsOwnFailuresAreFaults(t *testing.T) {
	const otherErrorReply = `{"jsonrpc":"2.0","id":$ID,"error":{"code":-32000,"message":"its own words"}}`
	for name, test := range map[string]struct {
		status  int // 0 refuses the connection
		body    string
		isFault bool
	}{
		"no connection":          {0, "", true},
		"a crash":                {500, "oops", true},
		"a proxy's error":        {502, "{}", true},
		"unavailable, as a call": {503, otherErrorReply, true},
		"a tool throws":          {500, internalErrorReply, false},
		"a tool fails":           {200, failedResultReply, false},
		"a key is missing":       {401, "{}", true},
		"no endpoint":            {404, "not found", true},
		"a quota":                {429, "{}", false},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				var hasFault atomic.Bool
				c.gateway.cfg.Calls = func(_ *raftfsm.Upstream, call credential.Call) { hasFault.CompareAndSwap(false, call.IsFault) }
				failMethod(s, "tools/call", test.status, test.body)
				s.down.Store(test.status == 0)
				if c.call("t").read(); hasFault.Load() != test.isFault {
					t.Errorf("a fault was reported: %t, want %t", hasFault.Load(), test.isFault)
				}
			})
		})
	}
}

func TestFailedStreamOrOptionalMethodIsNoFault(t *testing.T) {
	for method, want := range map[string]bool{
		"tools/list": true, "tools/call": true, "prompts/list": false, "subscriptions/listen": false,
		"tasks/get": false, "tasks/result": false, "tasks/cancel": false, "example.com/search": false,
	} {
		var got credential.Call
		req := &pipeline.Request{
			Caller: identity.Caller{Agent: &raftfsm.Agent{Name: "A"}}, Upstream: &raftfsm.Upstream{Name: "crm", Grant: raftfsm.GrantNone},
			Message: &mcp.Message{Kind: mcp.Request, Method: method},
		}
		observer := CallObserver(func(_ *raftfsm.Upstream, call credential.Call) { got = call })
		observer.observe(req, &pipeline.Outcome{IsUse: true}, pipeline.UpstreamFailure(req, io.ErrUnexpectedEOF, ""))
		if got.Outcome != credential.CallFailed || got.IsFault != want {
			t.Errorf("a broken %s is %+v, want a failed call with IsFault %t", method, got, want)
		}
	}
}

func TestListThatTimesOutAtTheMergedEndpointIsAFault(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var hasFault atomic.Bool
		r.gateway.cfg.Calls = func(_ *raftfsm.Upstream, call credential.Call) { hasFault.CompareAndSwap(false, call.IsFault) }
		r.upstream("u", &server{modern: true}).intercept = func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if m.Method == "tools/list" {
				<-r.Context().Done()
			}
			return m.Method == "tools/list"
		}
		r.agent("A", "").ask("tools/list", "").read()
		time.Sleep(3 * time.Minute)
		if !hasFault.Load() {
			t.Error("no fault was reported, want one for the timeout")
		}
	})
}

func TestErrorTextTellsTheModelHowLongToWaitBeforeRetrying(t *testing.T) {
	for name, test := range map[string]struct {
		status     int
		body, want string
	}{
		"no message":    {429, `{}`, "!may have run"},
		"unavailable":   {503, `{}`, "may have run"},
		"error":         {429, internalErrorReply, "its own words"},
		"failed result": {429, failedResultReply, "its own words"},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				failMethod(s, "tools/call", test.status, test.body)
				call := c.call("t")
				call.wantsStatus(http.StatusOK).wants("wait 37s", test.want)
				if got := call.header.Get("Retry-After"); got != "" {
					t.Errorf("the client got Retry-After: %s, want no header that invites a repeat", got)
				}
				wantCalls(t, s, 1)
			})
		})
	}
	t.Run("handshake", func(t *testing.T) {
		withRig(t, func(_ *testing.T, r *rig) {
			failMethod(r.upstream("u", &server{}), "initialize", http.StatusTooManyRequests, internalErrorReply)
			r.agent("A", "").call("t").wants("wait 37s")
		})
	})
}
