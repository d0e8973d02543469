package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// askForLinks makes the server answer tool calls and prompts with error -32042.
func (s *server) askForLinks(urls ...string) {
	elicitations := []string{`{"mode":"form","url":"https://u.example/form","message":"Your password?"}`}
	for _, url := range urls {
		elicitations = append(elicitations, fmt.Sprintf(`{"mode":"url","url":%q,"message":"Sign in.","elicitationId":"e"}`, url))
	}
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method != "tools/call" && m.Method != "prompts/get" {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32042,"message":"no account","data":{"elicitations":[%s]}}}`,
			m.ID, strings.Join(elicitations, ","))
		return true
	}
}

func TestModernClientGetsAnUpstreamsLinkWithoutTheLegacyError(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		s.askForLinks("javascript:alert(1)", "https://u.example/in")
		if c.session != "" {
			c.call("t").wants(`"code":-32042`, "https://u.example/in")
			return
		}
		capable := c
		capable.capabilities = opensLinks
		capable.call("t").wants("input_required", `"url":"https://u.example/in"`, "!javascript", "!password")
		c.call("t").wants(`"isError":true`, "Sign in: open https://u.example/in", "!javascript", "!-32042", "!sallyport/error")
		prompt := `"name":"p"`
		if c.upstream == "" {
			prompt = `"name":"u__p"`
		}
		c.ask("prompts/get", prompt).wants(`"code":1004`, `"url":"https://u.example/in"`, "!javascript")

		s.askForLinks("file:///etc/passwd")
		for _, client := range []caller{c, capable} {
			client.call("t").wants(`"code":1003`, "no account", "!passwd")
		}

		c.redactEmail()
		s.askForLinks("https://u.example/in?user=ada@corp.example")
		for _, client := range []caller{c, capable} {
			client.call("t").wants("https://u.example/in?user=", "!ada@corp.example", "!-32042")
		}
	})
}
