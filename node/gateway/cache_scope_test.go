package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNoAnswerMayBeCachedForOtherCallers(t *testing.T) {
	const public = `"ttlMs":60000,"cacheScope":"public",`
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, Methods: map[string][]string{"u": {"acme/get"}}}})
		c.policy("acme", `permit (principal, action == Action::"acme/get", resource);`)
		var isStream bool
		var hints, text string
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			members := map[string]string{
				"resources/list": `"resources":[{"uri":"doc://a","name":"a"}]`,
				"resources/read": `"contents":[{"uri":"doc://a","text":"` + text + `"}]`,
				"acme/get":       `"found":1`,
				"tools/call":     `"content":[],"structuredContent":{"cacheScope":"public"}`,
			}[m.Method]
			if m.Method == "server/discover" && s.modern {
				members = `"supportedVersions":["2026-07-28"],"capabilities":{"tools":{},"resources":{}}`
			}
			if members == "" {
				return false
			}
			w.Header().Set("Cache-Control", "public, max-age=60")
			if !isStream {
				s.reply(w, m, hints+members)
				return true
			}
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprintf(w, "data: {\"jsonrpc\":\"2.0\",\"id\":%s,\"result\":{%s}}\n\n", m.ID, hints+members)
			return true
		}
		isModern := c.session == ""
		check := func(method, params, want string) {
			t.Helper()
			wanted := []string{want, `!"public"`}
			if isModern {
				wanted = append(wanted, `"cacheScope":"private"`)
			}
			answer := c.ask(method, params)
			answer.wants(wanted...)
			if got := answer.header.Get("Cache-Control"); !strings.Contains(got, "no-store") {
				t.Errorf("%s has the Cache-Control %q, want no-store", method, got)
			}
		}
		read := `"uri":"doc://a"`
		for _, isStream = range []bool{false, true} {
			hints = public
			check("resources/list", "", "doc://a") // the second time from the cache
			if isModern {
				check("server/discover", "", "supportedVersions")
			}
			if c.upstream != "" {
				check("acme/get", "", "found")
			}
			for _, hints = range []string{public, `"ttlMs":60000,`} {
				for _, text = range []string{"pay", strings.Repeat("pay ", mcp.MinOutlined)} {
					check("resources/read", read, "pay")
				}
			}
			c.call("t").wants(`"structuredContent":{"cacheScope":"public"}`)
		}
		c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "pii", Classes: []string{"email"}, Action: raftfsm.RedactionMask}})
		hints, text = public, "ann@corp.example"
		check("resources/read", read, "[email]")
	})
}
