// Package signin signs a user in to a gateway from the command line. It discovers the gateway's authorization server, runs the
// authorization code flow in a browser, and refreshes the resulting tokens.
package signin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// refreshMargin is how long before its expiry an access token is refreshed, so that it is still valid when a call arrives.
const refreshMargin = 30 * time.Second

// ErrEnded means that the session cannot be refreshed and the user must sign in again.
var ErrEnded = errors.New("the sign-in has ended")

// Session holds a user's tokens for one MCP endpoint.
type Session struct {
	TokenURL string
	ClientID string
	Access   crypto.Secret // the access token
	Refresh  crypto.Secret // the single-use refresh token
	Expires  time.Time     // when the access token expires; zero if unknown
}

// stored is the JSON form of a Session.
type stored struct {
	TokenURL string    `json:"tokenURL"`
	ClientID string    `json:"clientID"`
	Access   string    `json:"access"`
	Refresh  string    `json:"refresh,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
}

// Pack encodes the session as one secret, for the profile.
func (s Session) Pack() (crypto.Secret, error) {
	text, err := json.Marshal(stored{s.TokenURL, s.ClientID, s.Access.ExposeString(), s.Refresh.ExposeString(), s.Expires})
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("store the sign-in: %w", err)
	}
	return crypto.NewSecret(text), nil
}

// Unpack decodes the result of Pack.
func Unpack(packed crypto.Secret) (Session, error) {
	var s stored
	if err := json.Unmarshal(packed.Expose(), &s); err != nil {
		return Session{}, errors.New("the stored sign-in is corrupt") // the JSON error could quote part of a token
	}
	return Session{s.TokenURL, s.ClientID, crypto.SecretString(s.Access), crypto.SecretString(s.Refresh), s.Expires}, nil
}

// Fresh reports whether the access token can be used without a refresh.
func (s Session) Fresh() bool {
	return !s.Access.Empty() && (s.Expires.IsZero() || time.Until(s.Expires) > refreshMargin)
}

// Renew uses the refresh token to get a new session. It returns ErrEnded if that token is missing or rejected.
func (s Session) Renew(ctx context.Context, network http.RoundTripper) (Session, error) {
	if s.Refresh.Empty() {
		return Session{}, ErrEnded
	}
	conf := oauth2.Config{ClientID: s.ClientID, Endpoint: oauth2.Endpoint{TokenURL: s.TokenURL, AuthStyle: oauth2.AuthStyleInParams}}
	token, err := conf.TokenSource(withTransport(ctx, network), &oauth2.Token{RefreshToken: s.Refresh.ExposeString()}).Token()
	var refused *oauth2.RetrieveError
	switch {
	case errors.As(err, &refused) && (refused.ErrorCode == "invalid_grant" || refused.ErrorCode == "invalid_client"):
		return Session{}, fmt.Errorf("%w: %s", ErrEnded, refused.ErrorDescription)
	case err != nil:
		return Session{}, fmt.Errorf("refresh the access token: %w", withoutBody(err))
	}
	return s.with(token), nil
}

func (s Session) with(token *oauth2.Token) Session {
	s.Access, s.Expires = crypto.SecretString(token.AccessToken), token.Expiry
	if token.RefreshToken != "" {
		s.Refresh = crypto.SecretString(token.RefreshToken)
	}
	return s
}

// withTransport returns a context that makes the oauth2 package use network. Its client follows no redirects, which could leak secrets.
func withTransport(ctx context.Context, network http.RoundTripper) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, newClient(network))
}

func newClient(network http.RoundTripper) *http.Client {
	return &http.Client{
		Transport: network, Timeout: requestTime, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// withoutBody removes the response body from an oauth2 error, because it may be an HTML page or echo the secrets in the request.
func withoutBody(err error) error {
	var refused *oauth2.RetrieveError
	if !errors.As(err, &refused) {
		return err
	}
	if refused.ErrorCode == "" {
		return fmt.Errorf("the authorization server returned %s", refused.Response.Status)
	}
	return fmt.Errorf("the authorization server returned %s: %s", refused.ErrorCode, refused.ErrorDescription)
}
