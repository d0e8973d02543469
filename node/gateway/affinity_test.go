package gateway

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// balancer is a fake load balancer in front of three replicas of a server, whose session ids overlap. Like AWS's load balancer, it keeps a
// client at one replica with a cookie that expires, and that every response renews.
type balancer struct {
	replicas [3]server

	mu     sync.Mutex // mu protects the fields below.
	turn   int
	routes map[string]route
	// strays lists the faulty requests: those in a session that lacked its routing cookie, and those outside a session that had a cookie.
	strays []string
}

type route struct {
	replica int
	expires time.Time
}

const routeLifetime = time.Minute

func balance(s *server) *balancer {
	b := &balancer{routes: map[string]route{}}
	s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		replica := b.choose(w, r, m)
		// Rebuild the request body for the replica, because the fake server has already read the original.
		body, _ := json.Marshal(m)
		r.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte(`"ID":null,`), nil)))
		b.replicas[replica].ServeHTTP(w, r)
		return true
	}
	return b
}

func (b *balancer) choose(w http.ResponseWriter, r *http.Request, m serverMessage) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	to := b.routes[strings.TrimPrefix(r.Header.Get("Cookie"), "route=")]
	isRouted := time.Now().Before(to.expires)
	if isRouted != (r.Header.Get("Mcp-Session-Id") != "") {
		b.strays = append(b.strays, r.Method+" "+m.Method)
	}
	if !isRouted {
		b.turn++
		to.replica = b.turn % len(b.replicas)
	}
	value := fmt.Sprint("canary", len(b.routes))
	b.routes[value] = route{to.replica, time.Now().Add(routeLifetime)}
	w.Header().Set("Set-Cookie", "route="+value+"; Path=/")
	return to.replica
}

// sessions returns how many sessions the replicas have opened.
func (b *balancer) sessions() (n int) {
	for i := range b.replicas {
		n += b.replicas[i].count("initialize")
	}
	return n
}

// wantSessions checks the number of opened sessions, and that no request had a missing or unexpected cookie.
func (b *balancer) wantSessions(t *testing.T, want int) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if got := b.sessions(); got != want || len(b.strays) > 0 {
		t.Errorf("%d sessions were opened and the requests %q strayed, want %d and none", got, b.strays, want)
	}
}

func TestAffinityCookiesKeepEachSessionAtItsUpstreamReplica(t *testing.T) {
	for _, upstream := range []string{"u", ""} {
		for _, isLegacy := range []bool{true, false} {
			t.Run(fmt.Sprintf("at mcp %s, legacy %t", upstream, isLegacy), func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig) {
					b := balance(r.upstream("u", &server{}))
					callers := []caller{r.agent("A", upstream), r.agent("B", upstream)}
					if isLegacy {
						callers = []caller{callers[0].initialize(), callers[0].initialize(), callers[1].initialize()}
					}
					for _, c := range callers {
						c.call("t").wants("session ")
					}
					opened := b.sessions()
					// Five rounds take longer than a cookie's lifetime, so the calls reach the right replica only if the gateway
					// stores the renewed cookies.
					for range 5 {
						for _, c := range callers {
							call := c.call("t")
							call.wants("session ", "!canary")
							if header := fmt.Sprint(call.header, c.session); strings.Contains(header, "canary") {
								t.Errorf("the client can read a cookie in %s", header)
							}
						}
						time.Sleep(routeLifetime / 3)
					}
					b.wantSessions(t, opened)
					if isLegacy {
						callers[0].listen()
						callers[0].send(http.MethodDelete, "", http.Header{}).wantsStatus(http.StatusNoContent).read()
						// Check only the cookies here and accept any number of sessions, because the notification stream at /mcp may open one more.
						b.wantSessions(t, b.sessions())
					}
				})
			})
		}
	}
}

func TestAnotherNodeReachesTheReplicaOfAClientsSession(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		b := balance(r.upstream("u", &server{}))
		c := r.agent("A", "u").initialize()
		first := r.gateway
		r.gateway = New(r.config)
		t.Cleanup(first.Close)
		for range 3 {
			c.call("t").wants("session 1")
		}
		b.wantSessions(t, 1)
	})
}

func TestReplacementForALostSessionGetsNewCookies(t *testing.T) {
	for _, upstream := range []string{"u", ""} {
		withRig(t, func(t *testing.T, r *rig) {
			b := balance(r.upstream("u", &server{}))
			c := r.agent("A", upstream).initialize()
			c.call("t").wants("session ")
			opened := b.sessions()
			for i := range b.replicas {
				b.replicas[i].restart()
			}
			c.call("t").wants(lossReport)
			for range 4 {
				c.call("t").wants("session ")
			}
			b.wantSessions(t, opened+1)
		})
	}
}

func TestAnUpstreamWithoutSessionsGetsNoCookies(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		s.stateless = true
		s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if cookie := r.Header.Get("Cookie"); cookie != "" && r.Header.Get("Mcp-Session-Id") == "" {
				t.Errorf("%s has the cookie %s outside a session", m.Method, cookie)
			}
			w.Header().Set("Set-Cookie", "account=canary")
			return false
		}
		c.prepare = func(r *http.Request) { r.Header.Set("Cookie", "browser=1") }
		c.call("t").wants("session ")
		c.call("t").wants("session ")
	})
}
