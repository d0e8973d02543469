package pipeline

import (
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
			if text := (&RedirectError{target}).forCaller(req).Error(); strings.Contains(text, "spec.url") != isSuggested {
				t.Errorf("a redirect to %s gives %q, want advice about spec.url: %v", location, text, isSuggested)
			}
		}
	}
}
