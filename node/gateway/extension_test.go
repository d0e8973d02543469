package gateway

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// handshake returns the response in which the client learns the server's capabilities.
func (c caller) handshake(isModern bool) *received {
	if isModern {
		return c.ask("server/discover", "")
	}
	const params = `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`
	return c.send(http.MethodPost, `{"jsonrpc":"2.0","id":0,"method":"initialize","params":`+params+`}`, http.Header{})
}

func TestExtensionIsAdvertisedOnlyWhereItsMethodsAreForwarded(t *testing.T) {
	const events = `"io.modelcontextprotocol/events":{"listChanged":true}`
	const capabilities = `"capabilities":{"tools":{},"extensions":{` + events + `,"com.acme/search":{}}}`
	for name, test := range map[string]struct {
		methods  map[string][]string
		upstream string
		want     []string
	}{
		"forwarded":                   {map[string][]string{"u": {"events/list"}}, "u", []string{events, "!acme"}},
		"not forwarded":               {nil, "u", []string{"tools", "!extensions"}},
		"forwarded to another server": {map[string][]string{"v": {"events/list"}}, "u", []string{"tools", "!extensions"}},
		"at the merged endpoint":      {map[string][]string{"u": {"events/list"}}, "", []string{"tools", "!events"}},
	} {
		for _, way := range []string{"modern to modern", "modern to legacy", "legacy to modern", "legacy to legacy"} {
			t.Run(name+"/"+way, func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig) {
					s := r.upstream("u", &server{modern: strings.HasSuffix(way, "modern")})
					s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
						switch {
						case m.Method == "server/discover" && s.modern:
							s.reply(w, m, `"supportedVersions":["2026-07-28"],`+capabilities)
						case m.Method == "initialize":
							w.Header().Set("Mcp-Session-Id", s.begin())
							s.reply(w, m, `"protocolVersion":"2025-11-25","serverInfo":{"name":"u","version":"1"},`+capabilities)
						default:
							return false
						}
						return true
					}
					r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, Methods: test.methods}})
					r.agent("A", test.upstream).handshake(strings.HasPrefix(way, "modern")).wants(test.want...)
				})
			})
		}
	}
}

func TestForwardedMethodMayHaveANullCursor(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		if c.upstream == "" {
			return
		}
		c.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, Methods: map[string][]string{"u": {"events/poll"}}}})
		c.policy("events", `permit (principal, action == Action::"events/poll", resource);`)
		c.ask("events/poll", `"cursor":null`).wants(`\"cursor\":null`)
		c.ask("events/poll", `"cursor":"not sealed"`).wants("the cursor is not valid")
	})
}
