package gateway

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// serveView makes the server s offer an MCP App: an HTML resource that asks to be hosted at the given domain, and a tool that refers to the
// resource through "openai/outputTemplate".
func serveView(s *server, domain string) {
	view := `"uri":"ui://board/view.html","_meta":{"ui":{"prefersBorder":true,"domain":"` + domain + `"}}`
	results := map[string]string{
		"resources/read": `"contents":[{` + view + `,"text":"<p>` + strings.Repeat("board ", 1000) + `end"}]`,
		"resources/list": `"resources":[{` + view + `,"name":"view"}]`,
		"tools/list":     `"tools":[{"name":"t","inputSchema":{"type":"object"},"_meta":{"openai/outputTemplate":"ui://board/view.html"}}]`,
		"tools/call":     `"content":[],"_meta":{"openai/outputTemplate":"ui://board/view.html"}`,
	}
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		result, ok := results[m.Method]
		if ok {
			s.reply(w, m, result)
		}
		return ok
	}
}

func (c caller) viewURI() string {
	if c.upstream == "" {
		return "ui://u+board/view.html"
	}
	return "ui://board/view.html"
}

// An MCP App is an HTML resource that a client displays. For Claude, its domain has a hash of the server's URL, which must be the
// gateway's URL and not the upstream's.
func TestMCPAppDomainForClaudeIsDerivedFromTheGatewaysURL(t *testing.T) {
	const upstreams, none = "0123456789abcdef0123456789abcdef.claudemcpcontent.com", `!"domain"`
	sum := sha256.Sum256([]byte("https://gateway.example/mcp/u"))
	own := fmt.Sprintf(`"domain":"%x.claudemcpcontent.com"`, sum[:16])
	for name, test := range map[string]struct{ domain, host, userAgent, want, wantMerged string }{
		"public name":           {upstreams, "gateway.example", "", own, none},
		"name behind a proxy":   {upstreams, "10.0.0.11:8443", "", none, none},
		"another host's domain": {"https://board.example", "gateway.example", "", "board.example", "board.example"},
		"the same, for Claude":  {"https://board.example", "gateway.example", "Claude-User", own, none},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(_ *testing.T, s *server, c caller) {
				c.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gateway.example"}})
				serveView(s, test.domain)
				c.prepare = func(r *http.Request) {
					r.Host = test.host
					r.Header.Set("User-Agent", test.userAgent)
				}
				want := test.want
				if c.upstream == "" {
					want = test.wantMerged
				}
				c.ask("resources/read", `"uri":"`+c.viewURI()+`"`).wants(want, `"prefersBorder":true`, "board end")
				if test.userAgent == "" {
					c.ask("resources/list", "").wants(want, `"prefersBorder":true`)
				}
			})
		})
	}
}

func TestOpenAIOutputTemplateHasAURIThatClientsCanReadThroughTheGateway(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		serveView(s, "")
		want := `"openai/outputTemplate":"` + c.viewURI() + `"`
		c.ask("tools/list", "").wants(want)
		c.call("t").wants(want)
	})
}
