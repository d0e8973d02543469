package gateway

import (
	"bytes"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

func (r *rig) listInRecentSession(method, params string) *received {
	return r.subrequest(method, params, http.Header{pipeline.HeaderMaxSessionAge: {"30000"}})
}

func TestNotificationsContinueAfterTheGatewayReplacesAnOldUpstreamSession(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", newListServer(false, func(r *http.Request, _ int32) string { return tool("of" + r.Header.Get(mcp.HeaderSession)) }))
		r.agent("A", "")
		watcher := r.forwardedWatcher()
		r.listInRecentSession("tools/list", "").wants("of1")
		time.Sleep(time.Minute)
		r.subrequest("tools/list", "", nil).wants("of1")
		watcher.read()

		r.connectionGate.lock()
		r.listInRecentSession("prompts/list", "")
		list := r.listInRecentSession("tools/list", "")
		r.connectionGate.unlock()
		list.wants("of2")
		watcher.wants("acknowledged", "!list_changed", "!error")
		if s.knows("1") || s.count("initialize") != 2 || s.openStreams() != 1 {
			t.Errorf("the upstream has the sessions %v and %d streams, want only session 2, with its stream", s.sessions, s.openStreams())
		}
		s.send("2", toolsChanged)
		watcher.wants("list_changed")
	})
}

func TestPaginatedListFinishesInItsOriginalSessionAfterThatSessionIsReplaced(t *testing.T) {
	for _, isAbandoned := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{pages: map[string]string{"": `"tools":[],"nextCursor":"second"`}})
			s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
				isSecond := bytes.Contains(m.Params, []byte("second"))
				if isSecond {
					s.reply(w, m, `"tools":[`+tool("of"+r.Header.Get(mcp.HeaderSession))+`]`)
				}
				return isSecond
			}
			r.agent("A", "").initialize()
			time.Sleep(time.Minute)
			cursor := r.subrequest("tools/list", "", nil).member("nextCursor")
			r.listInRecentSession("prompts/list", "").read()
			if s.openSessions() != 2 {
				t.Errorf("the upstream has the sessions %v between the pages, want the old and the new", s.sessions)
			}
			if isAbandoned {
				time.Sleep(time.Minute)
			} else {
				r.listInRecentSession("tools/list", `"cursor":"`+cursor+`"`).wants("of1")
			}
			if s.knows("1") {
				t.Errorf("abandoned %t: the upstream has the sessions %v, want the old one ended", isAbandoned, s.sessions)
			}
		})
	}
}

func TestClientsOwnUpstreamSessionIsNeverReplacedBecauseOfAge(t *testing.T) {
	eachClient(t, func() *server { return &server{} }, func(_ *testing.T, _ *server, c caller) {
		own := c.ownSession()
		for range 2 {
			c.ask("tools/list", "").wants("u__t")
			time.Sleep(time.Minute)
		}
		c.call("t").wants("session " + own)
	})
}

func TestListsUseTheOldUpstreamSessionWhileANewOneIsRefused(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var isRefusing atomic.Bool
		s := r.upstream("u", refusingMethod("initialize", &isRefusing))
		r.agent("A", "")
		watcher := r.forwardedWatcher()
		for _, refuses := range []bool{true, false} {
			isRefusing.Store(refuses)
			time.Sleep(time.Minute)
			r.listInRecentSession("tools/list", "").wants("inputSchema")
			if s.knows("1") != refuses {
				t.Errorf("the upstream has the sessions %v, want the old one among them: %t", s.sessions, refuses)
			}
			watcher.wants("!error")
		}
	})
}

func TestListsUseTheOldUpstreamSessionWhileOpeningANewOneHangs(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var hangs atomic.Bool
		r.upstream("u", &server{intercept: func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if m.Method == "initialize" && hangs.Load() {
				<-r.Context().Done()
			}
			return r.Context().Err() != nil
		}})
		c := r.lastingAgent("A")
		c.listen()
		c.ask("tools/list", "").within(time.Minute)
		hangs.Store(true)
		c.ask("tools/list", "").within(15*time.Second).wants("u__t", "outdated")
		c.ask("tools/list", "").wants("u__t", "!outdated")
	})
}

func TestOldUpstreamSessionForListsIsReplacedEvenIfInitializeIsSlow(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{intercept: func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "initialize" {
				time.Sleep(12 * time.Second)
			}
			return false
		}})
		r.agent("A", "")
		for range 2 {
			list := r.listInRecentSession("tools/list", "")
			time.Sleep(time.Minute)
			list.wants("inputSchema")
		}
		if s.openSessions() != 1 || !s.knows("2") {
			t.Errorf("the upstream has the sessions %v, want only session 2", s.sessions)
		}
	})
}
