package gateway

import (
	"bytes"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestGatewaySubscribesOncePerResourceAndUnsubscribesAfterADelay(t *testing.T) {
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
			if got := len(r.recorded(auditrecord.KindUse, "resources/unsubscribe")); got != 1 {
				t.Errorf("stateless %t: the unsubscribe has %d audit records, want 1", stateless, got)
			}
		})
	}
}

func TestSubscribeIsAnsweredOnlyAfterTheUpstreamAcceptsIt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		c.listen()
		r.connectionGate.lock()
		response := c.ask("resources/subscribe", `"uri":"u+x://a"`)
		wasEarly := response.ended.Load()
		r.connectionGate.unlock()
		synctest.Wait()
		if wasEarly || !response.ended.Load() || s.count("resources/subscribe") != 1 {
			t.Errorf("answered before the upstream was asked: %t, and after it: %t; want only the latter", wasEarly, response.ended.Load())
		}
	})
}

func TestResourceUpdateSentBetweenTwoStreamsIsDelivered(t *testing.T) {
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

func TestHangingSubscribeDelaysNoOtherCaller(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{stateless: true, intercept: func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if bytes.Contains(m.Params, []byte("x://hangs")) {
				<-r.Context().Done()
			}
			return false
		}})
		c := r.agent("A", "u")
		// From this first call, the gateway learns that the upstream is stateless, so the two agents below share one upstream session.
		c.call("t").read()
		c.ask("subscriptions/listen", `"notifications":{"resourceSubscriptions":["x://hangs"]}`)
		r.agent("B", "u").ask("subscriptions/listen", `"notifications":{"resourceSubscriptions":["x://b"]}`).wants("acknowledged")
	})
}

// refusingMethod returns a server that supports logging and subscriptions. It answers the given MCP method with an error
// while isRefusing is true.
func refusingMethod(method string, isRefusing *atomic.Bool) *server {
	s := &server{}
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		switch {
		case m.Method == method && isRefusing.Load():
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32603,"message":"no"}}`, m.ID)
		case m.Method == "initialize":
			w.Header().Set(mcp.HeaderSession, s.begin())
			s.reply(w, m, `"protocolVersion":"2025-11-25","capabilities":{"tools":{},"logging":{},"resources":{"subscribe":true}}`)
		default:
			return false
		}
		return true
	}
	return s
}

func TestRefusedResourceSubscriptionIsRetriedForTheNextListener(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var isRefusing atomic.Bool
		s, c := r.upstream("u", refusingMethod("resources/subscribe", &isRefusing)), r.agent("A", "u")
		for _, refuses := range []bool{true, false, false} {
			isRefusing.Store(refuses)
			c.ask("subscriptions/listen", `"notifications":{"resourceSubscriptions":["x://a"]}`).wants("acknowledged")
		}
		if got := s.count("resources/subscribe"); got != 2 {
			t.Errorf("the upstream was asked %d times, want 2", got)
		}
	})
}

func TestResourcesAreReportedAsUpdatedAfterAStreamInterruption(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://a"`)
		stream.wants("!updated")
		s.breakStreams()
		time.Sleep(5 * time.Second)
		stream.wants("resources/updated", "u+x://a")
	})
}

func TestConcurrentSubscribesAreAnsweredAfterASlowUpstreamAcceptsThemAll(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const delay = 400 * time.Millisecond
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		c.listen().read()
		s.intercept = func(http.ResponseWriter, *http.Request, serverMessage) bool {
			time.Sleep(delay)
			return false
		}
		var last *received
		for i := range 8 {
			last = c.ask("resources/subscribe", fmt.Sprintf(`"uri":"u+x://%d"`, i))
		}
		for began := time.Now(); !last.ended.Load() && time.Since(began) < time.Minute; {
			time.Sleep(delay / 10)
		}
		if got := s.count("resources/subscribe"); got != 8 {
			t.Errorf("the upstream had %d subscriptions when the client was answered, want 8", got)
		}
	})
}

func TestResourceSubscriptionIsRetriedAfterStatus429ButNotAfter403(t *testing.T) {
	for status, want := range map[int]int{http.StatusTooManyRequests: 2, http.StatusForbidden: 1} {
		withRig(t, func(t *testing.T, r *rig) {
			var hasRefused atomic.Bool
			s := r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
				refuses := m.Method == "resources/subscribe" && !hasRefused.Swap(true)
				if refuses {
					w.Header().Set("Content-Type", "application/json")
					w.WriteHeader(status)
				}
				return refuses
			}})
			r.agent("A", "").ask("subscriptions/listen", `"notifications":{"resourceSubscriptions":["u+x://a"]}`)
			time.Sleep(time.Minute)
			if got := s.count("resources/subscribe"); got != want {
				t.Errorf("after status %d, the upstream was asked %d times, want %d", status, got, want)
			}
		})
	}
}

// gatedWriter is a response writer that blocks while its gate is locked, to simulate a client that has stopped reading.
type gatedWriter struct {
	*received
	gate
}

func (w *gatedWriter) Write(p []byte) (int, error) {
	w.pass()
	return w.received.Write(p)
}

func TestChangingSubscriptionsLosesNoMessageInFlight(t *testing.T) {
	for _, message := range []string{
		updated("x://second"), logged("second"), `"id":1,"method":"elicitation/create","params":{"message":"second"}`,
	} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
			own, stream := c.ownSession(), &gatedWriter{received: &received{t: t, header: http.Header{}}}
			go r.gateway.ServeHTTP(stream, c.httpRequest(t.Context(), http.MethodGet, "", http.Header{}))
			c.ask("resources/subscribe", `"uri":"u+x://second"`).read()
			stream.lock()
			for _, members := range []string{logged("first"), message, logged("third")} {
				s.send(own, members)
				synctest.Wait()
			}
			c.ask("resources/subscribe", `"uri":"u+x://other"`)
			stream.unlock()
			got := regexp.MustCompile("first|second|third").FindAllString(stream.read(), -1)
			if want := []string{"first", "second", "third"}; !slices.Equal(got, want) {
				t.Errorf("with %s, the client received %v, want %v", message, got, want)
			}
		})
	}
}

func TestResourceUpdatesCausedByStreamInterruptionsAreThrottledButNotLost(t *testing.T) {
	for _, stateless := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{stateless: stateless}), r.lastingAgent("A").initialize()
			stream := c.listen()
			c.ask("resources/subscribe", `"uri":"u+x://a"`)
			for range 600 {
				time.Sleep(time.Second)
				s.breakStreams()
			}
			if got := strings.Count(stream.read(), "u+x://a"); got > 12 {
				t.Errorf("stateless %t: ten minutes of gaps caused %d updates, want at most 12", stateless, got)
			}
			time.Sleep(15 * time.Second)
			stream.read()
			s.breakStreams()
			time.Sleep(15 * time.Second)
			// Subscribing to a second resource restarts the gateway's upstream subscription. The delayed update for the first
			// resource must survive that.
			c.ask("resources/subscribe", `"uri":"u+x://b"`)
			time.Sleep(5 * time.Minute)
			stream.wants("u+x://a")
			time.Sleep(6 * time.Minute)
			stream.wants("!updated")
			s.breakStreams()
			time.Sleep(time.Second)
			stream.wants("u+x://a")
		})
	}
}

func TestRefusalOfASubscriptionReachesTheClient(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var isRefusing atomic.Bool
		s, c := r.upstream("u", refusingMethod("resources/subscribe", &isRefusing)), r.agent("A", "").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://a"`).wants(`"result"`)
		isRefusing.Store(true)
		c.ask("resources/subscribe", `"uri":"u+x://b"`).wants(`"code":-32603`, "refuses")
		s.send("", updated("x://a"))
		s.send("", updated("x://b"))
		stream.wants("x://a", "!x://b")
		isRefusing.Store(false)
		c.ask("resources/subscribe", `"uri":"u+x://b"`).wants(`"result"`)
		if got := s.count("resources/subscribe"); got != 3 {
			t.Errorf("the upstream was asked %d times, want 3", got)
		}
	})
}

func TestFailingSubscribeIsRetriedWithoutLosingOtherMessages(t *testing.T) {
	for _, status := range []int{http.StatusInternalServerError, http.StatusOK} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				var hasRecovered atomic.Bool
				s := r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
					fails := bytes.Contains(m.Params, []byte("x://bad")) && !hasRecovered.Load()
					if fails {
						w.Header().Set("Content-Type", "text/event-stream")
						w.WriteHeader(status)
					}
					return fails
				}})
				c := r.lastingAgent("A").initialize()
				stream := c.listen()
				c.ask("resources/subscribe", `"uri":"u+x://good"`).read()
				c.ask("resources/subscribe", `"uri":"u+x://bad"`).read()
				time.Sleep(5 * time.Minute)
				s.send("", updated("x://good"))
				s.send("", logged("hello"))
				stream.wants("x://good", "hello", "!x://bad")
				before := s.count("resources/subscribe")
				hasRecovered.Store(true)
				time.Sleep(15 * time.Minute)
				stream.wants("x://bad")
				if after := s.count("resources/subscribe") - before; before > 10 || after != 1 {
					t.Errorf("the upstream was asked %d times before it recovered and %d after, want at most 10 and 1", before, after)
				}
			})
		})
	}
}
