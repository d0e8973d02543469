package tokenclient

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

// Token exchange parameters from RFC 8693 and draft-ietf-oauth-identity-assertion-authz-grant. Responses are checked against them.
const (
	requestedTokenType = "requested_token_type"
	// TypeAccessToken is the token type of access tokens (RFC 8693 section 3).
	TypeAccessToken = "urn:ietf:params:oauth:token-type:access_token"
	// TypeIDJAG is the token type of identity assertion authorization grants.
	TypeIDJAG = "urn:ietf:params:oauth:token-type:id-jag"
)

// Request is one request to a token endpoint. It holds secrets, so it prints only the endpoint's host.
type Request struct {
	// Endpoint is the URL to which the request is sent.
	Endpoint string
	// Form holds the parameters of the grant. Do adds those for client authentication.
	Form url.Values
	Auth ClientAuth
	// Header holds extra headers. They cannot override the ones that Do sets.
	Header http.Header
	// Profile describes the provider's deviations from the standard. Its RefreshURL and OmitGrantType fields are applied by the Refresh
	// function, not by Client.Do.
	Profile provider.Profile
	// BeforeFirstByte is called once the connection is open. If it fails, nothing is sent and Do returns an error that wraps its error.
	BeforeFirstByte func() error
}

// Refresh builds a refresh request (RFC 6749 section 6) in the provider's dialect. The caller adds client authentication, scope, resource
// and, if Profile.RefreshRedirect is set, redirect_uri.
func Refresh(p provider.Profile, tokenURL string, token crypto.Secret) Request {
	r := Request{Endpoint: tokenURL, Profile: p, Form: url.Values{"refresh_token": {token.ExposeString()}}}
	if p.RefreshURL != "" {
		r.Endpoint = p.RefreshURL
	}
	if !p.OmitGrantType {
		r.Form.Set("grant_type", "refresh_token")
	}
	return r
}

// RepeatScopes names the scopes of the original grant in a refresh request, if the provider needs that. Others get none, because some
// refuse the parameter, as Salesforce does.
func (r Request) RepeatScopes(scopes []string) {
	if repeated := r.Profile.RefreshScopes(scopes); len(repeated) > 0 {
		r.Form.Set("scope", strings.Join(repeated, " "))
	}
}

// Format implements fmt.Formatter. It prints only the endpoint's host, whatever the verb, so that no format reveals a secret.
func (r Request) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, r.String()) }

// LogValue keeps the request's secrets out of logs.
func (r Request) LogValue() slog.Value { return slog.StringValue(r.String()) }

// String names the endpoint's host.
func (r Request) String() string {
	u, err := url.Parse(r.Endpoint)
	if err != nil {
		return "token request"
	}
	return "token request to " + u.Host
}

// message serializes the complete HTTP request.
func (r Request) message(now time.Time, userAgent string) (*url.URL, []byte, error) {
	endpoint, err := url.Parse(r.Endpoint)
	hasHost := err == nil && endpoint.Host != ""
	if !hasHost || endpoint.User != nil || (endpoint.Scheme != "https" && endpoint.Scheme != "http") {
		return nil, nil, errors.New("the token endpoint is not an http or https URL")
	}
	form := url.Values{}
	for name, values := range r.Form {
		form[name] = slices.Clone(values)
	}
	header := r.Header.Clone()
	if header == nil {
		header = http.Header{}
	}
	header.Del("Authorization")
	if err := r.authenticate(form, header, now); err != nil {
		return nil, nil, err
	}
	contentType, body, err := r.encode(form)
	if err != nil {
		return nil, nil, err
	}
	header.Del("Expect")
	header.Set("Content-Type", contentType)
	header.Set("Accept", "application/json")
	header.Set("Accept-Encoding", "identity")
	header.Set("User-Agent", cmp.Or(header.Get("User-Agent"), userAgent)) // net/http omits an empty User-Agent
	req := http.Request{
		Method: http.MethodPost, URL: endpoint, Header: header, Close: true, Body: io.NopCloser(bytes.NewReader(body)),
		ContentLength: int64(len(body)),
	}
	var message bytes.Buffer
	if err := req.Write(&message); err != nil {
		return nil, nil, errors.New("the token request cannot be encoded as HTTP")
	}
	return endpoint, message.Bytes(), nil
}

func (r Request) encode(form url.Values) (contentType string, body []byte, err error) {
	if !r.Profile.JSONRequest {
		return "application/x-www-form-urlencoded", []byte(form.Encode()), nil
	}
	object := map[string]string{}
	for name, values := range form {
		if len(values) != 1 {
			return "", nil, fmt.Errorf("the provider takes JSON requests, which allow one value for %s, not %d", name, len(values))
		}
		object[name] = values[0]
	}
	body, err = json.Marshal(object)
	return "application/json", body, err
}
