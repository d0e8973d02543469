package tokenclient

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

var began = time.Date(2026, 11, 24, 12, 0, 0, 0, time.UTC)

const formType = "application/x-www-form-urlencoded; charset=utf-8"

func replyOf(status int, contentType, body string) reply {
	return reply{status: status, header: http.Header{"Content-Type": {contentType}}, body: []byte(body), delimited: true}
}

func jsonReply(body string) reply { return replyOf(200, "application/json", body) }

func profileOf(tokenURL string) provider.Profile { return provider.For("", tokenURL) }

var (
	github    = profileOf("https://github.com/login/oauth/access_token")
	slack     = profileOf("https://slack.com/api/oauth.v2.access")
	hubspot   = profileOf("https://api.hubapi.com/oauth/v1/token")
	okta      = profileOf("https://acme.okta.com/oauth2/default/v1/token")
	atlassian = profileOf("https://auth.atlassian.com/oauth/token")
)

func TestTokenResponsesAreParsed(t *testing.T) {
	type want struct {
		access, refresh, id string
		scopes              []string
		expiry, refreshEnd  time.Duration // the lifetimes of the access token and the refresh token, or 0 if unknown
	}
	with := func(members string) reply {
		return jsonReply(`{"access_token":"at-1","token_type":"Bearer"` + members + `}`)
	}
	for name, test := range map[string]struct {
		profile provider.Profile
		got     reply
		want    want
	}{
		"all there is": {
			got: with(`,"expires_in":3600,"refresh_token":"rt-2","id_token":"a.b.c","scope":"read write","refresh_token_expires_in":86400`),
			want: want{
				access: "at-1", refresh: "rt-2", id: "a.b.c", scopes: []string{"read", "write"}, expiry: time.Hour, refreshEnd: 24 * time.Hour,
			},
		},
		"without expires_in":       {got: with(``), want: want{access: "at-1"}},
		"expires_in null":          {got: with(`,"expires_in":null`), want: want{access: "at-1"}},
		"expires_in as string":     {got: with(`,"expires_in":"3600"`), want: want{access: "at-1", expiry: time.Hour}},
		"expires_in as fraction":   {got: with(`,"expires_in":1.5`), want: want{access: "at-1", expiry: 1500 * time.Millisecond}},
		"expires_in with exponent": {got: with(`,"expires_in":3.6e3`), want: want{access: "at-1", expiry: time.Hour}},
		"huge lifetime":            {got: with(`,"expires_in":1e300`), want: want{access: "at-1", expiry: oauthmeta.MaxLifetime}},
		"lifetime beyond an integer": {
			got:  with(`,"expires_in":99999999999999999999`),
			want: want{access: "at-1", expiry: oauthmeta.MaxLifetime},
		},
		"negative lifetime":          {got: with(`,"expires_in":-1`), want: want{access: "at-1"}},
		"no lifetime at all":         {got: with(`,"expires_in":0`), want: want{access: "at-1"}},
		"lifetime in words":          {got: with(`,"expires_in":"soon"`), want: want{access: "at-1"}},
		"lifetime without end":       {got: with(`,"expires_in":"inf"`), want: want{access: "at-1"}},
		"lifetime that is no number": {got: with(`,"expires_in":"NaN"`), want: want{access: "at-1"}},
		"lifetime beyond floats":     {got: with(`,"expires_in":1e999`), want: want{access: "at-1"}},
		"lifetime in hexadecimal":    {got: with(`,"expires_in":"0x10"`), want: want{access: "at-1"}},
		"lifetime as object":         {got: with(`,"expires_in":{}`), want: want{access: "at-1"}},
		"lifetime as true":           {got: with(`,"expires_in":true`), want: want{access: "at-1"}},
		"a lifetime of 60 days":      {got: with(`,"expires_in":5184000`), want: want{access: "at-1", expiry: 60 * 24 * time.Hour}},
		"no new refresh token": {got: with(`,"expires_in":60,"refresh_token_expires_in":60`), want: want{
			access: "at-1", expiry: time.Minute, refreshEnd: time.Minute,
		}},
		"refresh_token null":        {got: with(`,"refresh_token":null`), want: want{access: "at-1"}},
		"refresh_token empty":       {got: with(`,"refresh_token":""`), want: want{access: "at-1"}},
		"shorter scope":             {got: with(`,"scope":"read"`), want: want{access: "at-1", scopes: []string{"read"}}},
		"empty scope":               {got: with(`,"scope":""`), want: want{access: "at-1"}},
		"scopes as a list":          {got: with(`,"scope":["read","write"]`), want: want{access: "at-1", scopes: []string{"read", "write"}}},
		"commas are part of scopes": {got: with(`,"scope":"a,b"`), want: want{access: "at-1", scopes: []string{"a,b"}}},
		"commas separate scopes": {profile: github, got: with(`,"scope":"repo,gist, user"`), want: want{
			access: "at-1", scopes: []string{"repo", "gist", "user"},
		}},
		"no end of the refresh token": {got: with(`,"refresh_token":"rt-2","refresh_expires_in":0`), want: want{
			access: "at-1", refresh: "rt-2",
		}},
		"odd end of the refresh token": {
			got: with(`,"refresh_token":"rt-2","refresh_token_expires_in":-5`), want: want{access: "at-1", refresh: "rt-2"},
		},
		"end of Keycloak's token": {got: with(`,"refresh_token":"rt-2","refresh_expires_in":1800`), want: want{
			access: "at-1", refresh: "rt-2", refreshEnd: 30 * time.Minute,
		}},
		"huge end of the refresh token": {
			got:  with(`,"refresh_token":"rt-2","refresh_token_expires_in":1e12`),
			want: want{access: "at-1", refresh: "rt-2", refreshEnd: oauthmeta.MaxLifetime},
		},
		"other members":          {got: with(`,"x":{"y":[1,2]},"ok":true,"error":"","Access_Token":"no"`), want: want{access: "at-1"}},
		"no token type":          {got: jsonReply(`{"access_token":"at-1"}`), want: want{access: "at-1"}},
		"token type in capitals": {got: jsonReply(`{"access_token":"at-1","token_type":"BEARER"}`), want: want{access: "at-1"}},
		"white space around":     {got: jsonReply(" \r\n\t{\"access_token\":\"at-1\"}\n\n"), want: want{access: "at-1"}},
		"201":                    {got: replyOf(201, "application/json", `{"access_token":"at-1"}`), want: want{access: "at-1"}},
		"JSON as text":           {got: replyOf(200, "text/html", `{"access_token":"at-1"}`), want: want{access: "at-1"}},
		"form-encoded": {
			profile: github,
			got:     replyOf(200, formType, "access_token=at-1&expires_in=28800&refresh_token=rt-2&scope=repo%2Cgist&token_type=bearer"),
			want:    want{access: "at-1", refresh: "rt-2", scopes: []string{"repo", "gist"}, expiry: 8 * time.Hour},
		},
		"form-encoded as text": {got: replyOf(200, "text/plain", "access_token=at-1"), want: want{access: "at-1"}},
		"bot token of Slack": {
			profile: slack, got: jsonReply(`{"ok":true,"access_token":"xoxb","token_type":"bot","refresh_token":"xoxe","scope":"a,b"}`),
			want: want{access: "xoxb", refresh: "xoxe", scopes: []string{"a", "b"}},
		},
		"user token of Slack": {
			profile: slack,
			got: jsonReply(
				`{"ok":true,"authed_user":{"id":"U1","access_token":"xoxp","token_type":"user","refresh_token":"xoxe-1","expires_in":43200}}`,
			),
			want: want{access: "xoxp", refresh: "xoxe-1", expiry: 12 * time.Hour},
		},
	} {
		t.Run(name, func(t *testing.T) {
			profile := test.profile
			if profile.Name == "" {
				profile = provider.Default()
			}
			a, err := Request{Profile: profile}.read(test.got, began)
			if err != nil {
				t.Fatal(err)
			}
			if a.AccessToken.ExposeString() != test.want.access || a.RefreshToken.ExposeString() != test.want.refresh ||
				a.IDToken.ExposeString() != test.want.id {
				t.Errorf(
					"tokens %q, %q, %q, want %+v", a.AccessToken.ExposeString(), a.RefreshToken.ExposeString(), a.IDToken.ExposeString(), test.want,
				)
			}
			if !slices.Equal(a.Scopes, test.want.scopes) || a.ScopeGiven != (len(test.want.scopes) > 0) {
				t.Errorf("scopes %q, given: %v, want %q", a.Scopes, a.ScopeGiven, test.want.scopes)
			}
			if got := lasts(a.Expiry); got != test.want.expiry {
				t.Errorf("token lifetime = %s, want %s", got, test.want.expiry)
			}
			if got := lasts(a.RefreshExpiry); got != test.want.refreshEnd {
				t.Errorf("the refresh token lasts %s, want %s", got, test.want.refreshEnd)
			}
		})
	}
}

func lasts(end time.Time) time.Duration {
	if end.IsZero() {
		return 0
	}
	return end.Sub(began)
}

func TestUnusableTokenResponseLeavesTheRequestsOutcomeUnknown(t *testing.T) {
	with := func(members string) reply {
		return jsonReply(`{"access_token":"at-1","refresh_token":"rt-2"` + members + `}`)
	}
	// kept marks the cases in which the returned error must carry the new refresh token from the otherwise unusable response.
	const kept = true
	for name, test := range map[string]struct {
		got  reply
		kept bool
	}{
		"another token type":            {with(`,"token_type":"DPoP"`), kept},
		"token type of nothing":         {with(`,"token_type":"N_A"`), kept},
		"token type that is a number":   {with(`,"token_type":1`), kept},
		"token type of Slack elsewhere": {with(`,"token_type":"bot"`), kept},
		"id token that is a number":     {with(`,"id_token":1`), kept},
		"scope that is a number":        {with(`,"scope":1`), kept},
		"scope with a line break":       {with(`,"scope":"a\nb"`), kept},
		"scope with quotes":             {with(`,"scope":"a\"b"`), kept},
		"list of odd scopes":            {with(`,"scope":["a",1]`), kept},
		"huge scope":                    {with(`,"scope":"` + strings.Repeat("a ", maxScopeBytes) + `"`), kept},
		"no access token":               {jsonReply(`{"refresh_token":"rt-2"}`), kept},
		"access token null":             {jsonReply(`{"access_token":null,"refresh_token":"rt-2"}`), kept},
		"access token empty":            {jsonReply(`{"access_token":"","refresh_token":"rt-2"}`), kept},
		"access token a number":         {jsonReply(`{"access_token":5,"refresh_token":"rt-2"}`), kept},
		"access token with a space":     {jsonReply(`{"access_token":"a b","refresh_token":"rt-2"}`), kept},
		"access token with a line":      {jsonReply(`{"access_token":"a\r\nX: y","refresh_token":"rt-2"}`), kept},
		"access token not ASCII":        {jsonReply(`{"access_token":"é","refresh_token":"rt-2"}`), kept},
		"access token too long": {
			jsonReply(`{"access_token":"` + strings.Repeat("a", maxTokenBytes+1) + `","refresh_token":"rt-2"}`), kept,
		},
		"refresh token too long": {
			jsonReply(`{"access_token":"at-1","refresh_token":"` + strings.Repeat("a", maxTokenBytes+1) + `"}`), false,
		},
		"refresh token a number":      {jsonReply(`{"access_token":"at-1","refresh_token":5}`), false},
		"duplicate names":             {jsonReply(`{"access_token":"at-1","access_token":"at-9"}`), false},
		"duplicate names, escaped":    {jsonReply(`{"access_token":"at-1","\u0061ccess_token":"at-9"}`), false},
		"duplicate names inside":      {with(`,"x":{"a":1,"a":2}`), false},
		"duplicate names in a form":   {replyOf(200, formType, "access_token=at-1&access_token=at-9"), false},
		"trailing garbage":            {jsonReply(`{"access_token":"at-1"} x`), false},
		"two answers":                 {jsonReply(`{"access_token":"at-1"}{"access_token":"at-9"}`), false},
		"an end too early":            {jsonReply(`{"access_token":"at-1"`), false},
		"no UTF-8":                    {jsonReply("{\"access_token\":\"at-1\",\"x\":\"\xff\"}"), false},
		"a list":                      {jsonReply(`["at-1"]`), false},
		"null":                        {jsonReply(`null`), false},
		"nothing":                     {jsonReply(``), false},
		"HTML":                        {replyOf(200, "text/html", `<html>access_token=at-1</html>`), false},
		"HTML that says it is JSON":   {jsonReply(`<html></html>`), false},
		"a form that says it is JSON": {jsonReply(`access_token=at-1`), false},
		"a form with bad escapes":     {replyOf(200, formType, "access_token=%zz"), false},
		"a form with semicolons":      {replyOf(200, formType, "access_token=at-1;x=y"), false},
		"an empty form":               {replyOf(200, formType, ""), false},
		"a sentence":                  {replyOf(200, "text/plain", "come back later"), false},
		"too many members":            {with(manyMembers(maxMembers)), false},
		"a deep nest":                 {with(`,"x":` + strings.Repeat("[", 20000) + strings.Repeat("]", 20000)), false},
		"user tokens elsewhere":       {jsonReply(`{"authed_user":{"access_token":"at-1"}}`), false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Request{Profile: provider.Default()}.read(test.got, began)
			e := asError(t, err)
			if e.Outcome != Unknown || e.MayRepeat() || e.Status != 200 {
				t.Errorf("err = %v, want an unknown outcome with status 200", err)
			}
			if got := e.RefreshToken.ExposeString(); (got == "rt-2") != test.kept || (got != "" && !test.kept) {
				t.Errorf("the refresh token %q was kept, want %v", got, test.kept)
			}
		})
	}
}

func manyMembers(n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, `,"m%d":1`, i)
	}
	return text.String()
}

func TestOAuthErrorsAreClassified(t *testing.T) {
	for name, test := range map[string]struct {
		profile provider.Profile
		status  int
		body    string
		verdict provider.Verdict
		code    string
	}{
		"invalid_grant": {
			provider.Default(), 400, `{"error":"invalid_grant","error_description":"` + presented + `"}`, provider.InvalidToken, "invalid_grant",
		},
		"invalid_client":           {provider.Default(), 401, `{"error":"invalid_client"}`, provider.InvalidClient, "invalid_client"},
		"invalid_scope":            {provider.Default(), 400, `{"error":"invalid_scope"}`, provider.UnknownEffect, "invalid_scope"},
		"a code of free text":      {provider.Default(), 400, `{"error":"unknown ` + presented + `"}`, provider.UnknownEffect, ""},
		"an error that is no text": {provider.Default(), 403, `{"error":{"code":5}}`, provider.UnknownEffect, ""},
		"200 with error (GitHub)": {
			github, 200, `{"error":"bad_refresh_token","error_description":"` + presented + `"}`, provider.InvalidToken, "bad_refresh_token",
		},
		"200 with ok false":       {slack, 200, `{"ok":false,"error":"invalid_refresh_token"}`, provider.InvalidToken, "invalid_refresh_token"},
		"200 with ok false alone": {slack, 200, `{"ok":false}`, provider.UnknownEffect, ""},
		"ok false and tokens":     {slack, 200, `{"ok":false,"access_token":"at-1"}`, provider.UnknownEffect, ""},
		"403 (Atlassian)": {
			atlassian, 403, `{"error":"invalid_grant","error_description":"Unknown or invalid refresh token."}`, provider.InvalidToken,
			"invalid_grant",
		},
		"a code of its own": {
			hubspot, 400, `{"status":"BAD_REFRESH_TOKEN","message":"` + presented + `"}`, provider.InvalidToken, "BAD_REFRESH_TOKEN",
		},
		"503 with Retry-After": {
			provider.Default(), 503, `{"error":"temporarily_unavailable"}`, provider.RefusedEarly,
			"temporarily_unavailable",
		},
		"503 of a proxy":        {provider.Default(), 503, `<html>`, provider.RefusedEarly, ""},
		"429 without a body":    {okta, 429, ``, provider.RefusedEarly, ""},
		"429 with HTML":         {okta, 429, `<html>`, provider.RefusedEarly, ""},
		"429 of nobody we know": {provider.Default(), 429, ``, provider.RefusedEarly, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := replyOf(test.status, "application/json", test.body)
			got.header.Set("Retry-After", "7")
			_, err := Request{Profile: test.profile}.read(got, began)
			e := asError(t, err)
			if e.Outcome != Refused || e.Verdict != test.verdict || e.Code != test.code || e.Status != test.status || e.RetryAfter != 7*time.Second {
				t.Errorf("%+v, want it refused with %s, %q", *e, test.verdict, test.code)
			}
			if e.MayRepeat() != test.verdict.Unconsumed() {
				t.Errorf("MayRepeat = %v, want the opposite", e.MayRepeat())
			}
		})
	}
	form := replyOf(200, formType, "error=bad_refresh_token&error_description=no")
	if _, err := (Request{Profile: github}).read(form, began); asError(t, err).Verdict != provider.InvalidToken {
		t.Errorf("form-encoded error = %v, want the verdict InvalidToken", err)
	}
}

func TestUnrecognizedErrorResponseLeavesATokenRequestsOutcomeUnknown(t *testing.T) {
	for name, got := range map[string]reply{
		"400 without an error":  replyOf(400, "application/json", `{"message":"no"}`),
		"400 with HTML":         replyOf(400, "text/html", `<html>`),
		"401 without a body":    replyOf(401, "", ``),
		"403 of a firewall":     replyOf(403, "text/html", `<html>blocked`),
		"404":                   replyOf(404, "text/plain", `404 page not found`),
		"500 with a dead code":  replyOf(500, "application/json", `{"error":"invalid_grant"}`),
		"503 with a known code": replyOf(503, "application/json", `{"error":"temporarily_unavailable"}`),
		"307 with an error":     replyOf(307, "application/json", `{"error":"server_error"}`),
		"307 with tokens":       replyOf(307, "application/json", good),
		"400 with tokens":       replyOf(400, "application/json", good),
	} {
		_, err := Request{Profile: provider.Default()}.read(got, began)
		if e := asError(t, err); e.Outcome != Unknown || e.MayRepeat() || !e.RefreshToken.Empty() {
			t.Errorf("%s: %v, want an unknown outcome", name, err)
		}
	}
}

func TestOnly503WithValidRetryAfterMayBeRetried(t *testing.T) {
	for _, c := range []struct {
		status     int
		retryAfter string
		want       bool
	}{
		{503, "0", true},
		{503, "Tue, 24 Nov 2026 11:00:00 GMT", true},
		{503, "", false},
		{503, "soon", false},
		{500, "7", false},
		{502, "7", false},
		{504, "7", false},
	} {
		got := replyOf(c.status, "text/html", "<html>")
		got.header.Set("Retry-After", c.retryAfter)
		_, err := Request{Profile: provider.Default()}.read(got, began)
		if may := asError(t, err).MayRepeat(); may != c.want {
			t.Errorf("status %d with Retry-After %q: MayRepeat is %v, want %v", c.status, c.retryAfter, may, c.want)
		}
	}
}

func TestRefreshTokenInAnErrorResponseIsKept(t *testing.T) {
	_, err := Request{Profile: provider.Default()}.read(jsonReply(`{"error":"oops","refresh_token":"rt-2"}`), began)
	if e := asError(t, err); e.Outcome != Refused || e.RefreshToken.ExposeString() != "rt-2" {
		t.Errorf("err = %v with refresh token %q, want a refusal with rt-2", err, e.RefreshToken.ExposeString())
	}
}

func TestTokenExchangeChecksTheIssuedType(t *testing.T) {
	asked := func(kind string) Request {
		return Request{Profile: provider.Default(), Form: map[string][]string{"requested_token_type": {kind}}}
	}
	answer := func(kind, issued string) reply {
		return jsonReply(fmt.Sprintf(`{"access_token":"jag-1","token_type":%q,"issued_token_type":%q,"expires_in":300}`, kind, issued))
	}
	for name, test := range map[string]struct {
		request Request
		got     reply
		ok      bool
	}{
		"an ID-JAG":                         {asked(TypeIDJAG), answer("N_A", TypeIDJAG), true},
		"an ID-JAG, called bearer":          {asked(TypeIDJAG), answer("Bearer", TypeIDJAG), true},
		"an access token for an ID-JAG":     {asked(TypeIDJAG), answer("Bearer", TypeAccessToken), false},
		"something for an ID-JAG":           {asked(TypeIDJAG), jsonReply(`{"access_token":"x","token_type":"N_A"}`), false},
		"an ID-JAG nobody asked for":        {Request{Profile: provider.Default()}, answer("N_A", TypeIDJAG), false},
		"an access token":                   {asked(TypeAccessToken), answer("Bearer", TypeAccessToken), true},
		"an access token that is none":      {asked(TypeAccessToken), answer("N_A", TypeAccessToken), false},
		"an access token, type not said":    {asked(TypeAccessToken), jsonReply(`{"access_token":"x","token_type":"Bearer"}`), true},
		"another type, of no use as bearer": {asked("urn:x:other"), answer("N_A", "urn:x:other"), true},
	} {
		a, err := test.request.read(test.got, began)
		if (err == nil) != test.ok {
			t.Errorf("%s: err = %v, want accepted = %v", name, err, test.ok)
		}
		if err == nil && a.AccessToken.Empty() {
			t.Errorf("%s: success without an access token", name)
		}
	}
}

func TestRetryAfterIsParsedAndCapped(t *testing.T) {
	for value, want := range map[string]time.Duration{
		"": 0, "0": 0, "30": 30 * time.Second, "-5": 0, "soon": 0, "999999": maxRetryAfter, "99999999999999999999": 0, "1.5": 0,
		"Tue, 24 Nov 2026 12:01:00 GMT": time.Minute, "Tue, 24 Nov 2026 11:00:00 GMT": 0, "Tue, 24 Nov 2099 12:00:00 GMT": maxRetryAfter,
	} {
		if got, _ := retryAfter(http.Header{"Retry-After": {value}}, began); got != want {
			t.Errorf("Retry-After: %s is %s, want %s", value, got, want)
		}
	}
}

// FuzzRead checks that every response of a token endpoint yields either usable tokens, or an *Error that does not quote the response.
func FuzzRead(f *testing.F) {
	for _, body := range []string{
		good, `{"ok":false,"error":"invalid_refresh_token"}`, `{"ok":true,"authed_user":{"access_token":"xoxp"}}`, `{"error":"invalid_grant"}`,
		`{"status":"BAD_REFRESH_TOKEN"}`, `{"access_token":"a","expires_in":"1.5","scope":["a","b"]}`, "access_token=a&scope=b%2Cc",
		`{"a":1,"a":2}`, `<html>`,
	} {
		f.Add(200, "application/json", body)
		f.Add(400, formType, body)
	}
	f.Fuzz(func(t *testing.T, status int, contentType, body string) {
		for _, profile := range []provider.Profile{provider.Default(), slack, hubspot} {
			r := Request{Profile: profile}
			a, err := r.read(replyOf(status, contentType, body), began)
			if err != nil {
				e := asError(t, err)
				if e.Outcome == NotSent {
					t.Error("a response was classified as NotSent")
				}
				if _, known := profile.Classify(provider.Reply{
					Status: status, Members: map[string]string{"error": e.Code, "status": e.Code},
				}); e.Code != known {
					t.Errorf("the error kept the unknown code %q", e.Code)
				}
				continue
			}
			if status/100 != 2 || checkAccessToken(a.AccessToken.Expose()) != nil {
				t.Errorf("accepted status %d with the token %q, want 2xx and a valid token", status, a.AccessToken.ExposeString())
			}
			if d := lasts(a.Expiry); d < 0 || d > oauthmeta.MaxLifetime {
				t.Errorf("lifetime = %s, want 0 to ten years", d)
			}
			if slices.Contains(a.Scopes, "") || a.ScopeGiven != (len(a.Scopes) > 0) {
				t.Errorf("scopes = %q with ScopeGiven = %v, want them consistent and no empty scope", a.Scopes, a.ScopeGiven)
			}
			if text := fmt.Sprintf("%v %+v", a, a); len(a.AccessToken.Expose()) > 20 && strings.Contains(text, a.AccessToken.ExposeString()) {
				t.Error("printing the response leaks its access token")
			}
		}
	})
}

// FuzzReply parses arbitrary bytes as an HTTP response, and checks that an accepted response has a final status and a body of bounded size.
func FuzzReply(f *testing.F) {
	f.Add([]byte(http11("200 OK", isJSON, good)))
	f.Add([]byte("HTTP/1.1 103 Early Hints\r\n\r\n" + http11("400 Bad Request", isJSON, `{"error":"invalid_grant"}`)))
	f.Add([]byte("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"))
	f.Add([]byte(goAway))
	f.Add([]byte("HTTP/1.1 000 None\r\n\r\n" + good))
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := readReply(bufio.NewReader(bytes.NewReader(data)))
		if err == nil && (len(got.body) > maxBody || got.status < 200) {
			t.Errorf("accepted status %d with %d bytes, want a final status and a bounded body", got.status, len(got.body))
		}
	})
}

func TestPrintingOrLoggingARequestOmitsItsSecrets(t *testing.T) {
	r := Refresh(provider.Default(), "https://login.example/token", crypto.SecretString(presented))
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x"} {
		if text := fmt.Sprintf(verb, r); !strings.Contains(text, "login.example") || strings.Contains(text, presented) {
			t.Errorf("%s prints %q, want the host and no refresh token", verb, text)
		}
	}
	if text := r.LogValue().String(); strings.Contains(text, presented) {
		t.Errorf("the log value leaks the refresh token: %q", text)
	}
}

// MayRepeat reports whether the failed request is safe to repeat even with a single-use token, because it was never sent, or the server
// refused it before using up the token.
func (e *Error) MayRepeat() bool {
	return e.Outcome == NotSent || (e.Outcome == Refused && e.Verdict.Unconsumed())
}
