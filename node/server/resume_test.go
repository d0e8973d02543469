package server

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A tool list that arrives on a stream resumed with Last-Event-Id must be filtered by policy, like one on the original stream.
func TestToolListOnAResumedStreamOmitsForbiddenTools(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var asked atomic.Int32
	var listID atomic.Value
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Request.Method == http.MethodGet && s.Header.Get("Last-Event-Id") == "1":
			w.Header().Set("Content-Type", "text/event-stream")
			if asked.Add(1) == 1 {
				return // close the stream without a result, so that the client resumes it
			}
			fmt.Fprintf(w, "id: 2\ndata: {\"jsonrpc\":\"2.0\",\"id\":%s,\"result\":{\"tools\":[{\"name\":\"add\",\"inputSchema\":{}},"+
				"{\"name\":\"hidden\",\"inputSchema\":{}}]}}\n\n", listID.Load())
		case s.Request.Method == http.MethodGet:
			w.WriteHeader(http.StatusMethodNotAllowed)
		case s.Method == "tools/list":
			listID.Store(string(s.ID))
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "id: 1\ndata: \n\n")
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "no", Cedar: `forbid (principal, action, resource == Tool::"u/hidden");`}})
	rt := f.protocols()["HTTP/1.1"]
	session := f.openSession(rt, "u")
	_, body := f.do(rt, f.legacy("u", session, "7", "tools/list", ""))
	assertThat(t, "no error on a stream that can be resumed", !strings.Contains(body, `"error"`), body)
	_, rest, _ := strings.Cut(body, "id: ")
	last, _, _ := strings.Cut(rest, "\n")
	resume := func(from string) (int, string) {
		resp, err := rt.RoundTrip(f.request(http.MethodGet, "u", "", "Accept", "text/event-stream", "Content-Type", "", "Mcp-Session-Id",
			session, "Mcp-Protocol-Version", "2025-11-25", "Last-Event-Id", from))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Error(err)
		}
		return resp.StatusCode, string(text)
	}
	status, body := resume(last)
	assertThat(t, "200 without an error when resuming early", status == http.StatusOK && !strings.Contains(body, "error"), status, body)
	status, body = resume(last)
	assertThat(t, "the resumed list with only the permitted tools",
		status == http.StatusOK && strings.Contains(body, `"id":7,`) && strings.Contains(body, `"add"`) && !strings.Contains(body, "hidden"),
		status, body)
	status, body = resume("1")
	assertThat(t, "405 for resuming with the upstream's own event id", status == http.StatusMethodNotAllowed, status, body)
}

// An upstream that decoded another charset would read a different message from the one that was authorized.
func TestRequestCharsetIsNotForwardedToTheUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	for name, rt := range f.protocols() {
		f.do(rt, f.modern("u", "1", "allowed", `{"x":"+ACI-"}`, "Content-Type", "application/json; charset=utf-7"))
		calls := u.got("tools/call")
		if got := calls[len(calls)-1].Header["Content-Type"]; len(got) != 1 || got[0] != "application/json" {
			t.Errorf("over %s the upstream received Content-Type %q, want application/json", name, got)
		}
	}
}
