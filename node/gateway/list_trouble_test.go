package gateway

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newRefusingServer returns a server that rejects tools/list with the HTTP status in the variable status, or succeeds while that is 0. If
// isJSON is true, the rejection is marked as JSON, and so is read as a JSON-RPC error.
func newRefusingServer(modern, isJSON bool, status *atomic.Int32) *server {
	s := &server{modern: modern, pages: map[string]string{"": `"tools":[` + tool("kept") + "," + tool("secret") + `]`}}
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method != "tools/list" || status.Load() == 0 {
			return false
		}
		if isJSON {
			w.Header().Set("Content-Type", "application/json")
		}
		w.WriteHeader(int(status.Load()))
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32000,"message":"no"}}`, m.ID)
		return true
	}
	return s
}

func TestLastGoodListIsServedOnlyDuringAnOutage(t *testing.T) {
	for _, way := range []struct{ isJSON, isRemote bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", way), func(t *testing.T) {
			eachEra(t, func(_ *testing.T, r *rig, modern bool) {
				var status atomic.Int32
				s, c := r.upstream("u", newRefusingServer(modern, way.isJSON, &status)), r.lastingAgent("A")
				if way.isRemote {
					r.moveToAnotherRegion()
				}
				list := func(with int32) *received {
					status.Store(with)
					return c.ask("tools/list", "")
				}
				list(0).wants("u__secret", "!outdated")
				r.policy("secret", `forbid (principal, action, resource == Tool::"u/secret");`)
				list(429).wants("u__kept", "!secret", "sallyport/outdated", "!unavailable", `"ttlMs":0`)
				time.Sleep(9 * time.Minute)
				list(502).wants("u__kept")
				time.Sleep(time.Minute)
				list(502).wants("!u__kept", "unavailable")
				for _, refusal := range []int32{401, 403} {
					list(0).wants("u__kept", "!outdated")
					list(refusal).wants("!u__kept")
					list(503).wants("!u__kept")
				}
				list(0).wants("u__kept")
				s.down.Store(true)
				// Fail often enough to open the circuit breaker. The last good tool list must be served both before and after that.
				for range 8 {
					list(0).wants("u__kept", "outdated")
				}
			})
		})
	}
}

func TestToolSearchWarnsWhenItUsesAnOutdatedToolList(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var status atomic.Int32
		r.upstream("u", newRefusingServer(true, false, &status))
		c := r.lastingAgent("A").searching()
		c.find("kept").wants("u__kept", "!outdated")
		status.Store(http.StatusBadGateway)
		time.Sleep(2 * time.Minute)
		c.find("kept").wants("u__kept", "sallyport/outdated", "!unavailable")
	})
}

func TestCachedToolListIsNotUsedAsAFallbackOnceItCannotBeTrusted(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"another URL": func(r *rig) { r.upstream("u", &server{}).down.Store(true) },
		"a revoked credential": func(r *rig) {
			r.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectGateway))
		},
		"a stale node": func(r *rig) { r.stale.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s, c := r.upstream("u", &server{modern: true}), r.agent("A", "")
				r.edit(func(u *raftfsm.Upstream) { u.URL += "/first" })
				r.storeCredential()
				c.ask("tools/list", "").wants("u__t")
				s.down.Store(true)
				c.ask("tools/list", "").wants("u__t")
				if tools, err := r.gateway.ListTools(t.Context(), "u", ""); err == nil {
					t.Errorf("an administrator got %d tools, want the failure", len(tools))
				}
				change(r)
				c.ask("tools/list", "").wants("!u__t")
			})
		})
	}
}

// within sleeps for the given time, and fails the test unless the response is complete by then.
func (a *received) within(limit time.Duration) *received {
	a.t.Helper()
	time.Sleep(limit)
	if !a.ended.Load() {
		a.t.Errorf("there is no response after %s", limit)
	}
	return a
}

func TestHangingUpstreamDoesNotMakeClientsTimeOut(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("well", &server{modern: true})
		r.upstream("u", &server{intercept: func(_ http.ResponseWriter, r *http.Request, _ serverMessage) bool {
			<-r.Context().Done()
			return true
		}})
		c := r.lastingAgent("A")
		c.ask("server/discover", "").within(2100*time.Millisecond).wants("unavailable", `"subscribe":true`, `"logging"`, `"completions"`)
		// The request to the hanging upstream continues in the background. Wait until the gateway regards that upstream as slow, so that the next
		// list barely waits for it.
		time.Sleep(time.Second)
		c.ask("tools/list", "").within(600 * time.Millisecond).wants("well__t")
		time.Sleep(5 * time.Minute)
		c.ask("tools/list", "").within(4100 * time.Millisecond).wants("well__t")
		c.ask("prompts/list", "").within(600 * time.Millisecond).wants("unavailable")
	})
}

func TestSlowUpstreamHandshakeDoesNotShortenTheTimeoutForListingTools(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true, intercept: func(http.ResponseWriter, *http.Request, serverMessage) bool {
			time.Sleep(1500 * time.Millisecond)
			return false
		}})
		c := r.agent("A", "")
		c.ask("server/discover", "").within(2100 * time.Millisecond).wants("unavailable")
		c.ask("tools/list", "").within(2 * time.Second).wants("u__t")
	})
}

func TestCachedListsDoNotCountTowardsTheUpstreamsRateLimit(t *testing.T) {
	for _, endpoint := range []string{"", "u"} {
		withRig(t, func(_ *testing.T, r *rig) {
			r.upstream("u", cacheable(new(atomic.Int32)))
			r.edit(func(u *raftfsm.Upstream) { u.Limits.PerMinute = 2 })
			c := r.agent("A", endpoint)
			for range 5 {
				c.ask("tools/list", "").wants("t0", "!outdated")
			}
			c.call("t0").wants("session ")
			// The limit of two requests is now used up, by the one uncached list and the first call. So this call gets the rate limit error, 1005.
			c.call("t0").wants(`"code":1005`)
		})
	}
}

func TestRevokingTheCallerOfASharedFetchDoesNotFailOtherCallers(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", newListServer(true, func(r *http.Request, _ int32) string {
			_ = retry.Sleep(r.Context(), time.Second)
			return tool("t")
		}))
		r.agent("A", "").ask("tools/list", "")
		waiting := r.agent("B", "").ask("tools/list", "")
		r.revoke(raftfsm.RevokeAgent, "A")
		waiting.within(3*time.Second).wants("u__t", "!revoked")
	})
}

// panickingReporter panics when it is given the tools of the upstream "u", to simulate a bug in the code that processes tool lists.
type panickingReporter struct{ *rig }

func (panickingReporter) Seen(u *raftfsm.Upstream, _ []raftfsm.Tool, _ []string, _ *http.Request) {
	if u.Name == "u" {
		panic("injected")
	}
}

func TestPanicWhileListingOneUpstreamsToolsDoesNotAffectOtherUpstreams(t *testing.T) {
	eachEra(t, func(_ *testing.T, r *rig, modern bool) {
		r.config.Tools = panickingReporter{r}
		r.reconfigure()
		r.upstream("u", &server{modern: modern})
		r.upstream("well", &server{modern: modern})
		c := r.agent("A", "")
		c.ask("tools/list", "").wants("well__t", "!u__t", "a bug in Sallyport", "!injected")
		c.call("t").wants("session ")
	})
}

func TestToolListThatArrivesLateIsDiscardedIfANewerRequestGot403(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var status atomic.Int32
		s, c := r.upstream("u", newRefusingServer(true, false, &status)), r.agent("A", "")
		refuse := s.intercept
		s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			isRefused := refuse(w, r, m)
			if !isRefused && m.Method == "tools/list" {
				time.Sleep(20 * time.Second)
			}
			return isRefused
		}
		c.ask("tools/list", "").within(15 * time.Second)
		status.Store(http.StatusForbidden)
		c.ask("tools/list", "").within(10 * time.Second).wants("403")
		c.ask("tools/list", "").wants("!u__kept")
	})
}
