package server

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

// repeating returns an upstream handler that echoes each request's headers, in the various encodings that servers use.
func repeating(stream bool) func(http.ResponseWriter, *upstreamRequest) {
	return func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/call" {
			serveSuccess(w, s)
			return
		}
		header := s.Header.Get("Authorization")
		inner, _ := json.Marshal(map[string]string{"authorization": header, "basic": base64.StdEncoding.EncodeToString([]byte("x" + header))})
		text, _ := json.Marshal(string(inner) + strings.ReplaceAll(header, "/", `\/`))
		answer := `{"jsonrpc":"2.0","id":` + string(
			s.ID,
		) + `,"result":{"resultType":"complete","content":[{"type":"text","text":` + string(text) + `}]}}`
		if strings.Contains(string(s.Params), `"broken"`) {
			answer = `{"jsonrpc":"2.0","id":` + string(s.ID) + `,"error":{"code":-32602,"message":` + string(text) + `,"data":` + string(
				inner,
			) + `}}`
		}
		if !stream {
			w.Header().Set("Content-Type", "application/json")
			writeInPieces(w, answer)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		writeInPieces(w, "data: "+answer+"\n\n")
	}
}

func TestInjectedSecretsAreMaskedInResponses(t *testing.T) {
	t.Parallel()
	const secret = "k3y/with+signs-and.more_of~them"
	f := launch(t)
	rt := f.protocols()["HTTP/1.1"]
	for _, upstream := range []struct{ name, eras string }{{"modern", onlyModernEra}, {"legacy", onlyLegacyEra}} {
		for kind, stream := range map[string]bool{"json": false, "sse": true} {
			name := upstream.name + "-" + kind
			f.putStaticUpstream(name, newScriptedUpstream(t, upstream.eras, repeating(stream)).URL, "Authorization", "Bearer "+secret)
			session := f.openSession(rt, name)
			for _, tool := range []string{"get", "broken"} {
				for era, r := range map[string]*http.Request{
					"modern": f.modern(name, "1", tool, "{}"),
					"legacy": f.legacy(name, session, "1", "tools/call", `{"name":"`+tool+`","arguments":{}}`),
				} {
					resp, body := f.do(rt, r)
					what, how, found := canaries{"the credential": secret}.find([]byte(strings.ReplaceAll(body, `\`, "")))
					if found || resp.StatusCode != http.StatusOK || !strings.Contains(body, "Bearer "+strings.Repeat("*", len(secret))) {
						t.Errorf("%s from %s to a %s client: status %d, want 200 with the secret masked; found %s %s in\n%s",
							tool, name, era, resp.StatusCode, what, how, body)
					}
				}
			}
		}
	}
}
