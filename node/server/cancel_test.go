package server

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// The call is cancelled with every HTTP version, both before and after the upstream has begun to respond.
func TestDisconnectCancelsTheCall(t *testing.T) {
	t.Parallel()
	f := launch(t)
	began, gone := make(chan struct{}, 1), make(chan struct{}, 1)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Header.Get("Mcp-Name") {
		case "silent":
			began <- struct{}{}
			<-s.Context().Done()
		case "endless":
			w.Header().Set("Content-Type", "application/json")
			began <- struct{}{}
			_, err := io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":{"content":"`)
			for piece := strings.Repeat("x", 64<<10); err == nil && s.Context().Err() == nil; {
				_, err = io.WriteString(w, piece)
			}
		case "stream":
			send := startEventStream(w)
			began <- struct{}{}
			for s.Context().Err() == nil {
				send(note)
			}
		default:
			serveSuccess(w, s)
			return
		}
		gone <- struct{}{}
	})
	f.upstream("u", u.URL)
	for proto, rt := range f.protocols() {
		for _, tool := range []string{"silent", "endless", "stream"} {
			ctx, leave := context.WithCancel(t.Context())
			left := make(chan error, 1)
			go func() {
				resp, err := rt.RoundTrip(f.modern("u", "1", tool, "{}").WithContext(ctx))
				if err == nil {
					_, err = io.CopyN(io.Discard, resp.Body, 256<<10)
					leave()
					_ = resp.Body.Close()
				}
				left <- err
			}()
			<-began
			if tool == "silent" {
				leave()
			}
			<-left
			select {
			case <-gone:
			case <-time.After(waitTimeout):
				t.Fatalf("%s, %s: the upstream's call was not cancelled when the client disconnected", proto, tool)
			}
			leave()
		}
		f.assertServes(rt, "u")
	}
	for _, use := range f.records(audit.Filter{Kind: string(auditrecord.KindUse)}) {
		if o := f.outcome(use.ID); o.Status != "cancelled" && use.Item != "t" {
			t.Errorf("%s: outcome = %+v, want cancelled", use.Item, o)
		}
	}
}

// An upstream older than MCP 2026-07-28 does not treat a closed connection as a cancellation, so the gateway must send it one.
func TestDisconnectSendsACancellationToALegacyUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	began, notified := make(chan string, 1), make(chan string, 1)
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "tools/call":
			startEventStream(w)(note)
			began <- string(s.ID)
			<-s.Context().Done()
		case "notifications/cancelled":
			assertThat(t, "the upstream's own session id at the upstream", s.Header.Get("Mcp-Session-Id") == "upstream-session", s.Header)
			notified <- string(s.Params)
			w.WriteHeader(http.StatusAccepted)
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	for proto, rt := range f.protocols() {
		ctx, leave := context.WithCancel(t.Context())
		go func() {
			resp, err := rt.RoundTrip(f.modern("u", `"client's"`, "t", "{}").WithContext(ctx))
			if err == nil {
				_, _ = io.Copy(io.Discard, resp.Body)
				_ = resp.Body.Close()
			}
		}()
		id := <-began
		leave()
		select {
		case params := <-notified:
			assertThat(t, "a cancellation of the call's request id over "+proto, strings.Contains(params, `"requestId":`+id), params, id)
		case <-time.After(waitTimeout):
			t.Fatalf("%s: the upstream's call was not cancelled", proto)
		}
	}
}

func TestLegacyCancellationClosesTheRequestToAModernUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	began, gone := make(chan struct{}, 1), make(chan struct{}, 1)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/call" {
			serveSuccess(w, s)
			return
		}
		if name := s.Header.Get("Mcp-Name"); name != "silent" {
			send := startEventStream(w)
			if name == "noisy" {
				send(`{"jsonrpc":"2.0","method":"notifications/message","params":{"level":"info","data":"x"}}`)
			}
		}
		began <- struct{}{}
		<-s.Context().Done()
		gone <- struct{}{}
	})
	f.upstream("u", u.URL)
	for proto, rt := range f.protocols() {
		session := f.openSession(rt, "u")
		for _, tool := range []string{"silent", "open", "noisy"} {
			answer := make(chan string, 1)
			go func() {
				resp, err := rt.RoundTrip(f.legacy("u", session, "9007199254740993", "tools/call", `{"name":"`+tool+`","arguments":{}}`))
				if err != nil {
					answer <- err.Error()
					return
				}
				defer resp.Body.Close()
				body, _ := io.ReadAll(resp.Body)
				answer <- string(body)
			}()
			<-began
			other := f.openSession(rt, "u")
			for _, cancel := range []*http.Request{
				f.legacy("u", session, "", "notifications/cancelled", `{"requestId":9007199254740992}`),
				f.legacy("u", other, "", "notifications/cancelled", `{"requestId":9007199254740993}`),
			} {
				f.do(rt, cancel)
			}
			select {
			case <-gone:
				t.Fatal("the cancellation ended a different request, or one of another session")
			default:
			}
			resp, _ := f.do(rt, f.legacy("u", session, "", "notifications/cancelled", `{"requestId":9007199254740993}`))
			assertThat(t, "status 202", resp.StatusCode == http.StatusAccepted, resp.StatusCode)
			select {
			case <-gone:
			case <-time.After(waitTimeout):
				t.Fatalf("%s, %s: the upstream's call was not cancelled", proto, tool)
			}
			// MCP 2025-11-25 says that a cancelled request gets no JSON-RPC response.
			if got := <-answer; strings.Contains(got, `"id"`) {
				t.Errorf("%s, %s: a cancelled request was answered: %s", proto, tool, got)
			}
		}
	}
	for _, use := range f.records(audit.Filter{Kind: string(auditrecord.KindUse)}) {
		if o := f.outcome(use.ID); use.Method == "tools/call" && o.Status != "cancelled" {
			t.Errorf("outcome = %+v, want cancelled", o)
		}
	}
}
