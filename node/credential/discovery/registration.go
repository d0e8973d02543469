package discovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

// Client authentication methods at the token endpoint (RFC 7591 section 2, OpenID Connect Core section 9).
const (
	AuthNone              = "none"
	AuthClientSecretBasic = "client_secret_basic"
	AuthClientSecretPost  = "client_secret_post"
	AuthPrivateKeyJWT     = "private_key_jwt"
)

const (
	maxClientIDBytes     = 2048
	maxClientSecretBytes = 4096
	// maxExpiry is the last second of the year 9999. Later times cannot be formatted.
	maxExpiry = 253402300799
)

// RegistrationMethod is how the gateway obtains a client id at an authorization server.
type RegistrationMethod string

// The ways to obtain a client id, in the order that MCP prefers. The last two are the values of spec.credential.registration.
const (
	PreRegistered    RegistrationMethod = "pre-registered"
	MetadataDocument RegistrationMethod = "document"
	Dynamic          RegistrationMethod = "dynamic"
)

// ErrRegistration means that the gateway cannot obtain a client id without help from an operator.
var ErrRegistration = errors.New("no client is registered at the authorization server")

// ChooseRegistration returns the first available method (MCP 2026-07-28, Client Registration): the operator's client id, the gateway's
// metadata document, or dynamic registration. If required is not empty, it replaces the choice between the last two. clientID and
// documentURL may be empty. The error wraps ErrRegistration and names the setting to change.
func ChooseRegistration(clientID, documentURL string, required RegistrationMethod, server ServerMetadata) (RegistrationMethod, error) {
	switch {
	case clientID != "":
		return PreRegistered, nil
	case required != Dynamic && documentURL != "" && server.ClientIDMetadataDocumentSupported:
		return MetadataDocument, nil
	case required != MetadataDocument && server.RegistrationEndpoint != "":
		return Dynamic, nil
	case required != Dynamic && server.ClientIDMetadataDocumentSupported:
		return "", fmt.Errorf("%w: %s reads client metadata documents, but this gateway has no public https URL to serve one from: "+
			"set Cluster spec.publicURL, or spec.credential.clientID to a client registered there", ErrRegistration, quote(server.Issuer))
	case required != "":
		return "", fmt.Errorf("%w: %s does not offer the method %q: remove spec.credential.registration, "+
			"or register a client there and set spec.credential.clientID instead", ErrRegistration, quote(server.Issuer), required)
	}
	return "", fmt.Errorf("%w: %s offers neither client metadata documents nor dynamic registration: "+
		"register a client there and set spec.credential.clientID, and clientSecret if it has one", ErrRegistration, quote(server.Issuer))
}

// ClientMetadata is how a client describes itself to an authorization server (RFC 7591 section 2).
type ClientMetadata struct {
	ClientName              string   `json:"client_name,omitempty"`
	ClientURI               string   `json:"client_uri,omitempty"`
	RedirectURIs            []string `json:"redirect_uris,omitempty"`
	GrantTypes              []string `json:"grant_types,omitempty"`
	ResponseTypes           []string `json:"response_types,omitempty"`
	Scope                   string   `json:"scope,omitempty"`
	TokenEndpointAuthMethod string   `json:"token_endpoint_auth_method,omitempty"`
	JWKSURI                 string   `json:"jwks_uri,omitempty"`
	// ApplicationType is "web" or "native" (OpenID Connect Dynamic Client Registration section 2). MCP requires it, so Register sets a
	// default.
	ApplicationType string `json:"application_type,omitempty"`
}

// applicationType returns "native" if a redirect URI uses plain http, which OpenID Connect permits only for native apps on loopback.
func (m ClientMetadata) applicationType() string {
	if slices.ContainsFunc(m.RedirectURIs, func(uri string) bool { return strings.HasPrefix(uri, "http://") }) {
		return "native"
	}
	return "web"
}

// Registration is the client that an authorization server has registered (RFC 7591 section 3.2.1).
type Registration struct {
	ClientID string
	// ClientSecret is empty for a public client.
	ClientSecret crypto.Secret
	// SecretExpires is when the client must register again. It is zero if the secret never expires.
	SecretExpires time.Time
	// AuthMethod is one of the Auth constants, and is consistent with ClientSecret. It may differ from the requested method.
	AuthMethod string
	// IsAuthMethodAssumed is set if the server has not said which method it registered.
	IsAuthMethodAssumed bool
}

// RegistrationError means that the server refused a registration (RFC 7591 section 3.2.2).
type RegistrationError struct{ oauthmeta.StatusError }

// Register registers a client at a server's registration endpoint (RFC 7591 section 3). A refusal is a *RegistrationError. After any other
// error, the server may or may not have created a client.
func (c *Client) Register(ctx context.Context, endpoint string, metadata ClientMetadata) (Registration, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	if metadata.ApplicationType == "" {
		metadata.ApplicationType = metadata.applicationType()
	}
	got, err := c.register(ctx, endpoint, metadata)
	if err != nil {
		return Registration{}, fmt.Errorf("register a client at %s: %w", quote(endpoint), err)
	}
	registration, err := got.check(metadata, c.now())
	if err != nil {
		return Registration{}, fmt.Errorf(
			"register a client at %s: the authorization server's response is unusable: %w", quote(endpoint), err,
		)
	}
	return registration, nil
}

func (c *Client) register(ctx context.Context, endpoint string, metadata ClientMetadata) (registrationResponse, error) {
	body, err := jsonv2.Marshal(metadata)
	if err != nil {
		return registrationResponse{}, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, bytes.NewReader(body))
	if err != nil {
		return registrationResponse{}, errors.New("the registration endpoint is not a URL")
	}
	req.Header.Set("Content-Type", "application/json")
	var got registrationResponse
	err = c.reader.Do(req, &got)
	if refusal := new(oauthmeta.StatusError); errors.As(err, &refusal) {
		err = &RegistrationError{*refusal}
	}
	return got, err
}

// registrationResponse is the body of a registration response.
type registrationResponse struct {
	ClientID      string         `json:"client_id"`
	ClientSecret  string         `json:"client_secret"`
	SecretExpires jsontext.Value `json:"client_secret_expires_at"` // a number, but some servers send a string
	AuthMethod    string         `json:"token_endpoint_auth_method"`
	RedirectURIs  []string       `json:"redirect_uris"`
}

// check validates the response against the request. The server may have changed any of the requested values.
func (r registrationResponse) check(asked ClientMetadata, now time.Time) (Registration, error) {
	if !isVisible(r.ClientID, maxClientIDBytes) {
		return Registration{}, errors.New("client_id is empty, too long or not printable")
	}
	if r.ClientSecret != "" && !isVisible(r.ClientSecret, maxClientSecretBytes) {
		return Registration{}, errors.New("client_secret is too long or not printable")
	}
	method, err := r.authMethod(asked)
	if err != nil {
		return Registration{}, err
	}
	for _, uri := range asked.RedirectURIs {
		if len(r.RedirectURIs) > 0 && !slices.Contains(r.RedirectURIs, uri) {
			return Registration{}, fmt.Errorf("the redirect URI %s was not registered", uri)
		}
	}
	out := Registration{ClientID: r.ClientID, AuthMethod: method, IsAuthMethodAssumed: r.AuthMethod == ""}
	if r.ClientSecret == "" {
		return out, nil
	}
	out.ClientSecret = crypto.SecretString(r.ClientSecret)
	out.SecretExpires, err = r.secretExpires(now)
	return out, err
}

// authMethod returns the server's choice. If there is none, it returns the requested method, adjusted to whether a secret was issued.
func (r registrationResponse) authMethod(asked ClientMetadata) (string, error) {
	method := r.AuthMethod
	if method == "" {
		method = asked.TokenEndpointAuthMethod
		if withSecret := r.ClientSecret != ""; withSecret && (method == "" || method == AuthNone) {
			method = AuthClientSecretBasic // the default of RFC 7591
		} else if !withSecret && method != AuthPrivateKeyJWT {
			method = AuthNone
		}
	}
	switch method {
	case AuthNone:
		return method, nil
	case AuthClientSecretBasic, AuthClientSecretPost:
		if r.ClientSecret == "" {
			return "", fmt.Errorf("the authorization server requires %s but issued no client_secret", method)
		}
		return method, nil
	case AuthPrivateKeyJWT:
		if asked.JWKSURI == "" {
			return "", fmt.Errorf("the authorization server requires %s, but the gateway registered no key", method)
		}
		return method, nil
	}
	return "", fmt.Errorf("the authorization server requires the unsupported client authentication %s", quote(method))
}

// secretExpires parses client_secret_expires_at (Unix seconds, 0 for never). The field is required, but some servers omit it.
func (r registrationResponse) secretExpires(now time.Time) (time.Time, error) {
	text := strings.Trim(string(r.SecretExpires), `"`)
	if text == "" || text == "null" {
		return time.Time{}, nil
	}
	seconds, err := strconv.ParseFloat(text, 64)
	if inRange := seconds >= 0 && seconds <= maxExpiry; err != nil || !inRange { // NaN fails both comparisons
		return time.Time{}, errors.New("client_secret_expires_at is not a Unix time in seconds")
	}
	if seconds == 0 {
		return time.Time{}, nil
	}
	expires := time.Unix(int64(seconds), 0)
	if !expires.After(now) {
		return time.Time{}, errors.New("client_secret has already expired")
	}
	return expires, nil
}

// isVisible reports whether text is a valid client id or secret (RFC 6749 appendix A) of 1 to maxBytes bytes.
func isVisible(text string, maxBytes int) bool {
	return text != "" && len(text) <= maxBytes && !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' })
}
