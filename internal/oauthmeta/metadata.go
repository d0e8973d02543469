// Package oauthmeta reads what OAuth servers publish: authorization server metadata (RFC 8414, OpenID Connect Discovery), protected
// resource metadata (RFC 9728), challenges (RFC 6750), and the reasons in their error responses.
//
// The caller decides which addresses may be fetched, through the HTTP client that it supplies, and which endpoints it trusts.
package oauthmeta

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
)

// Well-known paths of metadata documents.
const (
	ServerPath   = "/.well-known/oauth-authorization-server"
	OpenIDPath   = "/.well-known/openid-configuration"
	ResourcePath = "/.well-known/oauth-protected-resource"
)

// MaxBytes limits the size of a response.
const MaxBytes = 512 << 10

// MaxURLBytes limits the length of a URL that a server names.
const MaxURLBytes = 2048

const maxRedirects = 3

// Server is the metadata of an authorization server or OpenID provider. A list is nil if the server omits it.
type Server struct {
	Issuer                string `json:"issuer"`
	AuthorizationEndpoint string `json:"authorization_endpoint"`
	TokenEndpoint         string `json:"token_endpoint"`
	RegistrationEndpoint  string `json:"registration_endpoint"`
	RevocationEndpoint    string `json:"revocation_endpoint"`
	IntrospectionEndpoint string `json:"introspection_endpoint"`
	EndSessionEndpoint    string `json:"end_session_endpoint"`
	UserinfoEndpoint      string `json:"userinfo_endpoint"`
	JWKSURI               string `json:"jwks_uri"`

	CodeChallengeMethodsSupported     []string `json:"code_challenge_methods_supported"`
	TokenEndpointAuthMethodsSupported []string `json:"token_endpoint_auth_methods_supported"`
	IntrospectionAuthMethodsSupported []string `json:"introspection_endpoint_auth_methods_supported"`
	IDTokenAlgorithmsSupported        []string `json:"id_token_signing_alg_values_supported"`
	GrantTypesSupported               []string `json:"grant_types_supported"`
	ScopesSupported                   []string `json:"scopes_supported"`
	PromptValuesSupported             []string `json:"prompt_values_supported"`
	AuthorizationGrantProfiles        []string `json:"authorization_grant_profiles_supported"` // MCP enterprise-managed authorization
	CriticalSubjectMembers            []string `json:"critical_subject_members"`               // Shared Signals Framework 1.0, section 7

	ClientIDMetadataDocumentSupported      bool `json:"client_id_metadata_document_supported"`
	AuthorizationResponseIssParamSupported bool `json:"authorization_response_iss_parameter_supported"` // RFC 9207
}

// Resource is the metadata of a protected resource (RFC 9728, section 2).
type Resource struct {
	Resource             string   `json:"resource"`
	AuthorizationServers []string `json:"authorization_servers"`
	ScopesSupported      []string `json:"scopes_supported"`
}

// Errors for a successful response whose body cannot be used.
var (
	ErrContentType = errors.New("the content type is not JSON")
	ErrMalformed   = errors.New("the response is not a JSON object with unique fields of the expected types")
)

// StatusError is a response with an unexpected HTTP status.
type StatusError struct {
	Status int
	Reason Reason
}

func (e *StatusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("status %d, %s", e.Status, e.Reason), ", ")
}

// StatusOf returns the HTTP status of a StatusError, and 0 for any other error.
func StatusOf(err error) int {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Status
	}
	return 0
}

// IssuerError reports metadata that names a different issuer than the one that was looked up.
type IssuerError struct{ Issuer string }

func (e *IssuerError) Error() string {
	return fmt.Sprintf("the metadata names a different issuer, %q", Sanitize(e.Issuer))
}

// Reader fetches JSON documents. Its errors omit the URL, whose query may hold a secret.
type Reader struct {
	Client *http.Client
	// RequireJSONType rejects responses without a JSON content type. Issuers that serve static files often send another type.
	RequireJSONType bool
}

// Server fetches the metadata of issuer from address. Metadata that names any other issuer is an *IssuerError (RFC 8414, section 3.3):
// otherwise one server could impersonate another.
func (r Reader) Server(ctx context.Context, address, issuer string) (Server, error) {
	var server Server
	if err := r.WithinOrigin().Get(ctx, address, &server); err != nil {
		return Server{}, err
	}
	if server.Issuer != issuer {
		return Server{}, &IssuerError{server.Issuer}
	}
	return server, nil
}

// WithinOrigin returns a Reader that follows redirects as long as they stay in the origin of the request. Use it only for the metadata of a
// server, whose request carries no secret. Django OAuth Toolkit, for example, redirects to the same path with a final slash.
func (r Reader) WithinOrigin() Reader {
	client := *r.Client
	client.CheckRedirect = func(next *http.Request, via []*http.Request) error {
		first := via[0].URL
		isSameOrigin := next.URL.Scheme == first.Scheme && strings.EqualFold(next.URL.Host, first.Host)
		if !isSameOrigin || next.URL.User != nil || len(via) > maxRedirects {
			return http.ErrUseLastResponse
		}
		return nil
	}
	r.Client = &client
	return r
}

// Get fetches a JSON document.
func (r Reader) Get(ctx context.Context, address string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return errors.New("the address is not a URL")
	}
	return r.Do(req, into)
}

// Do sends a request and decodes the JSON response. The secrets are those of the request, and are masked in a *StatusError.
//
// Field names are case-sensitive and must be unique, so that no other parser can read the document differently.
func (r Reader) Do(req *http.Request, into any, secrets ...string) error {
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Accept-Encoding", "identity")
	resp, err := r.Client.Do(req)
	if err != nil {
		return WithoutURL(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, MaxBytes+1))
	contentType, encoding := resp.Header.Get("Content-Type"), resp.Header.Get("Content-Encoding")
	created := resp.StatusCode == http.StatusCreated && req.Method == http.MethodPost
	switch {
	case resp.StatusCode != http.StatusOK && !created:
		return &StatusError{Status: resp.StatusCode, Reason: parseReason(body, secrets)}
	case r.RequireJSONType && !isJSON(contentType):
		return fmt.Errorf("%w: %q", ErrContentType, Sanitize(contentType, secrets...))
	case encoding != "" && !strings.EqualFold(encoding, "identity"):
		return fmt.Errorf("the response is encoded as %q, which was not requested", Sanitize(encoding, secrets...))
	case err != nil:
		return fmt.Errorf("read the response: %w", err)
	case len(body) > MaxBytes:
		return fmt.Errorf("the response has more than %d bytes", MaxBytes)
	case jsonv2.Unmarshal(body, into) != nil:
		return ErrMalformed
	}
	return nil
}

func isJSON(contentType string) bool {
	kind, _, err := mime.ParseMediaType(contentType)
	return err == nil && (kind == "application/json" || (strings.HasPrefix(kind, "application/") && strings.HasSuffix(kind, "+json")))
}

// WithoutURL removes the request's URL, which net/http adds to its errors.
func WithoutURL(err error) error {
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		return withURL.Err
	}
	return err
}
