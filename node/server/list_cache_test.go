package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestListsAreCachedUntilTheyExpireOrChange(t *testing.T) {
	t.Parallel()
	f := launch(t)
	changed := make(chan struct{})
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "tools/list":
			next := `,"nextCursor":"more"`
			if strings.Contains(s.Body, `"cursor"`) {
				next = ""
			}
			reply(w, s, `{"resultType":"complete","ttlMs":60000,"cacheScope":"private","tools":[{"name":"open`+next[min(len(next),
				2):min(len(next), 4)]+`","inputSchema":{}},{"name":"closed","inputSchema":{}}]`+next+`}`)
		case "prompts/list":
			reply(w, s, `{"resultType":"complete","ttlMs":0,"cacheScope":"private","prompts":[]}`)
		case "server/discover":
			reply(w, s, `{"resultType":"complete","ttlMs":60000,"cacheScope":"public","supportedVersions":["2026-07-28"],`+
				`"capabilities":{"tools":{"listChanged":true}}}`)
		case "subscriptions/listen":
			send := startEventStream(w)
			meta := `"_meta":{"io.modelcontextprotocol/subscriptionId":` + string(s.ID) + `}`
			send(`{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{"notifications":{"toolsListChanged":true},` +
				meta + `}}`)
			<-changed
			send(`{"jsonrpc":"2.0","method":"notifications/tools/list_changed","params":{` + meta + `}}`)
			<-s.Context().Done()
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	list := func(method string) string {
		_, body := f.do(rt, f.message("u", "1", method, ""))
		return body
	}
	// listed counts the client's list requests that reached the upstream. They have the id 1, unlike the gateway's own requests.
	listed := func(method string) (n int) {
		for _, s := range u.got(method) {
			if string(s.ID) == "1" {
				n++
			}
		}
		return n
	}
	first := list("tools/list")
	for range 3 {
		assertThat(
			t, "the cached list to have the same tools",
			strings.Contains(list("tools/list"), `"open`) && strings.Contains(first, `"open`), list("tools/list"),
		)
		list("prompts/list")
	}
	assertThat(t, "1 tools/list and 3 prompts/list requests at the upstream",
		listed("tools/list") == 1 && listed("prompts/list") == 3, listed("tools/list"), listed("prompts/list"))
	uses := f.records(audit.Filter{Upstream: "u", Kind: string(auditrecord.KindUse)})
	assertThat(t, "4 use records, and none for cached lists", len(uses) == 4, len(uses))

	f.policy("no", `forbid (principal, action, resource == Tool::"u/closed");`)
	assertThat(t, "a new policy to filter the cached list at once", !strings.Contains(list("tools/list"), "closed"))
	f.apply(&raftfsm.DeletePolicy{Name: "no"})
	session := f.openSession(rt, "u")
	_, body := f.do(rt, f.legacy("u", session, "1", "tools/list", `{}`))
	assertThat(
		t, "the cached list in legacy form for a legacy client",
		strings.Contains(body, `"open`) && !strings.Contains(body, "ttlMs") && !strings.Contains(body, "resultType"), body,
	)
	for range 2 {
		_, body = f.do(rt, toAggregateEndpoint(f.message("x", "1", "tools/list", "")))
		assertThat(t, "the cached list with a TTL at the aggregate endpoint",
			strings.Contains(body, `u__open`) && !strings.Contains(body, `"ttlMs":0`), body)
	}
	assertThat(t, "3 tools/list requests after /mcp has fetched both pages once", listed("tools/list") == 3, listed("tools/list"))

	s := f.stream(rt, f.message("u", `"l"`, "subscriptions/listen", `"notifications":{"toolsListChanged":true}`))
	s.next()
	close(changed)
	assertThat(t, "a list_changed notification", strings.Contains(s.next(), "list_changed"))
	list("tools/list")
	assertThat(t, "4 tools/list requests after the list changed", listed("tools/list") == 4, listed("tools/list"))
	_ = s.resp.Body.Close()
}

func TestCachedListsAreSeparatePerUser(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://127.0.0.1:1"}})
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		reply(
			w, s, `{"resultType":"complete","ttlMs":60000,"cacheScope":"private","resources":[{"uri":"of:`+s.Header.Get("X-Key")+`","name":"x"}]}`,
		)
	})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "u", URL: u.URL, Grant: raftfsm.GrantStatic, Header: "X-Key", EachUser: true,
	}})
	upstream, _ := f.cluster.Read().Upstream("u")
	for _, user := range []string{"ann", "bob"} {
		f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + user, IdP: "corp", Subject: user}})
		f.key("u", "corp#"+user, "key-of-"+user, upstream.ModifyIndex)
	}
	for range 2 {
		for _, user := range []string{"ann", "bob"} {
			_, token := f.issueFor("A", "corp#"+user)
			_, body := f.do(f.protocols()["HTTP/1.1"], f.message("u", "1", "resources/list", "", "Authorization", "Bearer "+token))
			assertThat(t, "the list of the user "+user, strings.Contains(body, "of:key-of-"+user), body)
		}
	}
	assertThat(t, "2 resources/list requests at the upstream", len(u.got("resources/list")) == 2, len(u.got("resources/list")))
}

// key stores a user's personal key for an upstream.
func (f *fixture) key(upstream, user, value string, upstreamIndex uint64) {
	f.t.Helper()
	f.keyOf(1, upstream, user, value, upstreamIndex)
}
