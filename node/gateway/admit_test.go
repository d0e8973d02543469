package gateway

import (
	"context"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// overloadUpstream uses up an upstream's share of the memory budget, by admitting calls of agent A until one is refused.
func (r *rig) overloadUpstream(upstream string) {
	for payer := r.gateway.Memory().Payer("A", ""); ; {
		if _, err := payer.Admit(budget.Call{Upstream: upstream}); err != nil {
			return
		}
	}
}

func TestCallsToAnOverloadedUpstreamAreRefusedWithoutBeingSent(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.call("t").wants(`"result"`)
		c.overloadUpstream("u")
		before := c.gateway.Memory().Stats().Calls
		refused := c.call("t").wantsStatus(http.StatusServiceUnavailable)
		if got := s.count("tools/call"); got != 1 || refused.header.Get("Retry-After") == "" {
			t.Errorf("the upstream got %d calls and the client %v, want one call and Retry-After", got, refused.header)
		}
		if records := c.recorded(auditrecord.KindUse, "tools/call"); len(records) != 2 || records[1].Decision != auditrecord.Denied {
			t.Errorf("the audit records are %+v, want a use and a denial", records)
		}
		c.agent("B", c.upstream).call("t").wants(`"result"`)
		if got := c.gateway.Memory().Stats().Calls; got != before {
			t.Errorf("calls hold %d bytes after they have ended, want %d", got, before)
		}
	})
}

// The gateway shortens long tool names, and needs the upstream's tool list to resolve them. A call that waits for that list must count
// against the memory budget, or such calls would pile up at a hanging server.
func TestLookupOfAShortenedToolNameIsRefusedAtAnOverloadedUpstream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "")
		r.overloadUpstream("u")
		c.ask("tools/call", `"name":"`+toolname.Listed("u", strings.Repeat("x", 80))+`"`).wantsStatus(http.StatusServiceUnavailable)
		if got := s.count("tools/list"); got != 0 {
			t.Errorf("the upstream was asked for %d lists, want none", got)
		}
	})
}

func TestClientsCanOpenStreamsAndCancelCallsWhileAnUpstreamIsOverloaded(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		call := c.send(http.MethodPost, `{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{"name":"slow"}}`, http.Header{})
		r.overloadUpstream("u")
		c.listen().wantsStatus(http.StatusOK)
		c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}`, http.Header{}).
			wantsStatus(http.StatusAccepted)
		if got := s.responses(); !strings.Contains(got, "notifications/cancelled") || !call.ended.Load() {
			t.Errorf("the upstream got %q, want the cancellation of a call that has ended", got)
		}
	})
}

func TestCallWaitingForClientInputCanResumeEvenIfItsUpstreamIsOverloaded(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u")
		// A node admits its first few calls without reserving memory. Use up that allowance at another upstream, so that the next
		// call has to reserve memory.
		r.overloadUpstream("elsewhere")
		idle := r.gateway.Memory().Stats().Calls
		call := c.call("streaming")
		s.send("running", question)
		state := call.member("requestState")
		charge := r.gateway.Memory().Stats().Calls - idle
		if !call.ended.Load() || charge < budget.CallOverhead {
			t.Fatalf("a suspended call holds %d bytes, want at least %d", charge, budget.CallOverhead)
		}
		r.overloadUpstream("u")
		crowded := r.gateway.Memory().Stats().Calls
		resumed := c.call("streaming", `"requestState":"`+state+`"`, `"inputResponses":{"upstream":{"action":"decline"}}`)
		s.send("running", "done")
		resumed.wants(`"done"`)
		if got := r.gateway.Memory().Stats().Calls; got != crowded-charge {
			t.Errorf("calls hold %d bytes after the resumed call, want %d", got, crowded-charge)
		}
	})
}

// blackHole is a transport that never answers calls of the tool "hang". Like net/http, it keeps their request
// bodies in memory while they wait.
type blackHole struct {
	*rig
	// arrived records the body size in bytes of each call that the transport has left unanswered.
	arrived []int64
}

func (b *blackHole) Do(ctx context.Context, u *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	if !strings.Contains(string(call.Body.Bytes()), `"name":"hang"`) {
		return b.rig.Do(ctx, u, call)
	}
	length, _ := io.Copy(io.Discard, call.Body.Reader())
	b.arrived = append(b.arrived, length)
	<-ctx.Done()
	runtime.KeepAlive(call)
	return nil, ctx.Err()
}

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The test is not parallel, because it measures the heap of the process.
func TestRunningCallKeepsNoNeedlessCopyOfItsRequestBody_Long(t *testing.T) {
	const size, calls = 1_000_000, 4
	arguments := `"arguments":{"to":"ann@example.com","file":"` + strings.Repeat("x", size) + `"}`
	measure := func(t *testing.T, c caller, wantCopies float64) {
		hole, config := &blackHole{rig: c.rig}, c.config
		config.Transport = hole
		c.gateway = New(config)
		if c.session != "" {
			c.session = ""
			c = c.initialize()
		}
		c.call("t").wants(`"result"`)
		tool := `"name":"hang",`
		if c.upstream == "" {
			tool = `"name":"u__hang",`
		}
		body, header := c.request("1", "tools/call", tool+arguments)
		before := liveHeap()
		for range calls {
			c.send(http.MethodPost, body, header.Clone())
		}
		// Wait until all calls have been sent, because the gateway may delay the first call in a new upstream session.
		time.Sleep(5 * time.Second)
		synctest.Wait()
		held, charged := float64(liveHeap()-before)/(calls*size), float64(c.gateway.Memory().Stats().Used)/(calls*size)
		runtime.KeepAlive(body)
		if len(hole.arrived) != calls || hole.arrived[0] < size {
			t.Fatalf("the upstream got bodies of %v bytes, want %d whole ones", hole.arrived, calls)
		}
		if charged < held-0.1 || charged < wantCopies || charged > wantCopies+0.2 {
			t.Errorf("an upload is held %.2f times and charged %.2f times, want both to be about %.0f", held, charged, wantCopies)
		}
	}
	t.Run("unchanged", func(t *testing.T) {
		eachWay(t, func(t *testing.T, _ *server, c caller) { measure(t, c, 1) })
	})
	t.Run("without a length", func(t *testing.T) {
		eachWay(t, func(t *testing.T, _ *server, c caller) {
			c.prepare = func(r *http.Request) { r.ContentLength = -1 }
			measure(t, c, 1)
		})
	})
	t.Run("redacted", func(t *testing.T) {
		eachWay(t, func(t *testing.T, _ *server, c caller) {
			c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
				Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask, Arguments: true,
			}})
			measure(t, c, 2)
		})
	})
}

func TestLargeArgumentsArriveWholeAndRedacted(t *testing.T) {
	file := strings.Repeat("x", 10_000)
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		arguments := `"arguments":{"to":"ann@example.com","file":"` + file + `"}`
		c.call("t", arguments).wants("ann@example.com", file, `\"name\":\"t\"`)
		c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask, Arguments: true,
		}})
		c.call("t", arguments).wants("!ann@example.com", file, `\"name\":\"t\"`)
	})
}
