package idp_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
)

const callback = "https://127.0.0.1:1/callback"

// people is a fixture with an identity provider that knows the users Ada and Grace, and an OAuth client that may sign them in.
type people struct {
	*idp.Provider
	client   oauth2.Config
	verifier string // verifier is the PKCE code verifier.
}

func startPeople(t *testing.T) people {
	t.Helper()
	p := start(t, idp.Config{
		Clients:       []idp.Client{{ID: "gateway", Scopes: []string{"calendar"}}, {ID: "other", Scopes: []string{"calendar"}}},
		People:        []idp.Person{{Subject: "ada", Name: "Ada", Email: "ada@example.com"}, {Subject: "grace", Name: "Grace"}},
		FirstLifetime: 10 * time.Second, PersonLifetime: time.Minute, OpenScopes: []string{"calendar"},
	})
	p.AllowRedirect("gateway", callback)
	p.AllowRedirect("other", callback)
	provider, err := oidc.NewProvider(t.Context(), p.Issuer())
	if err != nil {
		t.Fatal(err)
	}
	return people{p, oauth2.Config{
		ClientID: "gateway", ClientSecret: p.ClientSecret("gateway").ExposeString(), Endpoint: provider.Endpoint(),
		RedirectURL: callback, Scopes: []string{"calendar"},
	}, oauth2.GenerateVerifier()}
}

// asking returns the URL of a valid authorization request, with edits applied to its parameters.
func (p people) asking(t *testing.T, edits url.Values) string {
	t.Helper()
	at, err := url.Parse(
		p.client.AuthCodeURL("s1", oauth2.S256ChallengeOption(p.verifier), oidc.Nonce("n1"), oauth2.SetAuthURLParam("resource", resource)),
	)
	if err != nil {
		t.Fatal(err)
	}
	query := at.Query()
	maps.Copy(query, edits)
	at.RawQuery = query.Encode()
	return at.String()
}

// follow gives the callback an HTTP client with which to send a request. That client follows redirects within the identity provider, but
// not the final redirect back to the application.
func follow(t *testing.T, do func(*http.Client) (*http.Response, error)) (resp *http.Response, body string) {
	t.Helper()
	browser := &http.Client{CheckRedirect: func(r *http.Request, _ []*http.Request) error {
		if r.URL.Scheme == "https" {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	resp, err := do(browser)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(text)
}

var requestField = regexp.MustCompile(`name="request" value="([^"]+)"`)

// form opens the sign-in page, and returns the request id in its form and the page's text.
func (p people) form(t *testing.T, edits url.Values) (id, page string) {
	t.Helper()
	resp, page := follow(t, func(c *http.Client) (*http.Response, error) { return c.Get(p.asking(t, edits)) })
	field := requestField.FindStringSubmatch(page)
	if resp.StatusCode != http.StatusOK || field == nil {
		t.Fatalf("response = %d to %s, want 200 with the consent form: %s", resp.StatusCode, resp.Header.Get("Location"), page)
	}
	if !strings.Contains(resp.Header.Get("Content-Security-Policy"), "frame-ancestors 'none'") {
		t.Error("the page can be framed")
	}
	return field[1], page
}

// choose submits the sign-in form as the given person. It returns the status and the query parameters of the redirect
// back to the OAuth client.
func (p people) choose(t *testing.T, id, person string) (status int, answer url.Values) {
	t.Helper()
	resp, _ := follow(t, func(c *http.Client) (*http.Response, error) {
		return c.PostForm(p.Issuer()+"/oauth/choose", url.Values{"request": {id}, "person": {person}})
	})
	back, err := url.Parse(resp.Header.Get("Location"))
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, back.Query()
}

// code signs a user in and returns the authorization code.
func (p people) code(t *testing.T, person string, edits url.Values) string {
	t.Helper()
	id, _ := p.form(t, edits)
	status, answer := p.choose(t, id, person)
	if status != http.StatusSeeOther || answer.Get("state") != "s1" || answer.Get("iss") != p.Issuer() || answer.Get("code") == "" {
		t.Fatalf("response = %d %v, want 303 with a code, state and iss", status, answer)
	}
	return answer.Get("code")
}

// redeem returns the form values of a token request that exchanges an authorization code. The values in edits replace the valid defaults.
func (p people) redeem(code string, edits url.Values) url.Values {
	form := url.Values{
		"grant_type": {"authorization_code"}, "code": {code}, "redirect_uri": {callback}, "code_verifier": {p.verifier},
		"client_id": {"gateway"}, "client_secret": {p.client.ClientSecret}, "resource": {resource},
	}
	maps.Copy(form, edits)
	return form
}

func (p people) refresh(token any, edits url.Values) url.Values {
	text, _ := token.(string)
	form := url.Values{
		"grant_type": {"refresh_token"}, "refresh_token": {text}, "client_id": {"gateway"}, "client_secret": {p.client.ClientSecret},
		"resource": {resource},
	}
	maps.Copy(form, edits)
	return form
}

// claims verifies that the provider issued a JWT for the given audience, and returns the JWT's claims.
func (p people) claims(t *testing.T, token any, audience string) (claims map[string]any) {
	t.Helper()
	text, _ := token.(string)
	provider, err := oidc.NewProvider(t.Context(), p.Issuer())
	if err != nil {
		t.Fatal(err)
	}
	verified, err := provider.Verifier(&oidc.Config{ClientID: audience}).Verify(t.Context(), text)
	if err != nil {
		t.Fatal(err)
	}
	if err := verified.Claims(&claims); err != nil {
		t.Fatal(err)
	}
	return claims
}

func TestSignInIssuesAnIDTokenWithTheUsersClaims(t *testing.T) {
	p := startPeople(t)
	code := p.code(t, "ada", url.Values{"scope": {"openid profile"}, "resource": nil})
	status, answer := post(t, p.Provider, p.redeem(code, url.Values{"resource": nil}), nil)
	if status != http.StatusOK || answer["refresh_token"] != nil {
		t.Fatalf("token response = %d %v, want 200 without a refresh token", status, answer)
	}
	claims := p.claims(t, answer["id_token"], "gateway")
	if claims["sub"] != "ada" || claims["name"] != "Ada" || claims["email"] != "ada@example.com" || claims["nonce"] != "n1" {
		t.Errorf("claims %v, want Ada's sub, name and email, and the nonce", claims)
	}
	if claims["email_verified"] != true {
		t.Errorf("claims %v, want a verified address, so that commands accept it as Ada's name", claims)
	}
	p.claims(t, answer["access_token"], p.Issuer())
}

func TestRefreshingASignInReturnsANewIDToken(t *testing.T) {
	p := startPeople(t)
	noResource := url.Values{"resource": nil}
	code := p.code(t, "ada", url.Values{"scope": {"openid offline_access"}, "resource": nil})
	_, first := post(t, p.Provider, p.redeem(code, noResource), nil)
	status, renewed := post(t, p.Provider, p.refresh(first["refresh_token"], noResource), nil)
	if status != http.StatusOK {
		t.Fatalf("refresh = %d %v, want 200", status, renewed)
	}
	if claims := p.claims(t, renewed["id_token"], "gateway"); claims["sub"] != "ada" {
		t.Errorf("claims of the renewed ID token = %v, want sub ada", claims)
	}
}

func TestUserConsentYieldsRotatingRefreshTokens(t *testing.T) {
	p := startPeople(t)
	id, page := p.form(t, nil)
	for _, want := range []string{"<strong>gateway</strong>", "<strong>calendar</strong>", resource, "Agree as Ada", "Agree as Grace"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page does not say %q:\n%s", want, page)
		}
	}
	_, back := p.choose(t, id, "grace")
	status, answer := post(t, p.Provider, p.redeem(back.Get("code"), nil), nil)
	if status != http.StatusOK || answer["id_token"] != nil || answer["expires_in"] != 10.0 || answer["scope"] != "calendar" {
		t.Fatalf("token response = %d %v, want 200 for 10 s with scope calendar and no ID token", status, answer)
	}
	if claims := p.claims(t, answer["access_token"], resource); claims["sub"] != "grace" || claims["client_id"] != "gateway" ||
		claims["scope"] != "calendar" {
		t.Errorf("claims %v, want sub grace, client gateway and scope calendar", claims)
	}

	first := answer["refresh_token"]
	status, answer = post(t, p.Provider, p.refresh(first, nil), nil)
	if status != http.StatusOK || answer["expires_in"] != 60.0 || answer["refresh_token"] == first || answer["refresh_token"] == nil {
		t.Fatalf("refresh = %d %v, want 200 for 60 s with a new refresh token", status, answer)
	}
	p.claims(t, answer["access_token"], resource)
	if used, again := p.Renewals(); used != 1 || again != 0 {
		t.Errorf("%d refreshes and %d replays, want 1 and 0", used, again)
	}

	// Reusing a refresh token that has been rotated must fail, and must also revoke the refresh token that replaced it.
	if status, again := post(t, p.Provider, p.refresh(first, nil), nil); status != http.StatusBadRequest || again["error"] != "invalid_grant" {
		t.Errorf("replay of a refresh token = %d %v, want 400 invalid_grant", status, again)
	}
	if status, newest := post(t, p.Provider, p.refresh(answer["refresh_token"], nil), nil); status != http.StatusBadRequest ||
		newest["error"] != "invalid_grant" {
		t.Errorf("the newest refresh token after a replay = %d %v, want 400 invalid_grant", status, newest)
	}
	if used, again := p.Renewals(); used != 1 || again != 1 {
		t.Errorf("%d refreshes and %d replays, want 1 and 1", used, again)
	}
}

func TestDeclinedConsentReturnsAccessDenied(t *testing.T) {
	p := startPeople(t)
	for _, person := range []string{"", "mallory"} {
		id, _ := p.form(t, nil)
		status, answer := p.choose(t, id, person)
		if status != http.StatusSeeOther || answer.Get("error") != "access_denied" || answer.Has("code") || answer.Get("state") != "s1" ||
			answer.Get("iss") != p.Issuer() {
			t.Errorf("choice %q: response = %d %v, want 303 with access_denied, state and iss", person, status, answer)
		}
		if status, _ := p.choose(t, id, "ada"); status != http.StatusGone {
			t.Errorf("choice %q: submitting the page again = %d, want 410", person, status)
		}
	}
}

func TestInvalidAuthorizationRequestsAreRefused(t *testing.T) {
	p := startPeople(t)
	for name, test := range map[string]struct {
		edits url.Values
		// code is the OAuth error expected in the redirect to the client. It is empty if the provider must show an error without redirecting.
		code string
	}{
		"no PKCE":            {url.Values{"code_challenge": nil}, "invalid_request"},
		"plain PKCE":         {url.Values{"code_challenge_method": {"plain"}}, "invalid_request"},
		"no method":          {url.Values{"code_challenge_method": nil}, "invalid_request"},
		"no nonce":           {url.Values{"scope": {"openid"}, "nonce": nil}, "invalid_request"},
		"no scope":           {url.Values{"scope": nil}, "invalid_request"},
		"other scope":        {url.Values{"scope": {"ledger"}}, "invalid_scope"},
		"other resource":     {url.Values{"resource": {"http://127.0.0.1:2/mcp"}}, "invalid_target"},
		"two resources":      {url.Values{"resource": {resource, resource}}, "invalid_target"},
		"implicit":           {url.Values{"response_type": {"id_token"}}, "unauthorized_client"},
		"without asking":     {url.Values{"prompt": {"none"}}, "login_required"},
		"request object":     {url.Values{"request": {"e30.e30."}}, "request_not_supported"},
		"unknown client":     {url.Values{"client_id": {"nobody"}}, ""},
		"unknown redirect":   {url.Values{"redirect_uri": {"https://127.0.0.1:1/elsewhere"}}, ""},
		"no redirect":        {url.Values{"redirect_uri": nil}, ""},
		"redirect of nobody": {url.Values{"client_id": {"other"}, "redirect_uri": {"https://127.0.0.1:3/callback"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			resp, _ := follow(t, func(c *http.Client) (*http.Response, error) { return c.Get(p.asking(t, test.edits)) })
			at, err := url.Parse(resp.Header.Get("Location"))
			if err != nil {
				t.Fatal(err)
			}
			answer := at.Query()
			if at.Fragment != "" { // For flows other than the code flow, the library returns the error in the fragment.
				answer, _ = url.ParseQuery(at.Fragment)
			}
			if answer.Get("error") != test.code || (test.code == "" && resp.StatusCode < 400) ||
				(test.code != "" && answer.Get("iss") != p.Issuer()) {
				t.Errorf("response = %d to %s, want %q", resp.StatusCode, at, test.code)
			}
		})
	}
}

func TestInvalidCodeRedemptionsAreRefused(t *testing.T) {
	p := startPeople(t)
	for name, test := range map[string]struct {
		edits url.Values
		code  string
	}{
		"other verifier": {url.Values{"code_verifier": {oauth2.GenerateVerifier()}}, "invalid_grant"},
		"no verifier":    {url.Values{"code_verifier": nil}, "invalid_request"},
		"other client":   {url.Values{"client_id": {"other"}, "client_secret": {p.ClientSecret("other").ExposeString()}}, "invalid_grant"},
		"no secret":      {url.Values{"client_secret": nil}, "invalid_client"},
		"other redirect": {url.Values{"redirect_uri": {callback + "/"}}, "invalid_grant"},
		"other resource": {url.Values{"resource": {p.Issuer()}}, "invalid_target"},
		"made up":        {url.Values{"code": {"ABCDEF"}}, "invalid_grant"},
		"a second time":  {nil, "invalid_grant"},
		"no redirect":    {url.Values{"redirect_uri": nil}, "invalid_request"},
	} {
		t.Run(name, func(t *testing.T) {
			code := p.code(t, "ada", nil)
			if name == "a second time" {
				if status, answer := post(t, p.Provider, p.redeem(code, nil), nil); status != http.StatusOK {
					t.Fatalf("first redemption = %d %v, want 200", status, answer)
				}
			}
			if status, answer := post(t, p.Provider, p.redeem(code, test.edits), nil); status/100 != 4 || answer["error"] != test.code ||
				answer["access_token"] != nil {
				t.Errorf("response = %d %v, want %s", status, answer, test.code)
			}
		})
	}
}

func TestInvalidOrRevokedRefreshTokensAreRefused(t *testing.T) {
	p := startPeople(t)
	_, answer := post(t, p.Provider, p.redeem(p.code(t, "ada", nil), nil), nil)
	token := answer["refresh_token"]
	other := url.Values{"client_id": {"other"}, "client_secret": {p.ClientSecret("other").ExposeString()}}
	for name, form := range map[string]url.Values{
		"other client":   p.refresh(token, other),
		"other resource": p.refresh(token, url.Values{"resource": {p.Issuer()}}),
		"made up":        p.refresh("ABCDEF", nil),
		"none":           p.refresh("", nil),
	} {
		if status, got := post(t, p.Provider, form, nil); status != http.StatusBadRequest || got["access_token"] != nil {
			t.Errorf("%s: response = %d %v, want 400 without a token", name, status, got)
		}
	}
	revoke := func(form url.Values) int {
		resp, err := http.PostForm(p.Issuer()+"/oauth/revoke", form)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode
	}
	text, _ := token.(string)
	other.Set("token", text)
	if status := revoke(other); status != http.StatusOK {
		t.Errorf("revocation by another client, want 200: %d", status)
	}
	// The refresh token must still work, despite the invalid requests and another client's attempt to revoke it.
	status, answer := post(t, p.Provider, p.refresh(token, nil), nil)
	if status != http.StatusOK {
		t.Fatalf("refresh = %d %v, want 200", status, answer)
	}
	text, _ = answer["refresh_token"].(string)
	own := url.Values{"client_id": {"gateway"}, "client_secret": {p.client.ClientSecret}, "token": {text}}
	if status := revoke(own); status != http.StatusOK {
		t.Errorf("revocation, want 200: %d", status)
	}
	if status, got := post(t, p.Provider, p.refresh(text, nil), nil); status != http.StatusBadRequest || got["error"] != "invalid_grant" {
		t.Errorf("refresh after the revocation = %d %v, want 400 invalid_grant", status, got)
	}
}

func TestProviderSupportsDynamicClientRegistration(t *testing.T) {
	p := startPeople(t)
	send := func(kind, body string) (int, map[string]any) {
		resp, err := http.Post(p.Issuer()+"/oauth/register", kind, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var answer map[string]any
		if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, answer
	}
	const json = "application/json"
	for name, test := range map[string]struct{ kind, body, code string }{
		"a form of another site": {"text/plain", `{"redirect_uris":["https://127.0.0.1:4/callback"]}`, "invalid_client_metadata"},
		"no JSON":                {json, `{`, "invalid_client_metadata"},
		"too long":               {json, `{"client_name":"` + strings.Repeat("x", 80<<10) + `"}`, "invalid_client_metadata"},
		"no redirect":            {json, `{}`, "invalid_redirect_uri"},
		"elsewhere":              {json, `{"redirect_uris":["https://evil.example/"]}`, "invalid_redirect_uri"},
		"a script":               {json, `{"redirect_uris":["javascript://127.0.0.1/%0aalert(1)"]}`, "invalid_redirect_uri"},
		"without a secret": {
			json, `{"redirect_uris":["https://127.0.0.1:4/callback"],"token_endpoint_auth_method":"none"}`, "invalid_client_metadata",
		},
		"long name": {
			json, `{"redirect_uris":["https://127.0.0.1:4/callback"],"client_name":"` + strings.Repeat("x", 101) + `"}`, "invalid_client_metadata",
		},
	} {
		if status, answer := send(test.kind, test.body); status != http.StatusBadRequest || answer["error"] != test.code {
			t.Errorf("%s: response = %d %v, want 400 %s", name, status, answer, test.code)
		}
	}

	status, answer := send(json, `{"client_name":"Sallyport <b>","redirect_uris":["`+callback+`"]}`)
	id, _ := answer["client_id"].(string)
	secret, _ := answer["client_secret"].(string)
	if status != http.StatusCreated || id == "" || secret == "" || answer["token_endpoint_auth_method"] != "client_secret_basic" {
		t.Fatalf("registration = %d %v, want 201 with an id, a secret and client_secret_basic", status, answer)
	}
	_, page := p.form(t, url.Values{"client_id": {id}})
	if !strings.Contains(page, "<strong>Sallyport &lt;b&gt;</strong>") {
		t.Errorf("the page lacks the client's escaped name:\n%s", page)
	}
	own := url.Values{"client_id": {id}, "client_secret": {secret}}
	status, answer = post(t, p.Provider, p.redeem(p.code(t, "ada", url.Values{"client_id": {id}}), own), nil)
	if status != http.StatusOK {
		t.Fatalf("token response = %d %v, want 200", status, answer)
	}
	if status, answer := post(t, p.Provider, p.refresh(answer["refresh_token"], own), nil); status != http.StatusOK {
		t.Errorf("refresh = %d %v, want 200", status, answer)
	}
	for name, edits := range map[string]url.Values{
		"wrong secret":    {"client_secret": {"guess"}},
		"no secret":       {"client_secret": nil},
		"for itself":      {"grant_type": {"client_credentials"}},
		"another's scope": {"grant_type": {"client_credentials"}, "scope": {"ledger"}},
	} {
		form := p.redeem("x", own)
		maps.Copy(form, edits)
		if status, answer := post(t, p.Provider, form, nil); status/100 != 4 || answer["access_token"] != nil {
			t.Errorf("%s: response = %d %v, want 4xx without a token", name, status, answer)
		}
	}

	closed := start(t, idp.Config{})
	resp, err := http.Post(closed.Issuer()+"/oauth/register", json, strings.NewReader(`{"redirect_uris":["https://127.0.0.1:4/callback"]}`))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusBadRequest {
		t.Errorf("registration while it is disabled = %d, want 400", resp.StatusCode)
	}
}

func TestPendingAuthorizationsAreBounded(t *testing.T) {
	p := startPeople(t)
	address := p.asking(t, nil)
	stay := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	var codes []string
	for range 1001 {
		resp, err := stay.Get(address)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		at, err := url.Parse(resp.Header.Get("Location"))
		if err != nil {
			t.Fatal(err)
		}
		codes = append(codes, at.Query().Get("error"))
	}
	if i := slices.Index(codes, "server_error"); i != 1000 {
		t.Errorf("the first refused request is number %d, want 1000", i)
	}
}
