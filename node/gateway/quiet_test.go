package gateway

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type fixedAnswer func(http.ResponseWriter, serverMessage)

// serverWith returns a server that gives one answer to every request with a method. The empty method stands for GET.
func serverWith(modern bool, method string, respond fixedAnswer) *server {
	return &server{modern: modern, intercept: func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		matches := m.Method == method && (method != "" || r.Method == http.MethodGet)
		if matches {
			respond(w, m)
		}
		return matches
	}}
}

// completesAtOnce acknowledges a subscription with a filter, and completes it.
func completesAtOnce(filter string) fixedAnswer {
	return func(w http.ResponseWriter, m serverMessage) {
		w.Header().Set("Content-Type", "text/event-stream")
		id := []byte(m.ID)
		fmt.Fprintf(w, "data: %s\n\ndata: %s\n\n", mcp.Acknowledgement(id, mcp.ObjectOrEmpty([]byte(filter))), mcp.SubscriptionEnd(id))
	}
}

func closesAtOnce(w http.ResponseWriter, _ serverMessage) {
	w.Header().Set("Content-Type", "text/event-stream")
}

func failsWithCode(code int) fixedAnswer {
	return func(w http.ResponseWriter, m serverMessage) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":%d,"message":"no"}}`, m.ID, code)
	}
}

func failsWithStatus(status int) fixedAnswer {
	return func(w http.ResponseWriter, _ serverMessage) { w.WriteHeader(status) }
}

func TestIdleClientCausesLittleTrafficIfTheUpstreamKeepsNoStreamOpen(t *testing.T) {
	const listen = "subscriptions/listen"
	// At the longest pause, half an hour has up to nine attempts. Each may cause a list, and detecting the protocol again.
	const none, few = 0, 24
	for name, test := range map[string]struct {
		server *server
		want   int
	}{
		"it accepts no notifications":    {serverWith(true, listen, completesAtOnce(`{}`)), none},
		"it does not know subscriptions": {serverWith(true, listen, failsWithCode(mcp.CodeMethodNotFound)), none},
		"it completes each subscription": {serverWith(true, listen, completesAtOnce(`{"toolsListChanged":true}`)), few},
		"it refuses each subscription":   {serverWith(true, listen, failsWithCode(mcp.CodeInvalidParams)), few / 2},
		"it closes each GET stream":      {serverWith(false, "", closesAtOnce), few},
		"it answers GET with status 406": {serverWith(false, "", failsWithStatus(http.StatusNotAcceptable)), few},
		"it answers GET with status 500": {serverWith(false, "", failsWithStatus(http.StatusInternalServerError)), few},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", test.server)
				r.idleClients(1)
				time.Sleep(15 * time.Minute)
				before := s.total()
				time.Sleep(30 * time.Minute)
				if got := s.total() - before; got > test.want || (got == 0 && test.want > 0) {
					t.Errorf("half an idle hour caused %d requests, want at most %d, and some if the answer can change", got, test.want)
				}
			})
		})
	}
}

func TestUpstreamWithoutNotificationsIsWatchedAgainAfterAnEdit(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", serverWith(true, "subscriptions/listen", completesAtOnce(`{}`)))
		r.idleClients(1)
		replacement := &server{modern: true}
		r.servers.Store("u", replacement)
		r.edit(func(u *raftfsm.Upstream) { u.URL = "http://other.example/mcp" })
		time.Sleep(time.Second)
		if got := replacement.openStreams(); got != 1 {
			t.Errorf("the new server has %d streams, want 1", got)
		}
	})
}

func TestCallReopensAStreamThatTheUpstreamHasKeptClosing(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var isRepaired atomic.Bool
		s := r.upstream("u", &server{intercept: func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			closes := r.Method == http.MethodGet && !isRepaired.Load()
			if closes {
				closesAtOnce(w, m)
			}
			return closes
		}})
		c := r.lastingAgent("A").initialize()
		stream := c.listen()
		session := c.upstreamSession()
		time.Sleep(20 * time.Minute)
		isRepaired.Store(true)
		c.call("t")
		time.Sleep(10 * time.Second)
		s.send(session, logged("afterwards"))
		stream.wants("afterwards")
	})
}

// A client would reopen a closed stream after a second.
func TestClientsStreamOutlastsASubscriptionThatTheUpstreamCompletesAtOnce(t *testing.T) {
	for filter, wantsEnd := range map[string]bool{`{}`: false, `{"toolsListChanged":true}`: true} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", serverWith(true, "subscriptions/listen", completesAtOnce(filter)))
			stream := r.agent("A", "u").initialize().send(http.MethodGet, "", http.Header{"User-Agent": {"node"}})
			stream.wantsCrashDelay()
			time.Sleep(2 * time.Minute)
			if got := stream.ended.Load(); got != wantsEnd {
				t.Errorf("two minutes after the acknowledgement %s, the stream has ended: %t, want %t", filter, got, wantsEnd)
			}
		})
	}
}

func TestUpstreamWithoutAFeatureHasNoErrorsInTheAuditLog(t *testing.T) {
	for _, test := range []struct {
		modern bool
		method string
	}{{true, "prompts/list"}, {false, "prompts/list"}, {true, "subscriptions/listen"}} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", serverWith(test.modern, test.method, failsWithCode(mcp.CodeMethodNotFound)))
			r.idleClients(1)
			r.agent("A", "").ask("prompts/list", "").read()
			outcomes := r.recorded(auditrecord.KindOutcome, test.method)
			if len(outcomes) == 0 {
				t.Errorf("%+v: the upstream was not asked", test)
			}
			for _, outcome := range outcomes {
				if outcome.Failed() || outcome.Explanation() != "" {
					t.Errorf("%+v: an outcome has the status %q and says %q, want no error", test, outcome.Status, outcome.Explanation())
				}
			}
		})
	}
}
