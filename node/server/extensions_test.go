package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// With the extension MCP Apps, a server offers a user interface at a ui:// URI. The merged endpoint /mcp must keep that scheme. It must
// also accept tool names without an upstream prefix, because the user interface does not know the prefix.
func TestMCPAppsCanLoadTheirUIAndCallToolsAtTheAggregateEndpoint(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const view = `"_meta":{"ui":{"resourceUri":"ui://charts/view.html"}}`
	for _, name := range []string{"charts", "a-team-with-as-long-a-name-as-a"} {
		f.upstream(name, newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
			switch s.Method {
			case "tools/list":
				reply(w, s, `{"resultType":"complete","tools":[{"name":"draw","inputSchema":{"type":"object"},`+view+`},{"name":"of-`+name+
					`","inputSchema":{"type":"object"}}]}`)
			case "resources/read":
				assertThat(t, "the unprefixed URI at the upstream", strings.Contains(s.Body, `"uri":"ui://charts/view.html"`), s.Body)
				reply(w, s, `{"resultType":"complete","contents":[{"uri":"ui://charts/view.html","text":"done"}]}`)
			default:
				serveSuccess(w, s)
			}
		}).URL)
	}
	rt := f.protocols()["HTTP/2.0"]
	_, body := f.do(rt, toAggregateEndpoint(f.message("", "1", "tools/list", "")))
	names, _ := parseListItems(t, body)
	assertThat(t, "the view's URI prefixed with its upstream", strings.Contains(body, `"resourceUri":"ui://charts+charts/view.html"`), body)
	for _, name := range append(names, "of-charts") {
		assertThat(t, "a tool name of at most 44 characters", len(name) <= 44, name)
		_, body := f.do(rt, toAggregateEndpoint(f.modern("", "1", name, "{}")))
		assertThat(t, "the call of "+name+" to succeed", strings.Contains(body, `"done"`), body)
	}
	_, body = f.do(rt, toAggregateEndpoint(f.modern("", "1", "draw", "{}")))
	assertThat(t, "an error for a tool name that several upstreams have", decode(t, body).Error.Code != 0, body)
	_, body = f.do(rt, toAggregateEndpoint(f.message("", "1", "resources/read", `"uri":"ui://charts+charts/view.html"`)))
	assertThat(t, "the view's content under its prefixed URI",
		strings.Contains(body, `"uri":"ui://charts+charts/view.html","text":"done"`), body)
}

func TestPoliciesOnMCPResourcesAlsoApplyToSkills(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const entry = `{"uri":"skill://sell/SKILL.md","frontmatter":{"name":"sell"},"resources":[{"uri":"skill://sell/prices.md"}]}`
	f.upstream("shop", newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "skills/list":
			reply(w, s, `{"resultType":"complete","skills":[`+entry+`,{"uri":"skill://secret/SKILL.md"}]}`)
		case "skills/get":
			assertThat(t, "the unprefixed URI at the upstream", strings.Contains(s.Body, `"uri":"skill://sell/SKILL.md"`), s.Body)
			reply(w, s, `{"resultType":"complete","skill":`+entry+`}`)
		default:
			serveSuccess(w, s)
		}
	}).URL)
	f.policy("no", `forbid (principal, action, resource == Resource::"shop/skill://secret/SKILL.md");`)
	rt := f.protocols()["HTTP/2.0"]
	for _, c := range []struct {
		prefix string
		at     func(*http.Request) *http.Request
	}{{"", func(r *http.Request) *http.Request { return r }}, {"shop+", toAggregateEndpoint}} {
		_, body := f.do(rt, c.at(f.message("shop", "1", "skills/list", "")))
		assertThat(t, "the permitted skill files in the list, and no forbidden one",
			strings.Contains(body, `"uri":"`+c.prefix+`skill://sell/prices.md"`) && !strings.Contains(body, "secret"), body)
		_, body = f.do(rt, c.at(f.message("shop", "1", "skills/get", `"uri":"`+c.prefix+`skill://sell/SKILL.md"`)))
		assertThat(t, "the skill under its prefixed URI", strings.Contains(body, `"uri":"`+c.prefix+`skill://sell/SKILL.md"`), body)
		_, body = f.do(rt, c.at(f.message("shop", "1", "skills/get", `"uri":"`+c.prefix+`skill://secret/SKILL.md"`)))
		assertThat(t, "error 1001 for a forbidden skill", decode(t, body).Error.Code == 1001, body)
	}
}

func TestToolListsAndPolicyDecisionsCanDependOnAForwardedClientHeader(t *testing.T) {
	t.Parallel()
	f := launch(t)
	for name, eras := range map[string]string{"new": onlyModernEra, "old": onlyLegacyEra} {
		u := newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method == "tools/list" {
				reply(w, s, `{"resultType":"complete","tools":[{"name":"of-`+s.Header.Get("X-Tenant")+
					`","inputSchema":{"type":"object"}}],"ttlMs":60000,"cacheScope":"public"}`)
				return
			}
			serveSuccess(w, s)
		})
		f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
			Name: name, URL: u.URL, Grant: raftfsm.GrantNone, PassHeaders: []string{"X-Tenant"},
		}})
		f.policy("tenants", `forbid (principal, action == Action::"tools/call", `+
			`resource) when { context.headers.hasTag("X-Tenant") && context.headers.getTag("X-Tenant") == "closed" };`)
		rt := f.protocols()["HTTP/2.0"]
		for _, at := range []func(*http.Request) *http.Request{toAggregateEndpoint, func(r *http.Request) *http.Request { return r }} {
			for _, tenant := range []string{"one", "two"} {
				_, body := f.do(rt, at(f.message(name, "1", "tools/list", "", "X-Tenant", tenant, "X-Other", "x")))
				names, _ := parseListItems(t, body)
				assertThat(t, name+" to list the tools of the tenant "+tenant, strings.HasSuffix(names[len(names)-1], "of-"+tenant), body)
			}
		}
		_, body := f.do(rt, f.modern(name, "1", "t", "{}", "X-Tenant", "closed"))
		assertThat(t, "error 1001 for a tenant that a policy forbids", decode(t, body).Error.Code == 1001, body)
		_, body = f.do(rt, f.modern(name, "1", "t", "{}", "X-Tenant", "open"))
		assertThat(t, "the call of a permitted tenant to succeed", strings.Contains(body, `"done"`), body)
		for _, s := range u.got("") {
			assertThat(t, "no unlisted header at the upstream", s.Header.Get("X-Other") == "")
		}
	}
}

func TestMCPExtensionMethodIsForwardedOnlyIfEnabledAndPermittedByPolicy(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	ask := func(method string) string {
		_, body := f.do(rt, f.message("u", "1", method, `"query":"x"`))
		return body
	}
	assertThat(t, "error -32601 for an unlisted method", decode(t, ask("acme/search")).Error.Code == -32601)
	f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: "default", Methods: map[string][]string{"u": {
		"acme/search", "acme/delete",
	}}}})
	body := ask("acme/search")
	assertThat(t, "error 1001, because a permit for all actions excludes extension methods", decode(t, body).Error.Code == 1001, body)
	f.policy("search", `permit (principal in Role::"r", action == Action::"acme/search", resource in Upstream::"u");`)
	body = ask("acme/search")
	assertThat(t, "the permitted method to succeed", strings.Contains(body, `"done"`), body)
	assertThat(t, "error 1001 for a method that is not permitted", decode(t, ask("acme/delete")).Error.Code == 1001)
	assertThat(t, "only the permitted method to reach the upstream", len(u.got("acme/search")) == 1 && len(u.got("acme/delete")) == 0)
}
