package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The upstream responds only after 20 seconds, like `sallyport host` while npx downloads a server. The gateway must still detect that
// it speaks MCP 2026-07-28.
func TestFirstCallReachesAModernServerThatStartsSlowly(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, started := r.upstream("u", &server{modern: true}), time.Now().Add(20*time.Second)
		s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			select {
			case <-time.After(time.Until(started)):
			case <-r.Context().Done():
			}
			if m.Method == "initialize" {
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32601,"message":"no such method"}}`, m.ID)
			}
			return m.Method == "initialize"
		}
		r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gateway.example"}})
		r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
		call := r.agent("A", "u").call("t")
		time.Sleep(time.Until(started))
		call.wants(`"result"`)
	})
}

func TestFirstClientIsServedDespiteASlowConnectionOrSleepingServer(t *testing.T) {
	const delay = 6 * time.Second
	for name, slowDown := range map[string]func(r *rig, awake *gate) *gate{
		"slow connection": func(r *rig, _ *gate) *gate { return &r.connectionGate },
		"sleeping server": func(_ *rig, awake *gate) *gate { return awake },
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				var awake gate
				s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
					awake.pass()
					isUnknown := s.modern && m.Method == "initialize"
					if isUnknown {
						w.WriteHeader(http.StatusNotFound)
					}
					return isUnknown
				}
				// Even an empty edit of the upstream makes the gateway detect its protocol version again, as it does for the very first client.
				c.edit(func(*raftfsm.Upstream) {})
				obstacle := slowDown(c.rig, &awake)
				obstacle.lock()
				call := c.call("t")
				time.Sleep(delay)
				obstacle.unlock()
				call.wants(`"result"`)
				wantCalls(t, s, 1)
			})
		})
	}
}

func TestProtocolVersionIsDetectedOnceAServerHasFinishedInstalling(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		installed := time.Now().Add(time.Minute)
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			// After the installation, serve everything except initialize, which a server of MCP 2026-07-28 never accepts.
			if time.Now().After(installed) && m.Method != "initialize" {
				return false
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":%d,"message":"is still being installed"}}`, m.ID, mcp.CodeUpstream)
			return true
		}
		const params = `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`
		c.send(http.MethodPost, `{"jsonrpc":"2.0","id":0,"method":"initialize","params":`+params+`}`, http.Header{}).wants("being installed")
		time.Sleep(2 * time.Minute)
		c.initialize().call("t").wants(`"result"`)
	})
}

func TestListReportsThatAServerIsStillBeingInstalled(t *testing.T) {
	for _, isModern := range []bool{false, true} {
		withRig(t, func(_ *testing.T, r *rig) {
			s, installed := r.upstream("u", &server{modern: isModern}), time.Now().Add(12*time.Second)
			s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
				if m.Method == "server/discover" && time.Now().Before(installed) {
					w.Header().Set("Content-Type", "text/event-stream")
					w.Header().Set("Sallyport-Installing", "true")
					fmt.Fprint(w, ":\n\n")
					<-r.Context().Done()
					return true
				}
				time.Sleep(time.Until(installed))
				if m.Method == "tools/list" {
					<-r.Context().Done()
					return true
				}
				isUnknown := isModern && m.Method == "initialize"
				if isUnknown {
					w.WriteHeader(http.StatusNotFound)
				}
				return isUnknown
			}
			lister, call := r.agent("A", ""), r.agent("B", "u").call("t")
			listSays := func(text string) {
				list := lister.ask("tools/list", "")
				time.Sleep(5 * time.Second)
				list.wants(text)
			}
			listSays("still being installed")
			time.Sleep(time.Until(installed) + time.Second)
			call.wants(`"result"`)
			listSays("did not respond in time")
		})
	}
}

func TestTimeoutErrorSaysThatTheServerIsStillBeingInstalled(t *testing.T) {
	const hostPatience = 119 * time.Second
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{}).intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			w.Header().Set("Content-Type", "text/event-stream")
			if m.Method == "server/discover" {
				w.Header().Set(mcp.HeaderInstalling, "true")
				fmt.Fprint(w, ":\n\n")
			}
			select {
			case <-r.Context().Done():
			case <-time.After(hostPatience):
				fmt.Fprintf(w, "data: %s\n\n", mcp.ErrorBody([]byte(m.ID), mcp.CodeUpstream, "is still being installed", nil))
			}
			return true
		}
		if _, err := r.gateway.ListTools(t.Context(), "u", "admin"); !strings.Contains(fmt.Sprint(err), "still being installed") {
			t.Errorf("an administrator's list fails with %v, want the installation as the reason", err)
		}
		call := r.agent("A", "u").call("t")
		time.Sleep(hostPatience + 5*time.Second)
		call.wants("still being installed")
	})
}
