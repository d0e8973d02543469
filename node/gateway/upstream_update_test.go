package gateway

import (
	"bytes"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

func TestResourceIsReportedAsUpdatedAfterResubscribingAtARestartedServer(t *testing.T) {
	eachEra(t, func(_ *testing.T, r *rig, modern bool) {
		s, c := r.upstream("u", &server{modern: modern}), r.lastingAgent("A").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://a"`)
		s.restart()
		time.Sleep(2 * time.Second)
		// Discard the notifications so far. After the gateway has subscribed again, it must report the resource as updated, because it may have
		// missed a change.
		stream.read()
		time.Sleep(time.Minute)
		stream.wants("resources/updated", "u+x://a")
		time.Sleep(10 * time.Minute)
		stream.wants("!updated")
	})
}

func TestSlowSubscribeRequestDoesNotDelayOtherNotifications(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s := r.upstream("u", &server{intercept: func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if bytes.Contains(m.Params, []byte("x://slow")) {
				_ = retry.Sleep(r.Context(), 25*time.Second)
			}
			return false
		}})
		c := r.lastingAgent("A").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://good"`)
		c.ask("resources/subscribe", `"uri":"u+x://slow"`)
		s.send("", updated("x://good"))
		s.send("", logged("hello"))
		time.Sleep(4 * time.Second)
		stream.wants("x://good", "hello", "!x://slow")
		time.Sleep(time.Minute)
		stream.wants("x://slow", "!x://good")
	})
}

// The resource may change before the retry succeeds, so the gateway reports an update. Subscribing to a second resource in the meantime
// must not cancel that report.
func TestResourceIsReportedAsUpdatedAfterAFailedSubscribeRequestIsRetried(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var hasFailed atomic.Bool
		r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			fails := m.Method == "resources/subscribe" && !hasFailed.Swap(true)
			if fails {
				w.WriteHeader(http.StatusInternalServerError)
			}
			return fails
		}})
		c := r.agent("A", "").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://a"`)
		c.ask("resources/subscribe", `"uri":"u+x://b"`)
		stream.wants("x://a", "!x://b")
	})
}

// The resource may change before the upstream accepts the subscription, so the gateway reports an update. Subscribing to a second
// resource in the meantime must not cancel that report.
func TestResourceIsReportedAsUpdatedAfterASlowSubscribeRequest(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{intercept: func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if bytes.Contains(m.Params, []byte("x://slow")) {
				time.Sleep(4 * time.Second)
			}
			return false
		}})
		c := r.agent("A", "").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://slow"`)
		time.Sleep(2 * time.Second)
		c.ask("resources/subscribe", `"uri":"u+x://b"`)
		time.Sleep(10 * time.Second)
		stream.wants("x://slow", "!x://b")
	})
}

func TestSlowClientReceivesEveryResourceUpdateOfABurst(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.lastingAgent("A").initialize()
		var uris []string
		for i := range 100 {
			uris = append(uris, fmt.Sprintf("x://%03d", i))
			c.ask("resources/subscribe", `"uri":"u+`+uris[i]+`"`)
		}
		stream := &gatedWriter{received: &received{t: t, header: http.Header{}}}
		go r.gateway.ServeHTTP(stream, c.httpRequest(t.Context(), http.MethodGet, "", http.Header{}))
		synctest.Wait()
		// Repeat the burst. If bursts broke the stream, the gateway's backoff would grow with each round, and the updates would arrive too late.
		for range 8 {
			stream.lock()
			for _, uri := range uris {
				s.send("", updated(uri))
			}
			synctest.Wait()
			stream.unlock()
			time.Sleep(6 * time.Second)
			stream.wants(uris...)
		}
	})
}

func TestUpstreamsSubscribeErrorReachesTheClientRegardlessOfItsHTTPStatus(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound} {
		withRig(t, func(_ *testing.T, r *rig) {
			r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
				if m.Method != "resources/subscribe" {
					return false
				}
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(status)
				fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32%d,"message":"no"}}`, m.ID, status)
				return true
			}})
			c := r.agent("A", "").initialize()
			c.listen()
			c.ask("resources/subscribe", `"uri":"u+x://a"`).wants(fmt.Sprintf(`"code":-32%d`, status))
		})
	}
}
