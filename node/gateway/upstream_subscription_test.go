package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestEachResourceIsSubscribedOnceAndUnsubscribedLate(t *testing.T) {
	for _, stateless := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{stateless: stateless, intercept: func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
				if strings.HasSuffix(m.Method, "subscribe") {
					time.Sleep(20 * time.Millisecond)
				}
				return false
			}})
			wantUnsubscribed := func(after time.Duration, want int) {
				t.Helper()
				time.Sleep(after)
				added, removed := s.count("resources/subscribe"), s.count("resources/unsubscribe")
				if added != 8 || removed != want {
					t.Errorf("stateless %t: %d resources were subscribed and %d unsubscribed, want 8 and %d", stateless, added, removed, want)
				}
			}
			c := r.agent("A", "").initialize()
			stream := c.listen()
			for i := range 8 {
				c.ask("resources/subscribe", fmt.Sprintf(`"uri":"u+x://%d"`, i))
				time.Sleep(15 * time.Millisecond)
			}
			wantUnsubscribed(time.Minute, 0)
			c.ask("resources/unsubscribe", `"uri":"u+x://0"`)
			s.send("", updated("x://0"))
			s.send("", updated("x://7"))
			stream.wants("x://7", "!x://0")
			wantUnsubscribed(15*time.Second, 0)
			wantUnsubscribed(time.Minute, 1)
			if got := len(r.recorded(audit.KindUse, "resources/unsubscribe")); got != 1 {
				t.Errorf("stateless %t: the unsubscribe has %d audit records, want 1", stateless, got)
			}
		})
	}
}

func TestSubscribeIsAnsweredOnceTheUpstreamHasIt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		c.listen()
		r.connectionGate.lock()
		response := c.ask("resources/subscribe", `"uri":"u+x://a"`)
		wasEarly := response.ended.Load()
		r.connectionGate.unlock()
		if synctest.Wait(); wasEarly || !response.ended.Load() || s.count("resources/subscribe") != 1 {
			t.Errorf("answered before the upstream was asked: %t, and after it: %t; want only the latter", wasEarly, response.ended.Load())
		}
	})
}

func TestUpdateBetweenTwoStreamsArrives(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "")
		c.capabilities = "{}"
		c = c.initialize()
		hangUp := c.listenUntilHangUp()
		c.ask("resources/subscribe", `"uri":"u+x://a"`).read()
		hangUp()
		s.send("", updated("x://a"))
		time.Sleep(5 * time.Second)
		c.listen().wants("u+x://a")
	})
}
