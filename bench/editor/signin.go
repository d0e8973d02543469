package editor

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// redirectURI is never opened: the Browser returns the URL with the code instead.
const redirectURI = "http://127.0.0.1/callback"

// Browser has a user approve an authorization request, and returns the URL that leads back to the client.
type Browser interface {
	Approve(ctx context.Context, query url.Values) (redirect string, err error)
}

// SignIn holds the tokens with which an editor acts for its user. It is safe for concurrent use.
type SignIn struct {
	origin, clientID string

	mu              sync.Mutex // protects the following, and is held during a refresh
	access, refresh crypto.Secret
	expires         time.Time
}

// NewSignIn registers a client at the gateway whose public URL is origin, and has the browser's user approve it.
func NewSignIn(ctx context.Context, origin string, network http.RoundTripper, browser Browser) (*SignIn, error) {
	var registered struct {
		ClientID string `json:"client_id"`
	}
	const metadata = `{"client_name":"Editor","redirect_uris":["` + redirectURI + `"],"token_endpoint_auth_method":"none"}`
	if err := post(ctx, network, origin+"/oauth/register", "application/json", metadata, &registered); err != nil {
		return nil, err
	}
	verifier := oauth2.GenerateVerifier()
	redirect, err := browser.Approve(ctx, url.Values{
		"response_type": {"code"}, "client_id": {registered.ClientID}, "redirect_uri": {redirectURI}, "resource": {origin + pathMCP},
		"state": {rand.Text()}, "code_challenge": {oauth2.S256ChallengeFromVerifier(verifier)}, "code_challenge_method": {"S256"},
	})
	if err != nil {
		return nil, err
	}
	callback, err := url.Parse(redirect)
	if err != nil {
		return nil, err
	}
	s := &SignIn{origin: origin, clientID: registered.ClientID}
	grant := url.Values{"grant_type": {"authorization_code"}, "code": {callback.Query().Get("code")}, "code_verifier": {verifier}}
	return s, s.redeem(ctx, network, grant)
}

// ResumeSignIn returns the sign-in of a client that already has a refresh token.
func ResumeSignIn(origin, clientID, refreshToken string) *SignIn {
	return &SignIn{origin: origin, clientID: clientID, refresh: crypto.SecretString(refreshToken)}
}

// Token returns the access token, and refreshes it first if it is about to expire.
func (s *SignIn) Token(ctx context.Context, network http.RoundTripper) (crypto.Secret, error) {
	const margin = 10 * time.Second
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Until(s.expires) > margin {
		return s.access, nil
	}
	err := s.renew(ctx, network)
	return s.access, err
}

// renew redeems the refresh token. s.mu is held.
func (s *SignIn) renew(ctx context.Context, network http.RoundTripper) error {
	return s.redeem(ctx, network, url.Values{"grant_type": {"refresh_token"}, "refresh_token": {s.refresh.ExposeString()}})
}

// Expire makes the next request refresh the access token.
func (s *SignIn) Expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expires = time.Time{}
}

func (s *SignIn) redeem(ctx context.Context, network http.RoundTripper, grant url.Values) error {
	var tokens struct {
		Access  string `json:"access_token"`
		Refresh string `json:"refresh_token"`
		Seconds int    `json:"expires_in"`
	}
	grant.Set("client_id", s.clientID)
	if err := post(ctx, network, s.origin+"/oauth/token", "application/x-www-form-urlencoded", grant.Encode(), &tokens); err != nil {
		return err
	}
	s.access = crypto.SecretString(tokens.Access)
	s.refresh = crypto.SecretString(tokens.Refresh)
	s.expires = time.Now().Add(time.Duration(tokens.Seconds) * time.Second)
	return nil
}

// post sends a request to an OAuth endpoint, and decodes its response.
func post[Response any](ctx context.Context, network http.RoundTripper, address, contentType, body string, response *Response) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", contentType)
	resp, err := network.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusCreated {
		return fmt.Errorf("POST %s: %w: %.200s", r.URL.Path, StatusError(resp.StatusCode), text)
	}
	return json.Unmarshal(text, response)
}
