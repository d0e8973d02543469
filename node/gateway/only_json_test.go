package gateway

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func (c caller) accepting(mediaTypes ...string) caller {
	c.prepare = func(r *http.Request) { r.Header["Accept"] = mediaTypes }
	return c
}

func TestStreamedResultIsSentAsPlainJSONToAClientThatAcceptsOnlyJSON(t *testing.T) {
	for _, accept := range [][]string{{"application/json"}, nil} {
		eachWay(t, func(t *testing.T, s *server, c caller) {
			// Like the official SDKs, the upstream refuses a POST that does not accept event streams, so the gateway must not pass on
			// the client's Accept header.
			s.intercept = func(w http.ResponseWriter, r *http.Request, _ serverMessage) bool {
				isRefused := r.Method == http.MethodPost && !strings.Contains(r.Header.Get("Accept"), "text/event-stream")
				if isRefused {
					w.WriteHeader(http.StatusNotAcceptable)
				}
				return isRefused
			}
			call := c.accepting(accept...).call("streaming")
			s.send("running", `"method":"notifications/message","params":{"level":"error","data":"on the way"}`)
			// Wait long enough for keep-alives to be due. This client must get none, because they would turn the response into an event stream.
			time.Sleep(time.Minute)
			s.send("running", "done")
			got := call.read()
			if !strings.HasPrefix(got, "{") || !strings.Contains(got, `"done"`) || call.header.Get("Content-Type") != "application/json" {
				t.Errorf("with Accept %q, got %q as %s, want only the result as JSON", accept, got, call.header.Get("Content-Type"))
			}
		})
	}
}

func TestInputRequestsForAClientThatAcceptsOnlyJSONAreDeclined(t *testing.T) {
	for _, upstream := range []string{"u", ""} {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{})
			call := r.agent("A", upstream).accepting("application/json").initialize().call("streaming")
			s.send("running", `"id":"question","method":"elicitation/create","params":{"message":"Sure?","requestedSchema":{}}`)
			call.wants("!Sure?")
			if got := s.responses(); !strings.Contains(got, `"id":"question","error"`) {
				t.Errorf("at /mcp/%s the upstream received %q, want an error for its question", upstream, got)
			}
			s.send("running", "done")
			call.wants(`"done"`)
		})
	}
}

func TestClientThatAcceptsOnlyJSONGetsNoStream(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u").accepting("application/json")
		c.listen().wantsStatus(http.StatusNotAcceptable)
		c = c.initialize()
		call := c.send(http.MethodPost, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"slow"}}`, http.Header{})
		c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}`, http.Header{})
		call.wants(`"id":1,"error"`, "!: cancelled")
	})
}
