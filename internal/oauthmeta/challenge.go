package oauthmeta

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
)

const (
	maxChallengeLines = 16
	maxChallengeBytes = 8 << 10 // limit for one WWW-Authenticate header line
	maxErrorBytes     = 64
	maxClaimsBytes    = 600 // small enough for the claims parameter to fit into a URL even when fully escaped
)

// Challenge holds the parameters of the Bearer challenges in an upstream's 401 or 403 response (RFC 6750 section 3, RFC 9728 section 5.1).
// The values are untrusted: ResourceMetadata must be checked before it is fetched.
type Challenge struct {
	// Bearer reports whether the response had a Bearer challenge.
	Bearer bool
	// ResourceMetadata is the URL of the protected resource metadata, not yet validated.
	ResourceMetadata string
	// Scopes are the scopes that the request needs, without malformed entries or duplicates.
	Scopes []string
	// Error is the error code. It is empty if the code violates the syntax of RFC 6750.
	Error string
	// ErrorDescription is the upstream's explanation, sanitized for logs.
	ErrorDescription string
	// Claims is the claims parameter (OpenID Connect Core section 5.5) for the user's next sign-in. Microsoft's servers send it with the error
	// insufficient_claims.
	Claims string
}

// InsufficientScope reports whether the upstream wants a token with more scopes (RFC 6750 section 3.1).
func (c Challenge) InsufficientScope() bool { return c.Error == "insufficient_scope" }

// cloudflareScheme takes the place of Bearer at Cloudflare Access, which sends it with status 401 or beside a redirect to its login page.
// The source is responses as its users have published them: Cloudflare-Access resource_metadata="https://HOST/.well-known/...".
const cloudflareScheme = "Cloudflare-Access"

// AsksForCredential reports whether a response has status 401, or is a redirect whose challenge names resource metadata.
func AsksForCredential(status int, header http.Header) bool {
	return status == http.StatusUnauthorized || (status/100 == 3 && ParseChallenge(header).ResourceMetadata != "")
}

// ParseChallenge parses the WWW-Authenticate headers of a response (RFC 9110 section 11.6.1). It never fails: after a syntax error, the
// rest of that line is ignored. If several Bearer challenges set a parameter, the first wins.
func ParseChallenge(header http.Header) Challenge {
	var c Challenge
	// Amazon API Gateway renames the header (https://docs.aws.amazon.com/apigateway/latest/developerguide/api-gateway-known-issues.html).
	lines := slices.Concat(header.Values("WWW-Authenticate"), header.Values("X-Amzn-Remapped-WWW-Authenticate"))
	for _, line := range lines[:min(len(lines), maxChallengeLines)] {
		if len(line) <= maxChallengeBytes {
			c.addLine(line)
		}
	}
	return c
}

func (c *Challenge) addLine(line string) {
	s := scanner{rest: line}
	bearer := false
	for {
		s.skip(" \t,")
		name := s.token()
		if name == "" {
			return // end of the line, or a syntax error
		}
		value, isParam, ok := s.value()
		switch {
		case !ok:
			return
		case !isParam:
			bearer = strings.EqualFold(name, "Bearer") || strings.EqualFold(name, cloudflareScheme)
			c.Bearer = c.Bearer || bearer
			s.token68()
		case bearer:
			c.set(strings.ToLower(name), value)
		}
	}
}

func (c *Challenge) set(name, value string) {
	switch {
	case name == "resource_metadata" && c.ResourceMetadata == "" && len(value) <= MaxURLBytes:
		c.ResourceMetadata = value
	case name == "scope" && c.Scopes == nil:
		c.Scopes = ValidScopes(strings.Fields(value))
	case name == "error" && c.Error == "" && len(value) <= maxErrorBytes && isScope(value):
		c.Error = value
	case name == "claims" && c.Claims == "":
		c.Claims = decodeClaims(value)
	case name == "error_description" && c.ErrorDescription == "":
		c.ErrorDescription = Sanitize(value)
	}
}

// scanner tokenizes one WWW-Authenticate header line.
type scanner struct{ rest string }

func (s *scanner) skip(set string) { s.rest = strings.TrimLeft(s.rest, set) }

// takeWhile consumes the longest prefix whose bytes all satisfy in.
func (s *scanner) takeWhile(in func(byte) bool) string {
	n := 0
	for n < len(s.rest) && in(s.rest[n]) {
		n++
	}
	taken := s.rest[:n]
	s.rest = s.rest[n:]
	return taken
}

func (s *scanner) token() string { return s.takeWhile(isTokenByte) }

// value consumes the "=value" after a name. If there is no equals sign, the name is a scheme that starts the next challenge.
func (s *scanner) value() (value string, isParam, ok bool) {
	before := s.rest
	s.skip(" \t")
	after, found := strings.CutPrefix(s.rest, "=")
	if !found {
		s.rest = before
		return "", false, true
	}
	s.rest = after
	s.skip(" \t")
	if after, found = strings.CutPrefix(s.rest, `"`); found {
		s.rest = after
		value, ok = s.quoted()
		return value, true, ok
	}
	// Accept more characters than a token allows, because some servers do not quote URLs.
	return s.takeWhile(func(b byte) bool { return b > ' ' && b < 0x7f && b != ',' && b != '"' }), true, true
}

// quoted consumes the rest of a quoted string (RFC 9110 section 5.6.4). It reports false if the closing quote is missing.
func (s *scanner) quoted() (string, bool) {
	var b strings.Builder
	for i := 0; i < len(s.rest); i++ {
		switch s.rest[i] {
		case '"':
			s.rest = s.rest[i+1:]
			return b.String(), true
		case '\\':
			i++
			if i == len(s.rest) {
				return "", false
			}
		}
		b.WriteByte(s.rest[i])
	}
	return "", false
}

// token68 skips the single unnamed value that schemes such as Negotiate have instead of parameters.
func (s *scanner) token68() {
	before := s.rest
	s.skip(" \t")
	s.takeWhile(func(b byte) bool { return isAlphanumeric(b) || strings.IndexByte("-._~+/", b) >= 0 })
	s.skip("=")
	s.skip(" \t")
	if s.rest != "" && s.rest[0] != ',' {
		s.rest = before
	}
}

func isAlphanumeric(b byte) bool {
	return ('0' <= b && b <= '9') || ('a' <= b && b <= 'z') || ('A' <= b && b <= 'Z')
}

func isTokenByte(b byte) bool {
	return isAlphanumeric(b) || strings.IndexByte("!#$%&'*+-.^_`|~", b) >= 0
}

// decodeClaims decodes JSON from standard or URL-safe base64, with or without padding. It returns "" for invalid input.
func decodeClaims(value string) string {
	text, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.NewReplacer("+", "-", "/", "_").Replace(value), "="))
	if err != nil || len(text) > maxClaimsBytes || !json.Valid(text) {
		return ""
	}
	return string(text)
}
