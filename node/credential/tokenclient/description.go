package tokenclient

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/masking"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

const (
	// maxClaims keeps a claims challenge short enough to fit into a URL, even when fully escaped.
	maxClaims = 600
	// consentRequired is an OpenID Connect error code. Entra sends it as a suberror.
	consentRequired = "consent_required"
)

// publicParams lists the request parameters that a server may echo in an error. All others are treated as secrets.
var publicParams = []string{
	"grant_type", "client_id", "scope", "resource", "audience", "redirect_uri", "requested_token_type", "requested_token_use",
	"subject_token_type",
	"actor_token_type", "client_assertion_type", "token_type_hint",
}

// publicHeaders lists the request headers that hold no secret.
var publicHeaders = []string{"Accept", "Accept-Encoding", "Connection", "Content-Length", "Content-Type", "User-Agent"}

// description returns the error_description (RFC 6749 section 5.2) with the secrets of the request message masked.
// It starts with the error code if knownCode is empty, because the Error does not carry unknown codes.
func (m members) description(message []byte, knownCode string) string {
	secrets, err := secretsIn(message)
	if err != nil {
		return "" // the secrets are unknown, so no text is safe
	}
	text := cmp.Or(m.scalars()["error_description"], m.scalars()["message"]) // web frameworks such as NestJS use the latter
	if code := m.scalars()["error"]; knownCode == "" && code != "" {
		text = strings.TrimSuffix(code+": "+text, ": ")
	}
	return oauthmeta.Sanitize(text, secrets...)
}

// claims returns the claims challenge that Entra and similar servers send. It ends up in a URL, so it is dropped if it contains a secret.
func (m members) claims(message []byte) string {
	text := m.scalars()["claims"]
	secrets, err := secretsIn(message)
	if err != nil || len(text) > maxClaims || oauthmeta.Mask(text, secrets) != text {
		return ""
	}
	return text
}

// secretsIn extracts the secrets from a serialized token request.
func secretsIn(message []byte) ([]string, error) {
	r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(message)))
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	var secrets []string
	if _, password, ok := r.BasicAuth(); ok {
		plain, _ := url.QueryUnescape(password)
		secrets = append(secrets, password, plain)
	}
	for _, value := range r.Header.Values("Authorization") {
		secrets = append(secrets, strings.TrimPrefix(strings.TrimPrefix(value, "Basic "), "Bearer "))
	}
	for p := range masking.Parameters(r.URL.RawQuery) {
		if masking.IsSecretName(p.Name) || p.IsMasked() {
			secrets = append(secrets, p.Value)
		}
	}
	for name, values := range r.Header {
		if name != "Authorization" && !slices.Contains(publicHeaders, name) {
			secrets = append(secrets, values...)
		}
	}
	form := map[string]string{}
	if json.Unmarshal(body, &form) != nil {
		values, err := url.ParseQuery(string(body))
		if err != nil {
			return nil, err
		}
		for name := range values {
			form[name] = strings.Join(values[name], " ")
		}
	}
	for name, value := range form {
		if !slices.Contains(publicParams, name) {
			secrets = append(secrets, value)
		}
	}
	return secrets, nil
}
