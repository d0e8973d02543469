package authserver

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAuthorizeAcceptsValidRequests(t *testing.T) {
	f := newFixture(t)
	r, err := f.Authorize(t.Context(), authorizeQuery(map[string]string{
		"resource": base + "/mcp/crm", "scope": "openid mcp:tools offline_access",
	}))
	if err != nil {
		t.Fatal(err)
	}
	if r.ClientName != "An App" || r.ClientHost() != "example.com" || r.Agent != raftfsm.AgentInteractive || r.Resource != base+"/mcp/crm" ||
		!slices.Equal(r.Scopes, []string{"mcp:tools"}) {
		t.Errorf("request = %+v, want the app's name and host, the interactive agent, /mcp/crm and mcp:tools", r)
	}
	if got := queryOf(t, f.Deny(r)); got.Get("error") != accessDenied || got.Get("state") != "a state" || got.Get("iss") != base ||
		got.Has("code") {
		t.Errorf("query of the denial = %v, want access_denied with state and iss, and no code", got)
	}
	r, err = f.Authorize(t.Context(), authorizeQuery(map[string]string{"scope": "profile", "resource": base + "/"}))
	if err != nil || r.Resource != base || len(r.Scopes) != 3 {
		t.Errorf("Authorize = %+v, %v, want the base URL as the resource and all 3 scopes", r, err)
	}
}

func TestAuthorizeRefusesInvalidRequests(t *testing.T) {
	f := newFixture(t)
	f.document("/other.json", map[string]any{"client_id": appID, "redirect_uris": []string{callback}})
	f.document("/script.json", map[string]any{
		"client_id": "https://example.com/script.json", "redirect_uris": []string{"javascript://example.com/%0aalert(1)", "com.example.app:cb"},
	})
	for name, test := range map[string]struct {
		change map[string]string
		code   string
		back   bool // whether the error is sent to the client's redirect URI
	}{
		"no client":                        {map[string]string{"client_id": ""}, invalidRequest, false},
		"unknown client":                   {map[string]string{"client_id": "client_x"}, invalidClient, false},
		"agent's name":                     {map[string]string{"client_id": "FinanceAgent"}, invalidClient, false},
		"document of another client":       {map[string]string{"client_id": "https://example.com/other.json"}, invalidClient, false},
		"document of this computer":        {map[string]string{"client_id": "https://127.0.0.1/app.json"}, unavailable, false},
		"open redirect":                    {map[string]string{"redirect_uri": "https://evil.test/callback"}, invalidRequest, false},
		"redirect URI of another case":     {map[string]string{"redirect_uri": "https://example.com/Callback"}, invalidRequest, false},
		"redirect URI with one more slash": {map[string]string{"redirect_uri": callback + "/"}, invalidRequest, false},
		"no redirect URI of two":           {map[string]string{"redirect_uri": ""}, invalidRequest, false},
		"script": {
			map[string]string{"client_id": "https://example.com/script.json", "redirect_uri": "javascript://example.com/%0aalert(1)"},
			invalidRequest, false,
		},
		"scheme without slashes": {
			map[string]string{"client_id": "https://example.com/script.json", "redirect_uri": "com.example.app:cb"}, invalidRequest, false,
		},
		"no PKCE":                         {map[string]string{"code_challenge": ""}, invalidRequest, true},
		"plain PKCE":                      {map[string]string{"code_challenge_method": "plain"}, invalidRequest, true},
		"PKCE method left out":            {map[string]string{"code_challenge_method": ""}, invalidRequest, true},
		"short challenge":                 {map[string]string{"code_challenge": "abc"}, invalidRequest, true},
		"implicit":                        {map[string]string{"response_type": "token"}, unsupportedResponse, true},
		"fragment":                        {map[string]string{"response_mode": "fragment"}, invalidRequest, true},
		"request object":                  {map[string]string{"request_uri": "https://evil.test/r"}, invalidRequest, true},
		"resource of somebody else":       {map[string]string{"resource": "https://evil.test/mcp"}, invalidTarget, true},
		"resource that only begins alike": {map[string]string{"resource": base + ".evil.test"}, invalidTarget, true},
		"unknown upstream":                {map[string]string{"resource": base + "/mcp/other"}, invalidTarget, true},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := f.Authorize(t.Context(), authorizeQuery(test.change))
			var e *Error
			if !errors.As(err, &e) || e.Code != test.code || (e.Redirect != "") != test.back {
				t.Fatalf("err = %#v, want the code %s", err, test.code)
			}
			if test.back {
				got := queryOf(t, e.Redirect)
				if !strings.HasPrefix(e.Redirect, callback+"?") || got.Get("error") != test.code || got.Get("state") != "a state" ||
					got.Get("iss") != base {
					t.Errorf("redirect = %s, want the callback with error %s, state and iss", e.Redirect, test.code)
				}
			}
		})
	}
	for _, name := range []string{"client_id", "redirect_uri", "state", "scope", "resource", "code_challenge"} {
		q := authorizeQuery(map[string]string{"scope": "mcp:tools", "resource": base})
		q[name] = append(q[name], q.Get(name))
		var e *Error
		if _, err := f.Authorize(t.Context(), q); !errors.As(err, &e) || e.Code != invalidRequest {
			t.Errorf("with a duplicate %s: err = %v, want invalid_request", name, err)
		}
		if shown := name == "client_id" || name == "redirect_uri"; e != nil && shown != (e.Redirect == "") {
			t.Errorf("with a duplicate %s: redirect = %q, want none only for client_id and redirect_uri", name, e.Redirect)
		}
	}
}

// An OAuth client may use one node's own URL as the resource parameter, instead of the gateway's public URL. The URL is accepted only if it
// carries the cluster's signature.
func TestURLOfASingleNodeIsAcceptedAsTheOAuthResource(t *testing.T) {
	f := newFixture(t)
	known, _ := f.state.Read().Node("n1")
	n := *known
	n.URL = "https://eu.gateway.test"
	f.state.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: base, MCPURL: "https://mcp.test"}})
	for name, test := range map[string]struct {
		signature []byte
		resource  string
		want      string
	}{
		"signed":          {[]byte("s"), n.URL + "/mcp/crm", base + "/mcp/crm"},
		"everything":      {[]byte("s"), n.URL + "/", base},
		"mcpURL":          {nil, "https://mcp.test/mcp/crm", base + "/mcp/crm"},
		"not signed":      {nil, n.URL + "/mcp/crm", ""},
		"a longer name":   {[]byte("s"), n.URL + ".evil.test/mcp/crm", ""},
		"no such on this": {[]byte("s"), n.URL + "/mcp/other", ""},
	} {
		n.Signature = test.signature
		f.state.Must(&raftfsm.PutNode{Node: n})
		r, err := f.Authorize(t.Context(), authorizeQuery(map[string]string{"resource": test.resource}))
		if (err == nil) != (test.want != "") || (err == nil && r.Resource != test.want) {
			t.Errorf("%s: Authorize = %+v, %v, want the resource %q", name, r, err, test.want)
		}
	}
}

func TestRedirectURIsAreValidatedAndMatched(t *testing.T) {
	for _, test := range []struct {
		registered, asked string
		want              bool
	}{
		{"https://app.test/cb", "https://app.test/cb", true},
		{"https://app.test/cb?x=1", "https://app.test/cb?x=1", true},
		{"https://app.test/cb", "https://app.test/cb?x=1", false},
		{"https://app.test/cb", "https://app.test:443/cb", false},
		{"https://user@app.test/cb", "https://user@app.test/cb", false},
		{"https://app.test/cb#f", "https://app.test/cb#f", false},
		{"http://app.test/cb", "http://app.test/cb", false},
		{"http://127.0.0.1/cb", "http://127.0.0.1:33418/cb", true},
		{"http://localhost:1/cb", "http://localhost:2/cb", true},
		{"http://[::1]/", "http://[::1]:8080/", true},
		{"http://localhost/cb", "http://127.0.0.1/cb", false},
		{"http://localhost/cb", "http://localhost:1/cb2", false},
		{"http://localhost/cb", "http://localhost:80@evil.test/cb", false},
		{"http://localhost/cb", "http://localhost.evil.test/cb", false},
		{"http://localhost/cb", "http://localhost:1\\@evil.test/cb", false},
		{"http://127.0.0.1/cb", "http://127.0.0.11/cb", false},
		{"https://localhost/cb", "https://localhost:1/cb", false},
		{"cursor://anysphere.cursor-retrieval/oauth/cb", "cursor://anysphere.cursor-retrieval/oauth/cb", true},
		{"com.example.app:/oauth2redirect/example", "com.example.app:/oauth2redirect/example", true},
		{"com.example.app:cb", "com.example.app:cb", false},
		{"com.example.app:/cb", "com.example.app://cb", false},
		{"https:/app.test/cb", "https:/app.test/cb", false},
		{"http:/localhost/cb", "http:/localhost/cb", false},
		{"javascript:/x/;alert(1)", "javascript:/x/;alert(1)", false},
		{"vscode://x", "VSCODE://x", false},
		{"JavaScript://x/%0aalert(1)", "JavaScript://x/%0aalert(1)", false},
		{"data://text/html,x", "data://text/html,x", false},
		{"file:///etc/passwd", "file:///etc/passwd", false},
		{"intent://x", "intent://x", false},
		{"//evil.test", "//evil.test", false},
		{"/cb", "/cb", false},
		{"", "", false},
	} {
		if got := matchRedirectURI([]string{"https://first.test/", test.registered}, test.asked); got != test.want {
			t.Errorf("registered %q, requested %q: match = %t, want %t", test.registered, test.asked, got, test.want)
		}
	}
}

func TestApproveDeniesInactiveAndUnknownUsers(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "a1", IdP: "corp", UserName: "alice", User: "corp#alice", Active: false}})
	r, err := f.Authorize(t.Context(), authorizeQuery(nil))
	if err != nil {
		t.Fatal(err)
	}
	for _, user := range []string{"corp#alice", "corp#nobody"} {
		_, err = f.Approve(t.Context(), r, user, "")
		var e *Error
		if !errors.As(err, &e) || queryOf(t, e.Redirect).Get("error") != accessDenied {
			t.Errorf("Approve for user %s = %v, want a redirect with access_denied", user, err)
		}
	}
}

func TestWithQueryAddsEscapedParametersToARedirectURI(t *testing.T) {
	for _, uri := range []string{"https://app.test/cb", "https://app.test/cb?x=1", "app://cb"} {
		if got := queryOf(t, withQuery(uri, url.Values{"code": {"a b&c"}})); got.Get("code") != "a b&c" {
			t.Errorf("withQuery(%s) has the query %v, want the code intact", uri, got)
		}
	}
}
