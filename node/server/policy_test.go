package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestListsContainOnlyPermittedItems(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.policy("all", `
		permit (principal, action, resource)
			when { [Tool::"new/open", Prompt::"new/open", Resource::"new/test://open", Resource::"new/test://open/{id}",
			Tool::"old/open", Prompt::"old/open", Resource::"old/test://open", Resource::"old/test://open/{id}"].contains(resource) };
		permit (principal, action == Action::"tools/call", resource)
			when { [Tool::"new/limited", Tool::"old/limited"].contains(resource) && context.arguments.limit <= 10 };`)
	f.upstream("new", newScriptedUpstream(t, onlyModernEra, serveLists).URL)
	f.upstream("old", newScriptedUpstream(t, onlyLegacyEra, serveLists).URL)
	protocols := f.protocols()
	for proto, rt := range protocols {
		sessions := map[string]string{"new": f.openSession(rt, "new"), "old": f.openSession(rt, "old")}
		for method, c := range map[string]struct {
			member, item string
			shown        []string
		}{
			"tools/list":               {"tools", toolItem, []string{"open", "limited"}},
			"prompts/list":             {"prompts", promptItem, []string{"open"}},
			"resources/list":           {"resources", resourceItem, []string{"open"}},
			"resources/templates/list": {"resourceTemplates", templateItem, []string{"open"}},
		} {
			var shown []string
			for _, name := range c.shown {
				shown = append(shown, fmt.Sprintf(c.item, name))
			}
			list := `"` + c.member + `":[` + strings.Join(shown, ",") + `]`
			for _, upstream := range []string{"new", "old"} {
				for era, r := range map[string]*http.Request{
					"modern": f.message(upstream, "1", method, ""), "legacy": f.legacy(upstream, sessions[upstream], "1", method, `{}`),
				} {
					resp, body := f.do(rt, r)
					if resp.StatusCode != http.StatusOK || !strings.Contains(body, list) || strings.Contains(body, "closed") ||
						strings.Contains(body, `"public"`) || !strings.Contains(body, `"x-more":[ 1 ]`) {
						t.Errorf("%s over %s, %s client of %s: response = %s, want only the permitted items, with unknown fields kept",
							method, proto, era, upstream, body)
					}
					if era == "modern" && !strings.Contains(body, `"cacheScope":"private"`) {
						t.Errorf("%s of %s lacks cacheScope \"private\": %s", method, upstream, body)
					}
				}
			}
		}
	}
}

func TestEveryMCPRequestIsAuthorizedForTheToolPromptOrResourceItNames(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.policy("all", `
		permit (principal, action == Action::"tools/call", resource == Tool::"u/open");
		permit (principal, action == Action::"tools/call", resource == Tool::"u/limited")
			when { context.arguments has limit && context.arguments.limit <= 1000 };
		permit (principal, action == Action::"prompts/get", resource == Prompt::"u/open");
		permit (principal, action == Action::"resources/read", resource == Resource::"u/test://open");
		permit (principal, action == Action::"tools/call", resource == Tool::"u/fatal");
		forbid (principal, action == Action::"tools/call", resource == Tool::"u/fatal");`)
	u := newScriptedUpstream(t, bothEras, serveSuccess)
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/3.0"]
	session := f.openSession(rt, "u")
	listen := func(uris string) *http.Request {
		return f.message("u", "1", "subscriptions/listen", `"notifications":{"resourceSubscriptions":[`+uris+`]}`)
	}
	complete := func(ref string) *http.Request {
		return f.message("u", "1", "completion/complete", `"ref":`+ref+`,"argument":{"name":"a","value":""}`)
	}
	legacy := func(method, params string) *http.Request { return f.legacy("u", session, "1", method, params) }
	for name, c := range map[string]struct {
		r      *http.Request
		denied string // part of the expected denial message, or empty if the request is allowed
	}{
		"an open tool":               {f.modern("u", "1", "open", `{}`), ""},
		"a closed tool":              {f.modern("u", "1", "closed", `{}`), `access to u/closed`},
		"a tool in another case":     {f.modern("u", "1", "Open", `{}`), "no policy permits it"},
		"a tool of a longer name":    {f.modern("u", "1", "open/x", `{}`), "no policy permits it"},
		"a tool without name":        {f.modern("u", "1", "", `{}`, "Mcp-Name", " "), "no policy permits it"},
		"a prompt as a tool":         {f.message("u", "1", "prompts/get", `"name":"limited"`), "no policy permits it"},
		"forbid beats permit":        {f.modern("u", "1", "fatal", `{}`), "forbidden by policy all#6"},
		"within the limit":           {f.modern("u", "1", "limited", `{"limit":1000}`), ""},
		"within, written otherwise":  {f.modern("u", "1", "limited", `{"limit":1e3}`), ""},
		"over the limit":             {f.modern("u", "1", "limited", `{"limit":1001}`), "no policy permits it"},
		"without the argument":       {f.modern("u", "1", "limited", `{}`), "no policy permits it"},
		"the argument as text":       {f.modern("u", "1", "limited", `{"limit":"5"}`), "no policy permits it"},
		"the argument as fraction":   {f.modern("u", "1", "limited", `{"limit":5.5}`), "no policy permits it"},
		"the argument beyond int64":  {f.modern("u", "1", "limited", `{"limit":-9223372036854775809}`), "no policy permits it"},
		"the argument in other case": {f.modern("u", "1", "limited", `{"limit":5,"LIMIT":5000}`), "differs only in case"},
		"an open prompt":             {f.message("u", "1", "prompts/get", `"name":"open"`), ""},
		"a closed prompt":            {f.message("u", "1", "prompts/get", `"name":"closed"`), `access to the prompt u/closed`},
		"an open resource":           {f.message("u", "1", "resources/read", `"uri":"test://open"`), ""},
		"a way to a closed resource": {
			f.message("u", "1", "resources/read", `"uri":"test://open/../../closed"`), `access to the resource u/test://open/../../closed`,
		},
		"another way to it":           {f.message("u", "1", "resources/read", `"uri":"TEST://open"`), `access to the resource u/TEST://open`},
		"a closed resource":           {f.message("u", "1", "resources/read", `"uri":"test://closed"`), `access to the resource u/test://closed`},
		"completion of a prompt":      {complete(`{"type":"ref/prompt","name":"open"}`), ""},
		"completion of a closed one":  {complete(`{"type":"ref/prompt","name":"closed"}`), `access to the prompt`},
		"completion of a resource":    {complete(`{"type":"ref/resource","uri":"test://open"}`), ""},
		"completion of a closed URI":  {complete(`{"type":"ref/resource","uri":"test://closed","name":"open"}`), `access to the resource`},
		"listening to a resource":     {listen(`"test://open"`), ""},
		"listening to a closed one":   {listen(`"test://closed"`), `access to the resource u/test://closed`},
		"listening to one too many":   {listen(`"test://open","test://closed"`), `access to the resource u/test://closed`},
		"subscribing":                 {legacy("resources/subscribe", `{"uri":"test://open"}`), ""},
		"subscribing to a closed one": {legacy("resources/subscribe", `{"uri":"test://closed"}`), `access to the resource`},
		"a closed tool, legacy":       {legacy("tools/call", `{"name":"closed"}`), `access to u/closed`},
	} {
		before := len(u.got(""))
		resp, body := f.do(rt, c.r)
		reached := len(u.got("")) > before
		if c.denied == "" {
			assertThat(t, name+" to succeed and reach the upstream",
				resp.StatusCode == http.StatusOK && reached && decode(t, body).Error.Code == 0, body)
			continue
		}
		assertResponse(t, resp, body, http.StatusOK, 1001, c.denied)
		assertThat(t, name+" not to reach the upstream", !reached)
		assertThat(t, "the denial of "+name+" to refer to an operator", strings.Contains(decode(t, body).Error.Data.Advice, "operator"), body)
	}
}

func TestAgentsWithoutRightsDoNotReachTheUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, bothEras, serveSuccess)
	f.putStaticUpstream("u", u.URL, "X-Api-Key", "k")
	f.upstream("v", u.URL)
	f.policy("some", `permit (principal == Agent::"B", action, resource in Upstream::"v");`)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B"}})
	_, f.token = f.issue("B")
	rt := f.protocols()["HTTP/2.0"]
	for _, r := range []*http.Request{
		f.legacy("u", "", "1", "initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`),
		f.legacy("u", "", "1", "ping", `{}`), f.message("u", "1", "server/discover", ""), f.message("u", "1", "tools/list", ""),
		f.message("u", "1", "subscriptions/listen", `"notifications":{"toolsListChanged":true}`), f.modern("u", "1", "t", "{}"),
	} {
		resp, body := f.do(rt, r)
		assertResponse(t, resp, body, http.StatusOK, 1001, "operator")
	}
	for _, r := range []*http.Request{
		f.legacy("u", "", "", "notifications/initialized", `{}`), f.request(http.MethodGet, "u", "", "Accept", "text/event-stream"),
		f.request(http.MethodDelete, "u", ""),
	} {
		resp, body := f.do(rt, r)
		assertResponse(t, resp, body, http.StatusForbidden, 0, "no policy permits agent B to use u")
	}
	assertThat(t, "no request of an agent without rights to reach the upstream", len(u.got("")) == 0, len(u.got("")))
	f.openSession(rt, "v")
}

func TestPolicyChangesApplyToTheNextCall(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/1.1"]
	for i := range 20 {
		f.assertServes(rt, "u")
		f.policy("no", `forbid (principal, action, resource == Tool::"u/t");`)
		resp, body := f.do(rt, f.modern("u", "1", "t", "{}"))
		assertResponse(t, resp, body, http.StatusOK, 1001, "forbidden by policy no")
		if i%2 == 0 {
			f.policy("no", `forbid (principal, action, resource == Tool::"u/other");`)
		} else {
			f.apply(&raftfsm.DeletePolicy{Name: "no"})
		}
	}
	f.apply(&raftfsm.DeletePolicy{Name: "all"})
	resp, body := f.do(rt, f.modern("u", "1", "t", "{}"))
	assertResponse(t, resp, body, http.StatusOK, 1001, "give agent A access to u/t")
}

// Servers built on the official SDKs resolve "u://x/a/../b" to "u://x/b", so another spelling of a URI must not get around a policy.
func TestPoliciesCoverEquivalentResourceURIs(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.policy("all", `permit (principal, action, resource)
		when { [Resource::"u/file:///open", Resource::"u/file:///secret", Resource::"u/FILE:///secret", Resource::"u/not a URL",
		Resource::"u/https://open.example", Resource::"u/file:///My File.md", Resource::"u/file:///open/../other"].contains(resource) };`)
	f.policy("closed", `forbid (principal, action, resource == Resource::"u/file:///secret");`)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	for uri, denied := range map[string]bool{
		"file:///open": false, "file:///secret": true, "file:///open/../secret": true, "FILE:///secret": true, "file:///%2e/secret": true,
		"file://localhost/secret": true, "not a URL": false,
		"https://open.example": false, "file:///My File.md": false, "file:///open/../other": true,
	} {
		_, body := f.do(rt, f.message("u", "1", "resources/read", `"uri":"`+uri+`"`))
		assertThat(t, "error 1001 only if a policy forbids "+uri, (decode(t, body).Error.Code == 1001) == denied, body)
	}
}
