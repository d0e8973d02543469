package bridge

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
)

// Servers built on older SDKs report an unknown session with status 400 instead of 404.
func TestSessionLossReportedAsStatus400IsRecovered(t *testing.T) {
	const words = "Bad Request: No valid session ID provided"
	refusal := func(id string) string {
		return fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,"error":{"code":-32000,"message":%q}}`, id, words)
	}
	done := func(id int, session string) string {
		return fmt.Sprintf(`{"jsonrpc":"2.0","id":%d,"result":{"session":%q}}`, id, session)
	}
	for name, c := range map[string]struct {
		method string
		// refusal is the body of the 400 response with which the server rejects the first request.
		refusal string
		// knows is true if the session is still valid at the server, so that the 400 response does not mean a lost session.
		knows   bool
		answers []string
		seen    []string
	}{
		"nothing done": {
			"tools/call", refusal("null"), false,
			[]string{done(1, "session-2"), done(2, "session-2")},
			[]string{"tools/call session-1", "tools/call session-2", "tools/call session-2"},
		},
		"no message": {
			"tools/call", words, false,
			[]string{done(1, "session-2"), done(2, "session-2")},
			[]string{"tools/call session-1", "tools/call session-2", "tools/call session-2"},
		},
		"an answer to what changes nothing": {
			"tools/list", refusal("1"), false,
			[]string{done(1, "session-2"), done(2, "session-2")},
			[]string{"tools/list session-1", "ping session-1", "tools/list session-2", "tools/list session-2"},
		},
		"an answer to a call": {
			"tools/call", refusal("1"), false,
			[]string{refusal("1"), done(2, "session-2")},
			[]string{"tools/call session-1", "ping session-1", "tools/call session-2"},
		},
		"an answer about another session": {
			"tools/call", refusal("1"), true,
			[]string{refusal("1"), done(2, "session-1")},
			[]string{"tools/call session-1", "ping session-1", "tools/call session-1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			seen := newJournal()
			node := legacyNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
				if r.Method != http.MethodPost {
					w.WriteHeader(http.StatusMethodNotAllowed)
					return
				}
				session := r.Header.Get("Mcp-Session-Id")
				seen.add("%s %s", m.Method, session)
				switch {
				case len(seen.all()) == 1:
					answerJSON(w, http.StatusBadRequest, c.refusal)
				case session == "session-1" && !c.knows:
					answerJSON(w, http.StatusBadRequest, refusal("null"))
				default:
					answerJSON(w, http.StatusOK, result(m, `{"session":"`+session+`"}`))
				}
			})
			client := connect(t, node.URL)
			client.initialize()
			for i, want := range c.answers {
				client.send(fmt.Sprintf(`{"jsonrpc":"2.0","id":%d,"method":%q,"params":{"name":"t"}}`, i+1, c.method))
				client.expect(want)
			}
			client.end()
			if got := seen.all(); !slices.Equal(got, c.seen) {
				t.Errorf("the node saw %q, want %q", got, c.seen)
			}
		})
	}
}
