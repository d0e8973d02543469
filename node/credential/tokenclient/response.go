package tokenclient

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

const (
	maxTokenBytes = 16 << 10
	maxScopeBytes = 32 << 10
)

// actionSuberrors are the suberrors of Entra ID that set Error.NeedsAction. MSAL's UiRequiredExceptionClassification describes them.
var actionSuberrors = []string{"basic_action", "additional_action", "user_password_expired", "message_only"}

// Response is a successful token response.
type Response struct {
	// AccessToken is the requested token. In a token exchange it may be of another requested_token_type (RFC 8693 section 2.2.1).
	AccessToken crypto.Secret
	// RefreshToken may be empty. Profile.KeepsOldRefreshToken then decides whether the old refresh token stays valid.
	RefreshToken crypto.Secret
	IDToken      crypto.Secret
	// IssuedTokenType is set by token exchanges.
	IssuedTokenType string
	// TokenType is empty if the server omitted it.
	TokenType string
	// Scopes are the granted scopes, which may be fewer than requested. ScopeGiven is false if the server omitted them.
	Scopes     []string
	ScopeGiven bool
	// Expiry and RefreshExpiry are counted from just before the request was sent. Zero means unknown. Without a new refresh
	// token, RefreshExpiry is that of the old one.
	Expiry, RefreshExpiry time.Time
}

// read turns a response into tokens or an *Error.
func (r Request) read(got reply, now time.Time) (Response, error) {
	m, err := parseBody(got)
	if got.status/100 != 2 || err != nil || m.isError() {
		return Response{}, r.refusal(got, m, err, now)
	}
	if nested, ok := m.nested(r.Profile.UserTokens); ok && !m.has("access_token") {
		m = nested
	}
	a, err := r.tokens(m, now)
	if err != nil {
		return Response{}, &Error{Outcome: Unknown, Status: got.status, RefreshToken: m.refreshToken(), Err: err}
	}
	return a, nil
}

// refusal classifies a response without tokens. Only an OAuth error counts as Refused. A response from a proxy or a crashed handler leaves
// the outcome Unknown.
func (r Request) refusal(got reply, m members, unparsed error, now time.Time) *Error {
	delay, delayGiven := retryAfter(got.header, now)
	verdict, code := r.Profile.Classify(provider.Reply{Status: got.status, Members: m.scalars(), RetryAfter: delayGiven})
	e := &Error{Outcome: Refused, Verdict: verdict, Status: got.status, Code: code, RetryAfter: delay}
	e.Description = m.description(got.sent, code)
	e.Claims = m.claims(got.sent)
	e.Consent = m.scalars()["suberror"] == consentRequired || code == consentRequired
	e.NeedsAction = slices.Contains(actionSuberrors, m.scalars()["suberror"])
	e.IsEmpty = got.delimited && len(got.body) == 0
	if got.status/100 == 2 {
		e.RefreshToken = m.refreshToken()
	}
	if verdict != provider.UnknownEffect {
		return e
	}
	switch {
	case got.status/100 == 3:
		e.Outcome, e.Err = Unknown, errors.New("the token endpoint redirected, and redirects are not followed with a secret")
	case got.status >= http.StatusInternalServerError:
		e.Outcome, e.Err = Unknown, errors.New("the authorization server failed")
	case unparsed != nil:
		e.Outcome, e.Err = Unknown, unparsed
	case !m.isError():
		e.Outcome, e.Err = Unknown, errors.New("the response has neither tokens nor an OAuth error")
	}
	return e
}

// tokens extracts and validates the fields of a successful response.
func (r Request) tokens(m members, began time.Time) (a Response, err error) {
	fields := fields{m: m}
	a.AccessToken = fields.token("access_token")
	a.RefreshToken = fields.token("refresh_token")
	a.IDToken = fields.token("id_token")
	a.TokenType = fields.text("token_type", maxTokenBytes)
	a.IssuedTokenType = fields.text("issued_token_type", maxTokenBytes)
	if fields.err != nil {
		return Response{}, fields.err
	}
	if err := checkAccessToken(a.AccessToken.Expose()); err != nil {
		return Response{}, err
	}
	if err := r.checkType(a); err != nil {
		return Response{}, err
	}
	a.Scopes, err = m.scopes(r.Profile.CommaScopes)
	if err != nil {
		return Response{}, err
	}
	a.ScopeGiven = len(a.Scopes) > 0
	scalar := func(name string) string {
		text, _ := m.scalar(name)
		return text
	}
	if d := oauthmeta.Lifetime(scalar("expires_in")); d > 0 {
		a.Expiry = began.Add(d)
	}
	a.RefreshExpiry = oauthmeta.RefreshExpiry(began, scalar)
	return a, nil
}

// checkAccessToken checks that an access token can be sent in an HTTP header.
func checkAccessToken(token []byte) error {
	if len(token) == 0 {
		return errors.New("the response has no access token")
	}
	for _, c := range token {
		if c <= 0x20 || c > 0x7e {
			return errors.New("the access token has characters that an HTTP header cannot carry")
		}
	}
	return nil
}

// checkType rejects tokens that are not bearer tokens. The exception is a token exchange that asked for something other than an access
// token, whose result has the type N_A (RFC 8693 section 2.2.1).
func (r Request) checkType(a Response) error {
	asked := r.Form.Get(requestedTokenType)
	if asked == TypeIDJAG && a.IssuedTokenType != asked {
		return errors.New("the response's issued_token_type is not the requested one")
	}
	kind := strings.ToLower(a.TokenType)
	switch {
	case kind == "", kind == "bearer", slices.Contains(r.Profile.TokenTypes, kind):
		return nil
	case kind == "n_a" && asked != "" && asked != TypeAccessToken && a.IssuedTokenType == asked:
		return nil
	}
	return errors.New("the response's token is not a bearer token")
}

// fields reads several fields of a response and remembers the first error.
type fields struct {
	m   members
	err error
}

func (f *fields) text(name string, limit int) string {
	value, err := f.m.text(name)
	if err == nil && len(value) > limit {
		err = fmt.Errorf("the response's %s is longer than %d bytes", name, limit)
	}
	if f.err == nil {
		f.err = err
	}
	return value
}

func (f *fields) token(name string) crypto.Secret {
	return crypto.SecretString(f.text(name, maxTokenBytes))
}

// scopes returns the granted scopes. An empty field counts as omitted, because a scope cannot be empty (RFC 6749 section 3.3).
func (m members) scopes(commas bool) ([]string, error) {
	list, err := m.texts("scope")
	if err != nil {
		return nil, err
	}
	var scopes []string
	size := 0
	for _, text := range list {
		if size += len(text); size > maxScopeBytes {
			return nil, fmt.Errorf("the response's scopes are longer than %d bytes", maxScopeBytes)
		}
		scopes = append(scopes, strings.FieldsFunc(text, func(c rune) bool { return c == ' ' || (commas && c == ',') })...)
	}
	for _, scope := range scopes {
		for i := range len(scope) {
			if c := scope[i]; c <= 0x20 || c > 0x7e || c == '"' || c == '\\' {
				return nil, errors.New("the response has a scope with invalid characters")
			}
		}
	}
	return scopes, nil
}
