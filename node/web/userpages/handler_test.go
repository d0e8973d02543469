package userpages

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestForgedFormsAreRefused(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	other := f.newBrowser()
	f.signIn(other, "bob")
	good := f.browser.get(f.gateway.URL+"/connect/crm").form(t, "/connect/crm", url.Values{"do": {"connect"}})
	theirs := other.get(f.gateway.URL+"/connect/crm").form(t, "/connect/crm", nil).Get("form")
	for name, test := range map[string]struct {
		token, origin, site string
		accepted            bool
	}{
		"as browsers do":                 {good.Get("form"), "null", "same-origin", true},
		"as old browsers do":             {good.Get("form"), f.gateway.URL, "", true},
		"no origin":                      {good.Get("form"), "", "same-origin", true},
		"no token":                       {"", "null", "same-origin", false},
		"another token":                  {strings.Repeat("A", 43), "null", "same-origin", false},
		"the token of another session":   {theirs, "null", "same-origin", false},
		"from another site":              {good.Get("form"), "https://evil.example", "cross-site", false},
		"from another host of the site":  {good.Get("form"), "null", "same-site", false},
		"from a bookmark":                {good.Get("form"), "null", "none", false},
		"origin is another's":            {good.Get("form"), "https://evil.example", "same-origin", false},
		"old browser, from another site": {good.Get("form"), "https://evil.example", "", false},
		"old browser, hidden origin":     {good.Get("form"), "null", "", false},
		"no browser":                     {good.Get("form"), "", "", false},
	} {
		for _, action := range []string{"connect", "disconnect"} {
			t.Run(name+", "+action, func(t *testing.T) {
				began, ended := len(f.connections.began), len(f.access.disconnected)
				f.browser.Origin, f.browser.FetchSite = test.origin, test.site
				page := f.browser.post(f.gateway.URL+"/connect/crm", url.Values{"form": {test.token}, "do": {action}})
				if acted := len(f.connections.began)+len(f.access.disconnected) > began+ended; acted != test.accepted {
					t.Fatalf("the form took effect = %v (status %d), want %v", acted, page.StatusCode, test.accepted)
				}
				if !test.accepted {
					page.assertPage(t, http.StatusForbidden, "This form is no longer valid")
				}
			})
		}
		if !test.accepted {
			t.Run(name+", sign out", func(t *testing.T) {
				f.browser.post(f.gateway.URL+"/logout", url.Values{"form": {test.token}}).assertPage(t, http.StatusForbidden, "Signed in as alice")
			})
		}
	}
	f.browser.Origin, f.browser.FetchSite = "null", "same-origin"
	t.Run("as JSON", func(t *testing.T) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.gateway.URL+"/connect/crm", strings.NewReader(good.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "text/plain")
		req.Header.Set("Sec-Fetch-Site", "same-origin")
		f.browser.do(req).assertPage(t, http.StatusForbidden)
	})
	t.Run("too long", func(t *testing.T) {
		good.Set("filler", strings.Repeat("x", maxFormBytes))
		f.browser.post(f.gateway.URL+"/connect/crm", good).assertPage(t, http.StatusForbidden)
	})
	t.Run("without a session", func(t *testing.T) {
		f.newBrowser().post(f.gateway.URL+"/connect/crm", good).assertPage(t, http.StatusForbidden, "You are no longer signed in")
	})
	t.Run("nothing to do", func(t *testing.T) {
		f.browser.post(f.gateway.URL+"/connect/crm", url.Values{"form": {good.Get("form")}}).assertPage(t, http.StatusForbidden)
	})
}

func TestUnsafeRedirectsAreRefused(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	for _, address := range []string{
		"javascript:alert(1)", "javascript://login.example/%0aalert(1)", "data:text/html,x", "/local", "https://",
		"https://login.example/\r\nSet-Cookie:a=b", "https://login.example/ x", "https://login.example/\"x",
	} {
		f.connections.set(func(c *connections) { c.address = address })
		page := f.browser.get(f.gateway.URL + "/connect/crm")
		page = f.browser.post(f.gateway.URL+"/connect/crm", page.form(t, "/connect/crm", url.Values{"do": {"connect"}}))
		page.assertPage(t, http.StatusBadGateway, "The sign-in server cannot be used")
		if refresh := page.Header.Get("Refresh"); refresh != "" {
			t.Errorf("the unsafe address %q is used in the Refresh header %q", address, refresh)
		}
	}
}

func TestLongRedirectURLIsSentInAMetaTagInsteadOfAHeader(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	address := "https://login.example/out?a=%2F&id_token_hint=" + strings.Repeat("x", 6<<10)
	f.connections.set(func(c *connections) { c.address = address })
	page := f.browser.get(f.gateway.URL + "/connect/crm")
	page = f.browser.post(f.gateway.URL+"/connect/crm", page.form(t, "/connect/crm", url.Values{"do": {"connect"}}))
	meta := `<meta http-equiv="refresh" content="0; url=` + strings.ReplaceAll(address, "&", "&amp;") + `">`
	if header := page.Header.Get("Refresh"); header != "" || !strings.Contains(page.body, meta) {
		t.Errorf("got a Refresh header of %d bytes and the page %.600s, want only a meta element", len(header), page.body)
	}
}
