package server

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// stream is a streaming response that the test reads line by line.
type stream struct {
	t     *testing.T
	lines chan string // closed at the end of the stream
	resp  *http.Response
}

func (f *fixture) stream(rt http.RoundTripper, r *http.Request) *stream {
	f.t.Helper()
	resp, err := rt.RoundTrip(r)
	if err != nil {
		f.t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		body, err := io.ReadAll(resp.Body)
		f.t.Fatalf("status %d: %s, %v, want 200", resp.StatusCode, body, err)
	}
	s := &stream{t: f.t, lines: make(chan string, 1024), resp: resp}
	go func() {
		defer close(s.lines)
		defer resp.Body.Close()
		for in := bufio.NewScanner(resp.Body); in.Scan(); {
			if data, ok := strings.CutPrefix(in.Text(), "data: "); ok && data != "" {
				s.lines <- data
			}
		}
	}()
	return s
}

// next waits for the next event and returns its data.
func (s *stream) next() string {
	s.t.Helper()
	select {
	case line, ok := <-s.lines:
		if !ok {
			s.t.Fatal("the stream ended before the expected event")
		}
		return line
	case <-time.After(waitTimeout):
		s.t.Fatal("timed out waiting for an event")
	}
	return ""
}

// rest waits for the end of the stream and returns its remaining messages.
func (s *stream) rest() (out []string) {
	s.t.Helper()
	timeout := time.After(waitTimeout)
	for {
		select {
		case line, ok := <-s.lines:
			if !ok {
				return out
			}
			out = append(out, line)
		case <-timeout:
			s.t.Fatal("the stream did not end in time")
		}
	}
}

// streaming is a fake upstream with long-running responses. Its GET streams and calls of the tool "slow" send one notification, and then
// stay open until the client disconnects or the test closes the channel finish.
type streaming struct {
	*scriptedUpstream
	gone   chan string // receives the method of each request that the gateway cancelled
	finish chan struct{}
}

const note = `{"jsonrpc":"2.0","method":"notifications/message","params":{"level":"info","data":"one"}}`

func newStreamingUpstream(t *testing.T, eras string) *streaming {
	u := &streaming{gone: make(chan string, 64), finish: make(chan struct{})}
	u.scriptedUpstream = newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
		what := s.Method
		switch {
		case s.Request.Method == http.MethodGet:
			what = "GET"
		case s.Request.Method == http.MethodDelete:
			w.WriteHeader(http.StatusNoContent)
			return
		case s.Method == "subscriptions/listen", s.Header.Get("Mcp-Name") == "slow", strings.Contains(s.Body, `"slow"`):
		default:
			serveSuccess(w, s)
			return
		}
		send := startEventStream(w)
		send(note)
		select {
		case <-s.Context().Done():
			u.gone <- what
		case <-u.finish:
			if s.ID != nil {
				send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":` + done + `}`)
			}
		}
	})
	return u
}

func (u *streaming) cancelled(t *testing.T) string {
	t.Helper()
	select {
	case what := <-u.gone:
		return what
	case <-time.After(waitTimeout):
		t.Fatal("the upstream's call was not cancelled")
		return ""
	}
}

// openStreamRequests returns a request for each of the three kinds of streams that a client can open.
func (f *fixture) openStreamRequests(rt http.RoundTripper, token string) map[string]*http.Request {
	auth := []string{"Authorization", "Bearer " + token}
	owner := f.token
	f.token = token
	session := f.openSession(rt, "old")
	f.token = owner
	return map[string]*http.Request{
		"GET":                  f.request(http.MethodGet, "old", "", append(auth, "Accept", "text/event-stream", "Mcp-Session-Id", session)...),
		"tools/call":           f.modern("new", "7", "slow", "{}", auth...),
		"subscriptions/listen": f.message("new", "8", "subscriptions/listen", `"notifications":{"toolsListChanged":true}`, auth...),
	}
}
