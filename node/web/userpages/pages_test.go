package userpages

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"golang.org/x/net/html"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// journey visits a page of every kind, and calls the given function with each.
func (f *fixture) journey(see func(*view)) {
	f.t.Helper()
	f.token("gt-bob", "corp#bob", nil)
	for _, path := range []string{
		"/login?idp=none", "/login?return=//x", "/logout", "/callback", "/callback?state=a&code=b", "/nothing", "/console/style.css",
	} {
		see(f.browser.get(f.gateway.URL + path))
	}
	f.browser.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.Response.Request.URL.Host == strings.TrimPrefix(f.gateway.URL, "https://") {
			see(&view{Response: r.Response})
		}
		return nil
	}
	f.signIn(f.browser, "alice")
	for _, path := range []string{"/connect", "/connect/crm", "/connect/crm?token=gt-bob", "/connect/other", "/logout", "/calls"} {
		see(f.browser.get(f.gateway.URL + path))
	}
	page := f.browser.get(f.gateway.URL + "/connect/crm")
	see(f.browser.post(f.gateway.URL+"/connect/crm", page.form(f.t, "/connect/crm", url.Values{"do": {"connect"}})))
	see(f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}}))
	see(f.browser.get(f.gateway.URL + "/connect"))
	see(f.browser.post(f.gateway.URL+"/connect/crm", nil))
	f.state.PutProvider("partners", f.provider, oauthtest.ClientSecret, nil)
	see(f.browser.get(f.gateway.URL + "/login"))
	see(f.browser.post(f.gateway.URL+"/logout", page.form(f.t, "/logout", nil)))
}

func TestEveryPageHasSecurityHeaders(t *testing.T) {
	f := newFixture(t)
	seen := 0
	f.journey(func(v *view) {
		seen++
		for name, want := range map[string]string{
			"Content-Security-Policy": "default-src 'none'; style-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
			"Referrer-Policy":         "no-referrer", "X-Content-Type-Options": "nosniff", "Cache-Control": "no-store",
			"Cross-Origin-Opener-Policy": openerPolicy(v.Request.URL.Path),
		} {
			if v.Request.URL.Path == PathStyle && name == "Cache-Control" {
				want = "public, max-age=3600"
			}
			if got := v.Header.Get(name); got != want {
				t.Errorf("%s %s: %s is %q, want %q", v.Request.Method, v.Request.URL, name, got, want)
			}
		}
	})
	if seen < 20 {
		t.Errorf("%d responses were checked, want at least 20", seen)
	}
}

func TestEveryPageHasValidMarkup(t *testing.T) {
	f := newFixture(t)
	f.journey(func(v *view) {
		if !strings.HasPrefix(v.Header.Get("Content-Type"), "text/html") || v.root == nil {
			return
		}
		count := map[string]int{}
		for n := range v.root.Descendants() {
			if n.Type != html.ElementNode {
				continue
			}
			count[n.Data]++
			checkElement(t, v, n)
		}
		for _, name := range []string{"h1", "main", "title", "link"} {
			if count[name] != 1 {
				t.Errorf("%s has %d <%s> elements, want 1", v.Request.URL, count[name], name)
			}
		}
	})
}

// checkElement checks that an element works under the content security policy, and with a screen reader.
func checkElement(t *testing.T, v *view, n *html.Node) {
	t.Helper()
	for _, a := range n.Attr {
		if strings.HasPrefix(a.Key, "on") || a.Key == "style" || strings.HasPrefix(strings.ToLower(a.Val), "javascript:") {
			t.Errorf("%s: <%s> has the forbidden attribute %s=%q", v.Request.URL, n.Data, a.Key, a.Val)
		}
	}
	switch n.Data {
	case "script", "style", "iframe", "img":
		t.Errorf("%s has a forbidden <%s> element", v.Request.URL, n.Data)
	case "html":
		if browsertest.Attribute(n, "lang") != "en" {
			t.Errorf("%s lacks lang=\"en\"", v.Request.URL)
		}
	case "input":
		if browsertest.Attribute(n, "type") != "hidden" {
			t.Errorf("%s has an input without a label", v.Request.URL)
		}
	case "a", "button":
		if n.FirstChild == nil {
			t.Errorf("%s has a %s without a text", v.Request.URL, n.Data)
		}
	case "form":
		if browsertest.Attribute(n, "method") != "post" || !strings.HasPrefix(browsertest.Attribute(n, "action"), "/") {
			t.Errorf("%s has a form with action %q, want a POST to a local path", v.Request.URL, browsertest.Attribute(n, "action"))
		}
	}
}

func TestUntrustedTextIsEscaped(t *testing.T) {
	f := newFixture(t)
	const hostile = `<script>alert(1)</script>"'>`
	f.provider.Behave(oauthtest.Behaviour{Claims: func(c map[string]any) { c["name"] = hostile }})
	page := f.browser.get(f.gateway.URL + "/connect/crm?scope=%3Cscript%3E%27")
	page.assertPage(t, http.StatusOK, hostile, "<script>'")
	if strings.Contains(page.body, "<script") {
		t.Errorf("the page contains untrusted text unescaped:\n%s", page.body)
	}
}

func TestHeadRequestDoesNotRedeemTheAuthorizationCode(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	callback := f.consentUntilCallback(f.browser)
	for _, method := range []string{http.MethodHead, http.MethodPut, http.MethodOptions} {
		req, err := http.NewRequestWithContext(t.Context(), method, callback, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		f.browser.do(req).assertPage(t, http.StatusMethodNotAllowed)
	}
	f.browser.get(callback).assertPage(t, http.StatusOK, "crm is connected")
}
