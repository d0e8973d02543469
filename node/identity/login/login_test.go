package login

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zitadel/oidc/v3/pkg/oidc"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSignInStoresTheUserAndSession(t *testing.T) {
	for name, test := range map[string]struct {
		configured raftfsm.ClientAuth
		secret     string
		accepted   oidc.AuthMethod
		// listed is the value of token_endpoint_auth_methods_supported in the identity provider's metadata.
		listed []string
	}{
		"default is basic":      {"", oauthtest.ClientSecret, oidc.AuthMethodBasic, nil},
		"as the metadata says":  {"", oauthtest.ClientSecret, oidc.AuthMethodPost, []string{"client_secret_post"}},
		"basic":                 {raftfsm.ClientSecretBasic, oauthtest.ClientSecret, oidc.AuthMethodBasic, nil},
		"the operator knows it": {raftfsm.ClientSecretBasic, oauthtest.ClientSecret, oidc.AuthMethodBasic, []string{"client_secret_post"}},
		"post":                  {raftfsm.ClientSecretPost, oauthtest.ClientSecret, oidc.AuthMethodPost, nil},
		"no secret":             {"", "", oidc.AuthMethodNone, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.state.PutProvider("corp", f.provider, test.secret, func(p *raftfsm.IdentityProvider) {
				p.ClientAuth = test.configured
				if test.secret == "" {
					p.SecretGeneration = 0
				}
			})
			f.provider.Behave(oauthtest.Behaviour{Method: string(test.accepted), Metadata: func(m map[string]any) {
				if test.listed != nil {
					m["token_endpoint_auth_methods_supported"] = test.listed
				}
			}})
			if outcome := f.signIn(f.browser); outcome != "" {
				t.Fatalf("sign-in outcome = %q, want success", outcome)
			}
			s, user, err := f.lookUpSession(f.browser)
			if err != nil {
				t.Fatal(err)
			}
			if user.ID != "corp#alice" || user.Name != "Alice Example" || user.Email != "alice@corp.example" || user.LoginTime == 0 {
				t.Errorf("got the user %+v, want the claims of the ID token", user)
			}
			if s.Hash != sha256.Sum256([]byte(f.cookie(f.browser, sessionCookie))) {
				t.Error("the session's hash is not the SHA-256 of its cookie")
			}
			if idle, absolute := s.IdleTime-s.CreateTime, s.ExpireTime-s.CreateTime; idle != idleLifetime.Milliseconds() ||
				absolute != absoluteLifetime.Milliseconds() {
				t.Errorf("session lifetimes = %d ms idle and %d ms absolute, want idleLifetime and absoluteLifetime", idle, absolute)
			}
		})
	}
}

func TestCookiesAreSecureAndExpire(t *testing.T) {
	f := newFixture(t)
	var set []*http.Cookie
	f.browser.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		set = append(set, r.Response.Cookies()...)
		return nil
	}
	f.signIn(f.browser)
	var names []string
	for _, c := range set {
		names = append(names, c.Name)
		if !c.Secure || !c.HttpOnly || c.SameSite != http.SameSiteLaxMode || c.Path != "/" || c.Domain != "" ||
			!strings.HasPrefix(c.Name, "__Host-") {
			t.Errorf("cookie = %s, want __Host-, Secure, HttpOnly, SameSite=Lax and path /", c)
		}
	}
	if len(names) != 3 || !strings.HasPrefix(names[0], ticketCookie) || names[1] != names[0] || names[2] != sessionCookie {
		t.Fatalf("cookies = %v, want the ticket, its deletion and the session", names)
	}
	if set[0].MaxAge != 600 || set[1].MaxAge >= 0 || set[2].MaxAge != 0 {
		t.Errorf("cookie Max-Age values = %d, %d and %d, want 600, negative and 0", set[0].MaxAge, set[1].MaxAge, set[2].MaxAge)
	}
}

// The path to return to after a sign-in is kept in cookies. It can be a whole OAuth authorization request, which exceeds one cookie's 4 kB.
func TestLongReturnPathsAreSplitAcrossCookies(t *testing.T) {
	f := newFixture(t)
	long := pathAuthorize + "?state=" + strings.Repeat("s", maxAuthorizeBytes-len(pathAuthorize+"?state="))
	f.browser.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		for _, c := range r.Response.Cookies() {
			if n := len(c.Name) + len(c.Value); n > 4096 {
				t.Errorf("a cookie has %d bytes, want at most 4096", n)
			}
		}
		if r.URL.Path == pathAuthorize {
			return http.ErrUseLastResponse
		}
		return nil
	}
	resp := f.get(f.browser, f.gateway.URL+"/login?idp=corp&return="+url.QueryEscape(long))
	if got := resp.Header.Get("Location"); got != long {
		t.Errorf("status %d with Location %.80q, want the long return path", resp.StatusCode, got)
	}
	if left := f.request(f.browser).Header.Get("Cookie"); strings.Contains(left, ticketCookie) {
		t.Errorf("the browser still has the cookies %v, want no ticket", left)
	}
}

func TestTotalSizeOfCookiesFromUnfinishedSignInsIsLimited(t *testing.T) {
	f := newFixture(t)
	most, callbacks := 0, []string{}
	for range 40 {
		callbacks = append(callbacks, f.signInUntilCallback(f.browser))
		most = max(most, len(f.request(f.browser).Header.Get("Cookie")))
	}
	if most > maxCookieHeaderBytes || most < maxCookieHeaderBytes/2 {
		t.Errorf("a browser had up to %d bytes of cookies, want just under %d", most, maxCookieHeaderBytes)
	}
	for _, callback := range callbacks[len(callbacks)-5:] {
		if resp := f.get(f.browser, callback); resp.StatusCode != http.StatusOK {
			t.Errorf("one of the newest sign-ins ended with status %d, want 200", resp.StatusCode)
		}
	}
}

func TestSignInStoresNoSecretInPlaintext(t *testing.T) {
	f := newFixture(t)
	callback := f.signInUntilCallback(f.browser)
	tickets := f.request(f.browser).Cookies()
	if len(tickets) != 1 {
		t.Fatalf("got the ticket cookies %v, want exactly one", tickets)
	}
	if text, err := base64.RawURLEncoding.DecodeString(tickets[0].Value); err != nil ||
		strings.Contains(string(text), "verifier") {
		t.Fatalf("the ticket is not sealed: %v", err)
	}
	if resp := f.get(f.browser, callback); resp.StatusCode != http.StatusOK {
		t.Fatalf("callback status = %d, want 200", resp.StatusCode)
	}
	s := f.sessions()[0]
	binding := crypto.Binding{Kind: raftfsm.SecretKind, ID: raftfsm.SessionSecret(s.ID), Generation: 1}
	kept, ok := f.state.Read().Secret(binding.ID)
	if !ok {
		t.Fatal("the session's ID token was not stored")
	}
	if token, err := f.control.Open(kept.Sealed, binding); err != nil || strings.Count(token.ExposeString(), ".") != 2 {
		t.Errorf("the ID token does not open: %v", err)
	}
}

func TestInvalidSignInCallbacksAreRefused(t *testing.T) {
	set := func(name, value string) oauthtest.Behaviour {
		return oauthtest.Behaviour{Answer: func(v url.Values) {
			if v.Set(name, value); value == "" {
				v.Del(name)
			}
		}}
	}
	refuse := func(code string) oauthtest.Behaviour {
		return oauthtest.Behaviour{Answer: func(v url.Values) { v.Del("code"); v.Set("error", code) }}
	}
	f := newFixture(t)
	for name, test := range map[string]struct {
		oauthtest.Behaviour
		want string
	}{
		"other issuer":        {set("iss", "https://evil.example"), OutcomeWrongIssuer},
		"no issuer":           {set("iss", ""), OutcomeWrongIssuer},
		"refused":             {refuse("access_denied"), OutcomeRefused},
		"the provider failed": {refuse("server_error"), OutcomeServer},
		"odd error":           {refuse("<b>odd</b>"), OutcomeServer},
		"no code":             {set("code", ""), OutcomeServer},
		"another code":        {set("code", "invented"), OutcomeCodeRefused},
		"no state":            {set("state", ""), OutcomeMalformed},
		"forged state":        {set("state", randomText()), OutcomeUnknown},
		"state too long":      {set("state", strings.Repeat("s", 513)), OutcomeMalformed},
		"state twice":         {oauthtest.Behaviour{Answer: func(v url.Values) { v.Add("state", "another") }}, OutcomeMalformed},
		"code twice":          {oauthtest.Behaviour{Answer: func(v url.Values) { v.Add("code", "another") }}, OutcomeMalformed},
		"too long":            {set("filler", strings.Repeat("x", maxCallbackBytes)), OutcomeMalformed},
	} {
		t.Run(name, func(t *testing.T) {
			f.provider.Behave(test.Behaviour)
			if outcome := f.signIn(f.browser); outcome != test.want {
				t.Errorf("outcome %q, want %q", outcome, test.want)
			}
		})
	}
}

func TestCallbackSignsInOnlyOnce(t *testing.T) {
	f := newFixture(t)
	callback := f.signInUntilCallback(f.browser)
	const deliveries = 8
	outcomes := make([]string, deliveries)
	var all sync.WaitGroup
	for i := range deliveries {
		all.Go(func() {
			resp, err := f.browser.Get(callback)
			if err != nil {
				outcomes[i] = err.Error()
				return
			}
			resp.Body.Close()
			outcomes[i] = resp.Header.Get(outcomeHeader)
		})
	}
	all.Wait()
	slices.Sort(outcomes)
	// Exactly one of the concurrent callbacks must succeed. The others fail as already used, or as unknown if the first has already
	// cleared the sign-in cookie.
	if outcomes[0] != "" || slices.ContainsFunc(outcomes[1:], func(o string) bool { return o != OutcomeUsed && o != OutcomeUnknown }) ||
		f.provider.Requests(oauthtest.Token) != 1 || len(f.sessions()) != 1 {
		t.Errorf("outcomes = %q with %d token requests and %d sessions, want one success, one request and one session",
			outcomes, f.provider.Requests(oauthtest.Token), len(f.sessions()))
	}
}

func TestLateOrMisdirectedSignInCallbacksAreRefused(t *testing.T) {
	for name, test := range map[string]struct {
		do   func(f *fixture, callback string) *http.Client
		want string
	}{
		"in another browser": {func(f *fixture, _ string) *http.Client { return f.newBrowser() }, OutcomeUnknown},
		"in a browser with a sign-in of its own": {func(f *fixture, _ string) *http.Client {
			other := f.newBrowser()
			f.signInUntilCallback(other)
			return other
		}, OutcomeUnknown},
		"again": {func(f *fixture, callback string) *http.Client {
			f.get(f.browser, callback)
			return f.browser
		}, OutcomeUsed},
		"again, with the cookies of before": {func(f *fixture, callback string) *http.Client {
			kept := f.request(f.browser).Cookies()
			f.get(f.browser, callback)
			at, _ := url.Parse(f.gateway.URL)
			f.browser.Jar.SetCookies(at, kept)
			return f.browser
		}, OutcomeUsed},
		"again, elsewhere": {func(f *fixture, callback string) *http.Client {
			f.get(f.newBrowser(), callback)
			return f.browser
		}, ""},
		"too late": {func(f *fixture, _ string) *http.Client {
			f.clock.Add(int64(flowLifetime + time.Second))
			return f.browser
		}, OutcomeExpired},
		"after the client changed": {func(f *fixture, _ string) *http.Client {
			f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, func(p *raftfsm.IdentityProvider) { p.ClientID = "another" })
			return f.browser
		}, OutcomeChanged},
		"after the provider went": {func(f *fixture, _ string) *http.Client {
			f.state.Must(&raftfsm.DeleteIdentityProvider{Name: "corp"})
			return f.browser
		}, OutcomeChanged},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			callback := f.signInUntilCallback(f.browser)
			resp := f.get(test.do(f, callback), callback)
			if got := resp.Header.Get(outcomeHeader); got != test.want {
				t.Errorf("outcome %q, want %q", got, test.want)
			}
		})
	}
}

func TestFailedSignInsWriteNothingToTheClusterState(t *testing.T) {
	f := newFixture(t)
	before := f.state.Applied()
	f.provider.Behave(oauthtest.Behaviour{Answer: func(v url.Values) { v.Set("code", "invented") }})
	for range 3 {
		if outcome := f.signIn(f.newBrowser()); outcome != OutcomeCodeRefused {
			t.Errorf("sign-in outcome = %q, want OutcomeCodeRefused", outcome)
		}
	}
	for range 3 {
		resp := f.get(f.browser, f.gateway.URL+"/callback?code=a&state="+randomText())
		if got := resp.Header.Get(outcomeHeader); got != OutcomeUnknown {
			t.Errorf("outcome = %q, want OutcomeUnknown", got)
		}
	}
	if n := f.state.Applied() - before; n != 0 {
		t.Errorf("%d commands were applied, want none", n)
	}
}

func TestTwoTabsCanSignInAtOnce(t *testing.T) {
	f := newFixture(t)
	first, second := f.signInUntilCallback(f.browser), f.signInUntilCallback(f.browser)
	for _, callback := range []string{first, second} {
		if resp := f.get(f.browser, callback); resp.StatusCode != http.StatusOK {
			t.Errorf("callback status = %d with outcome %q, want 200", resp.StatusCode, resp.Header.Get(outcomeHeader))
		}
	}
	if n := len(f.sessions()); n != 1 {
		t.Errorf("%d sessions, want that of the second sign-in alone", n)
	}
}

func TestSignInDoesNotStartWithAnUnknownProviderABadReturnPathOrNoPublicURL(t *testing.T) {
	f := newFixture(t)
	for name, test := range map[string]struct{ query, want string }{
		"unknown provider":   {"idp=other", OutcomeNoProvider},
		"another site":       {"idp=corp&return=https://evil.example/", OutcomeReturn},
		"another host":       {"idp=corp&return=//evil.example/connect/", OutcomeReturn},
		"not of the console": {"idp=corp&return=/v1/tokens", OutcomeReturn},
	} {
		t.Run(name, func(t *testing.T) {
			if got := f.get(f.browser, f.gateway.URL+"/login?"+test.query).Header.Get(outcomeHeader); got != test.want {
				t.Errorf("outcome %q, want %q", got, test.want)
			}
		})
	}
	f.state.Must(&raftfsm.DeleteSettings{Name: raftfsm.SettingsName})
	if outcome := f.signIn(f.browser); outcome != OutcomeNoPublicURL {
		t.Errorf("outcome %q without a public URL, want OutcomeNoPublicURL", outcome)
	}
}

// Only a limited number of authorization codes are exchanged at a time. A further sign-in must wait for a free slot instead of failing.
func TestConcurrentCodeExchangesAreLimited(t *testing.T) {
	f := newFixture(t)
	for range maxConcurrentExchanges {
		f.exchangeSlots <- struct{}{}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.admitCallback(ctx, "a"); !errors.Is(err, context.Canceled) {
		t.Errorf("a callback without a free slot got %v, want it to wait until cancelled", err)
	}
	done := make(chan string, 1)
	go func() { done <- f.signIn(f.browser) }()
	<-f.exchangeSlots
	if outcome := <-done; outcome != "" {
		t.Errorf("sign-in outcome = %q, want success", outcome)
	}
	if len(f.inFlight) != 0 {
		t.Errorf("%d callbacks are still marked as in flight, want none", len(f.inFlight))
	}
}

func TestAccountSelectionUsesAnOpenIDPromptValueThatTheProviderSupports(t *testing.T) {
	f := newFixture(t)
	f.get(f.browser, f.gateway.URL+"/login?idp=corp&prompt=select_account")
	f.provider.Behave(oauthtest.Behaviour{Metadata: func(m map[string]any) { m["prompt_values_supported"] = []string{"none", "login"} }})
	f.clock.Add(int64(metadataTTL))
	f.get(f.browser, f.gateway.URL+"/login?idp=corp&prompt=select_account")
	f.get(f.browser, f.gateway.URL+"/login?idp=corp")
	if got, want := f.provider.Prompts(), []string{"select_account", "login", ""}; !slices.Equal(got, want) {
		t.Errorf("prompts %q, want %q", got, want)
	}
}

func TestOpenIDPromptParameterDependsOnTheConfiguredScopesAndParameters(t *testing.T) {
	f := newFixture(t)
	for _, test := range []struct {
		params map[string]string
		query  string
		want   string
	}{
		{nil, "", "consent"},
		{nil, "&prompt=select_account", "select_account consent"},
		{map[string]string{"prompt": "login"}, "", "login"},
		{map[string]string{"prompt": ""}, "", ""},
		{map[string]string{"prompt": "select_account"}, "&prompt=select_account", "select_account"},
	} {
		f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, func(p *raftfsm.IdentityProvider) {
			p.Scopes, p.AuthorizeParams = []string{"offline_access"}, test.params
		})
		f.get(f.browser, f.gateway.URL+"/login?idp=corp"+test.query)
		if got := f.provider.Prompts(); got[len(got)-1] != test.want {
			t.Errorf("%v%s: prompt %q, want %q", test.params, test.query, got[len(got)-1], test.want)
		}
	}
}

// broken is a store that cannot write.
type broken struct{ *statetest.State }

// Apply implements Store.
func (broken) Apply(context.Context, raftfsm.Command) (raftfsm.Result, error) {
	return raftfsm.Result{}, context.DeadlineExceeded
}

func TestOpenIDClaimsParameterIsForwardedToTheProvider(t *testing.T) {
	f := newFixture(t)
	const claims = `{"access_token":{"acrs":{"essential":true,"value":"c1"}}}`
	w := httptest.NewRecorder()
	address, err := f.Begin(w, httptest.NewRequest(http.MethodGet, "/login", nil), "corp", "", "", claims)
	if err != nil {
		t.Fatal(err)
	}
	if u, err := url.Parse(address); err != nil || u.Query().Get("claims") != claims || u.Query().Has("prompt") {
		t.Errorf("authorization URL = %s, want the claims parameter and no prompt", address)
	}
}
