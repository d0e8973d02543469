package server

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestSubscribedClientsShareOneNotificationStreamFromTheUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	changes := make(chan struct{})
	opened := new(atomic.Int64)
	open := new(atomic.Int64)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "subscriptions/listen" {
			serveSuccess(w, s)
			return
		}
		opened.Add(1)
		open.Add(1)
		defer open.Add(-1)
		send := startEventStream(w)
		meta := `"_meta":{"io.modelcontextprotocol/subscriptionId":` + string(s.ID) + `}`
		send(`{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{"notifications":{"toolsListChanged":true},` +
			meta + `}}`)
		for {
			select {
			case <-changes:
				send(`{"jsonrpc":"2.0","method":"notifications/tools/list_changed","params":{` + meta + `}}`)
			case <-s.Context().Done():
				return
			}
		}
	})
	f.putStaticUpstream("u", u.URL, "X-Api-Key", "k")
	rt := f.protocols()["HTTP/2.0"]
	hears := func(s *stream, id, what string) {
		t.Helper()
		got := s.next()
		assertThat(t, "the listener "+id+" to get its notification with its own subscription id",
			strings.Contains(got, what) && strings.Contains(got, `"io.modelcontextprotocol/subscriptionId":`+id), got)
	}
	listen := func(id, filter string) *stream {
		t.Helper()
		s := f.stream(rt, f.message("u", id, "subscriptions/listen", `"notifications":{`+filter+`}`))
		hears(s, id, "acknowledged")
		return s
	}
	first, second, third := listen("1", `"toolsListChanged":true`), listen("2", `"toolsListChanged":true`), listen(
		`"x"`, `"toolsListChanged":true`,
	)
	assertThat(t, "1 shared stream at the upstream", opened.Load() == 1, opened.Load())
	changes <- struct{}{}
	hears(first, "1", "list_changed")
	// Disconnect the client for which the shared upstream stream was opened. The other clients must keep getting notifications.
	_ = first.resp.Body.Close()
	hears(second, "2", "list_changed")
	hears(third, `"x"`, "list_changed")
	changes <- struct{}{}
	hears(second, "2", "list_changed")
	hears(third, `"x"`, "list_changed")
	assertThat(t, "the upstream stream to be kept after a listener leaves", opened.Load() == 1, opened.Load())

	other := listen("4", `"toolsListChanged":true,"resourceSubscriptions":["test://r"]`)
	assertThat(t, "a second upstream stream for a resource subscription", opened.Load() == 2, opened.Load())
	for _, s := range []*stream{second, third, other} {
		_ = s.resp.Body.Close()
	}
	waitUntil(t, func() bool { return open.Load() == 0 })
	assertThat(t, "no upstream stream without listeners", open.Load() == 0, open.Load())
	listen("5", `"toolsListChanged":true`)
}
