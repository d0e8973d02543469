package pipeline

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRedirectErrorNeverSuggestsALoginPageAsTheUpstreamURL(t *testing.T) {
	for location, isSuggested := range map[string]bool{
		"/mcp/": true, "https://new.example/v2/tools": true, "https://auth.example/mcp": true, "/authors": true,
		"https://team.cloudflareaccess.com/cdn-cgi/access/login/crm.example?kid=1": false,
		"https://accounts.example/o/start?client_id=1":                             false,
		"/users/sign_in": false, "/oauth2/start": false, "/?returnTo=%2Fmcp": false, "https://sso.example/": false,
	} {
		target, _ := url.Parse(location)
		for _, isAdmin := range []bool{false, true} {
			req := &Request{Upstream: &raftfsm.Upstream{Name: "crm", URL: "https://crm.example/mcp"}, Admin: isAdmin}
			if text := (&RedirectError{Location: target}).forCaller(req).Error(); strings.Contains(text, "spec.url") != isSuggested {
				t.Errorf("a redirect to %s gives %q, want advice about spec.url: %v", location, text, isSuggested)
			}
		}
	}
}

func TestRedirectAdviceNeverMovesFromHTTPSToHTTP(t *testing.T) {
	for _, c := range []struct{ from, location, want string }{
		{"https://crm.example/mcp?key=1", "http://crm.example/mcp/?key=1", "to https://crm.example/mcp/"},
		{"https://crm.example:8443/mcp", "HTTP://CRM.example:8000/mcp/", "to https://crm.example:8443/mcp/"},
		{"https://crm.example/mcp", "//new.example/mcp", "to https://new.example/mcp"},
		{"https://crm.example/mcp", "http://crm.example/mcp", plainHTTPText},
		{"https://crm.example/mcp", "http://backend.example/mcp/", plainHTTPText},
		{"https://crm.example/mcp", "http://crm.example/login", loginText},
		{"http://crm.example/mcp", "/mcp/", "to http://crm.example/mcp/"},
		{"http://crm.example/mcp", "https://crm.example/mcp", "to https://crm.example/mcp"},
	} {
		request := httptest.NewRequest(http.MethodPost, c.from, nil)
		redirect := NewRedirectError(&http.Response{Request: request, Header: http.Header{"Location": {c.location}}})
		u := &raftfsm.Upstream{Name: "crm", URL: c.from}
		for _, err := range []error{redirect, redirect.forCaller(&Request{Upstream: u, Admin: true})} {
			if !strings.HasSuffix(err.Error(), c.want) {
				t.Errorf("a redirect from %s to %s gives %q, want it to end with %q", c.from, c.location, err, c.want)
			}
		}
		if err := redirect.forCaller(&Request{Upstream: u}); strings.Contains(err.Error(), ".example") {
			t.Errorf("an agent is told %q, want no host", err)
		}
	}
}

func TestRedirectAdviceOmitsAKeyInThePath(t *testing.T) {
	const address = "https://crm.example/7Hq2mZ9xW4pL8vB3nR6t/mcp"
	request := httptest.NewRequest(http.MethodPost, address, nil)
	redirect := NewRedirectError(&http.Response{Request: request, Header: http.Header{"Location": {address + "/"}}})
	u := &raftfsm.Upstream{Name: "crm", URL: address}
	for _, err := range []error{redirect, redirect.forCaller(&Request{Upstream: u, Admin: true}), redirect.forCaller(&Request{Upstream: u})} {
		if !strings.Contains(err.Error(), "/[hidden]/mcp/") {
			t.Errorf("got %q, want the new path without the key", err)
		}
	}
}
