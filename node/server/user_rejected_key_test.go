package server

import (
	"bufio"
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestRejectedPersonalKeyIsShownAndLeadsToTheLink(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	var accepted atomic.Value
	keyed := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Header.Get("X-Api-Key") != accepted.Load(), s.Method == "prompts/list":
			w.WriteHeader(http.StatusUnauthorized)
		case s.Method == "tools/list":
			reply(w, s, `{"resultType":"complete","tools":[{"name":"find","inputSchema":{"type":"object"}}]}`)
		default:
			serveSuccess(w, s)
		}
	})
	p.apply(
		"Upstream", "upstreams/crm",
		`{"url":"`+keyed.URL+`","userData":true,"credential":{"grant":"static","eachUser":true,"header":{"name":"X-Api-Key"}}}`,
	)
	alice := p.token("corp#alice")
	link := p.assertAskedToConnect(alice)
	b := newBrowser(t, p.idp, g.b)
	enter := func(key string) {
		b.fill = url.Values{"value": {key}}
		b.assertPage(b.press(b.open(link), "enter"), http.StatusOK, "crm is connected")
		p.waitForReplication()
	}
	assertPage := func(path string, texts ...string) {
		t.Helper()
		p.waitForReplication()
		shown := b.open(path)
		for _, text := range texts {
			b.assertPage(shown, http.StatusOK, text)
		}
	}
	request := func(method, params string) *http.Request {
		return g.e.message("crm", "1", method, params, "Authorization", "Bearer "+alice.Token)
	}
	askEdge := func(method string) string {
		_, body := g.e.do(p.rt, request(method, ""))
		return body
	}

	accepted.Store("first-key-of-alice")
	enter("first-key-of-alice")
	askEdge("prompts/list") // the refusal of an optional method proves nothing
	assertPage("/connect", "Connected.")

	accepted.Store("second-key-of-alice")
	listed := askEdge("tools/list")
	assertThat(t, "the tool that leads to the link", strings.Contains(listed, "connect_crm"), listed)
	offered := p.call(g.e, alice.Token, "connect_crm")
	assertThat(t, "the link from that tool", strings.Contains(offered, withoutInvitation(link)), offered)
	assertPage("/connect", "The server rejected your key", "Replace key")
	assertPage("/servers", "The server rejected your key", "Replace your key")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	listen := request("subscriptions/listen", `"notifications":{"toolsListChanged":true}`).WithContext(ctx)
	stream, err := g.e.protocols()["HTTP/2.0"].RoundTrip(listen)
	assertSucceeds(t, err)
	defer stream.Body.Close()
	enter("second-key-of-alice")
	isNotified := false
	for lines := bufio.NewScanner(stream.Body); !isNotified && lines.Scan(); {
		isNotified = strings.Contains(lines.Text(), "notifications/tools/list_changed")
	}
	assertThat(t, "the editor to hear of the new key", isNotified)
	listed = askEdge("tools/list")
	assertThat(t, "the server's own tools", strings.Contains(listed, `"find"`), listed)
	assertPage("/connect", "Connected.")

	// A key that the server accepts again needs no replacement.
	accepted.Store("")
	p.assertAskedToConnect(alice)
	assertPage("/connect", "The server rejected your key")
	accepted.Store("second-key-of-alice")
	p.assertServed(alice.Token)
	g.a.waitFor("the end of the rejection", func() bool { return !p.credential("corp#alice").IsRejected() })
}

func TestStatus403RejectsAPersonalKeyUnlessItConcernsOneTool(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, eras, forbidden, retryAfter string
		isRejected                        bool
	}{
		{name: "handshake", eras: onlyLegacyEra, forbidden: "initialize", isRejected: true},
		{name: "list", eras: onlyModernEra, forbidden: "tools/list", isRejected: true},
		{name: "list in a session", eras: onlyLegacyEra, forbidden: "tools/list", isRejected: true},
		{name: "rate limit", eras: onlyModernEra, forbidden: "tools/list", retryAfter: "1"},
		{name: "one tool", eras: onlyModernEra, forbidden: "tools/call"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f := launch(t)
			p := newPeople(t, onlyModernEra, f)
			keyed := newScriptedUpstream(t, test.eras, func(w http.ResponseWriter, s *upstreamRequest) {
				switch s.Method {
				case test.forbidden:
					w.Header().Set("Retry-After", test.retryAfter)
					writeJSON(w, http.StatusForbidden, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"error":{"code":-32000,"message":"no"}}`)
				case "tools/list":
					reply(w, s, `{"resultType":"complete","tools":[{"name":"t","inputSchema":{"type":"object"}}]}`)
				default:
					serveSuccess(w, s)
				}
			})
			p.apply("Upstream", "upstreams/crm",
				`{"url":"`+keyed.URL+`","userData":true,"credential":{"grant":"static","eachUser":true,"header":{"name":"X-Api-Key"}}}`)
			alice := p.token("corp#alice")
			b := newBrowser(t, p.idp, f)
			b.fill = url.Values{"value": {"the-key-of-alice"}}
			b.assertPage(b.press(b.open(p.assertAskedToConnect(alice)), "enter"), http.StatusOK, "crm is connected")

			bearer := []string{"Authorization", "Bearer " + alice.Token}
			f.do(p.rt, f.modern("crm", "1", "t", "{}", bearer...))
			params := `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`
			opened, _ := f.do(p.rt, f.legacy("crm", "", "0", "initialize", params, bearer...))
			_, listed := f.do(p.rt, f.legacy("crm", opened.Header.Get("Mcp-Session-Id"), "2", "tools/list", "", bearer...))

			if got := strings.Contains(listed, "connect_crm"); got != test.isRejected {
				t.Errorf("the list has the tool for the link: %t, want %t: %s", got, test.isRejected, listed)
			}
			if got := strings.Contains(b.open("/connect").text, "The server rejected your key"); got != test.isRejected {
				t.Errorf("the page says that the key was rejected: %t, want %t", got, test.isRejected)
			}
			assertThat(t, "no repeated call", len(keyed.got("tools/call")) <= 1, len(keyed.got("tools/call")))
		})
	}
}
