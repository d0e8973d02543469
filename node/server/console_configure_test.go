package server

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

// addDesk adds the upstream "desk", which accepts only API keys that begin with "good", and returns its URL.
func addDesk(t *testing.T, p *people) string {
	target, err := url.Parse(newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	assertSucceeds(t, err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("X-Key") == "throttled-key":
			w.WriteHeader(http.StatusTooManyRequests)
		case !strings.HasPrefix(r.Header.Get("X-Key"), "good"):
			w.WriteHeader(http.StatusUnauthorized)
		case r.Header.Get("Mcp-Method") == "tools/list":
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(`{"jsonrpc":"2.0","id":1,"result":{"tools":[]}}`))
		default:
			httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	p.apply("Upstream", "upstreams/desk", keyedSpec(server.URL, "good-first-key"))
	return server.URL
}

func keyedSpec(address, key string) string {
	return `{"url":"` + address + `","credential":{"grant":"static","header":{"name":"X-Key","value":"` + key + `"}}}`
}

func TestConsoleFormsChangeOnlyTheirFields(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	addDesk(t, p)
	const limits, listing, admins = "section=limits&name=desk", "section=listing&name=desk", "section=admins&name=corp"
	outdated := o.openSection(limits, "Calls per minute")
	for _, c := range []struct{ query, shows, fields, path, stored string }{
		{limits, "Limits of desk", "limits.perMinute=60&limits.atOnce=2", "upstreams/desk", `"limits":{"perMinute":60,"atOnce":2}`},
		{listing, "Run by", "listing.summary=<b>", "upstreams/desk", `"listing":{"summary":`},
		{"section=pin&name=desk", "New tools pass", "pin=true", "upstreams/desk", `"atOnce":2},"pin":true`},
		{limits, `value="60"`, "limits.perMinute=60&limits.atOnce=", "upstreams/desk", `"limits":{"perMinute":60},"pin":true`},
		{listing, `value="&lt;b&gt;"`, "listing.summary=", "upstreams/desk", `","limits"`},
		{"section=pin&name=desk", "checked", "", "upstreams/desk", `"limits":{"perMinute":60},"credential"`},
		{admins, "Operators", "admins.operator=ann@corp.example%0D%0Agroup:a,b", "identityproviders/corp", `["user:ann","group:a,b"]`},
		{admins, ">ann@corp.example</bdi>", "admins.operator=group:a,b", "identityproviders/corp", `"operator":["group:a,b"]`},
		{
			"section=redaction&upstream=desk", `value="email" checked`, "new=pii&upstreams=desk&classes=email", "redactions/pii",
			`"spec":{"upstreams":["desk"],"of":"results","classes":["email"],"action":"mask"}`,
		},
		{"section=redaction&name=pii", `value="desk" checked`, "upstreams=desk&classes=card&action=hash", "redactions/pii", `["card"]`},
	} {
		preview := o.openSection(c.query, c.shows)(c.fields)
		assertThat(t, "a command that keeps other fields", regexp.MustCompile(`sallyport (set|create) `).MatchString(preview.text), preview.text)
		o.assertPage(o.applyProposal(preview), http.StatusOK, "")
		f.assertAdmin(f.admin(http.MethodGet, "/v1/"+c.path, ""), http.StatusOK, c.stored)
	}
	f.assertServes(f.protocols()["HTTP/2.0"], "desk")
	o.assertPage(o.applyProposal(o.openSection(admins, "")("admins.viewer=user:ann")), http.StatusOK, "<dt>Administrators<dd><div>viewer: ")
	o.assertPage(o.openSection("section=redaction&name=pii", "")("classes=card&tools=a"), http.StatusOK, "--unset=upstreams")
	p.apply("Redaction", "redactions/desk-personal-data", `{"classes":["card"]}`)
	o.openSection("section=redaction&upstream=desk", `value="desk-personal-data-2"`)
	first := regexp.MustCompile(`(?s)name="classes".*?</label>`).FindString(o.open(o.base + "configure?section=redaction").text)
	assertThat(t, "secrets as the first data to hide", strings.Contains(first, "Passwords, keys and tokens"), first)
	o.assertPage(outdated("limits.perDay=5"), http.StatusPreconditionFailed, "You have both changed: Calls per minute")
	o.assertPage(o.openSection(limits, "")("limits.perDay=many"), http.StatusUnprocessableEntity, "Calls per day</a>: must be")
	o.assertPage(o.openSection(listing, "")("listing.title=Kept"), http.StatusUnprocessableEntity, `value="Kept"`)
	o.assertPage(o.openSection(admins, "")("admins.owner=bob@corp.example"), http.StatusUnprocessableEntity, "has not verified")
	o.assertPage(o.open(o.base+"configure?section=limits"), http.StatusNotFound, "no such form")

	p.apply("Team", "teams/sales", `{"owns":["sales-*"],"urls":["https://sales.example"]}`)
	p.apply("Upstream", "upstreams/sales-db", `{"url":"https://sales.example"}`)
	signIn := func(request string) {
		issued := f.assertAdmin(f.admin(http.MethodPost, "/v1/admin-tokens", request), http.StatusCreated, "")
		o = p.operator(f)
		o.post("signin", "token="+regexp.MustCompile(`spa_[\w-]+`).FindString(issued.body))
	}
	signIn(`{"role":"team","team":"sales"}`)
	o.assertPage(o.applyProposal(o.openSection("section=limits&name=sales-db", "Preview")("limits.atOnce=1")), http.StatusOK, "is changed")
	o.assertPage(o.openSection(limits, "Your team cannot")("limits.atOnce=1"), http.StatusForbidden, "")
	signIn(`{"role":"viewer"}`)
	o.assertPage(o.openSection(limits, "needs the role operator")("limits.atOnce=1"), http.StatusForbidden, "")
}

func TestConsoleAsksBeforeReplacingAWorkingKey(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	address := addDesk(t, p)
	edit := func(spec string) page {
		text := resourceEdit{kind: "Upstream", name: "desk", spec: spec}.document()
		return o.post("resources/upstreams/edit", "name=desk&text="+url.QueryEscape(text))
	}
	o.assertPage(edit(`{"url":"`+address+`"}`), http.StatusOK,
		"This change destroys permanently: 1 stored secret (spec.credential.header.value)")
	o.assertPage(edit(keyedSpec(address, "mistyped-key")), http.StatusOK, "failed its test")
	o.assertPage(o.post("upstreams/key", "name=desk&header=good-second-key"), http.StatusOK, "The new key works")
	o.assertPage(o.post("upstreams", "name=new&grant=static&header=X-Key&value=mistyped-key&url="+address), http.StatusOK, "Store anyway")
	o.assertPage(o.post("upstreams/key", "name=desk&header=throttled-key"), http.StatusOK, "try again later")
	refused := o.post("upstreams/key", "name=desk&header=mistyped-key")
	o.assertPage(refused, http.StatusOK, "HTTP 401")
	f.assertServes(f.protocols()["HTTP/2.0"], "desk")
	o.assertPage(o.submitForm(refused, "Store anyway"), http.StatusOK, "The key is saved")

	down := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	// With the upstream down, the console cannot test a new API key, and must warn before it replaces the old one.
	down.Close()
	p.apply("Upstream", "upstreams/desk", `{"pin":true,`+keyedSpec(down.URL, "first-key")[1:])
	o.assertPage(edit(keyedSpec(down.URL, "first-key")), http.StatusOK, "This change removes these settings: pin.")
	asked := edit(`{"pin":true,` + keyedSpec(down.URL, "second-key")[1:])
	o.assertPage(asked, http.StatusOK, "This change overwrites spec.credential.header.value with an untested value")
}
