package oauthmeta

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

const (
	// maxTextBytes limits the text that is kept from a server, and maxScannedBytes the text that is searched for secrets.
	maxTextBytes    = 300
	maxScannedBytes = 4 * maxTextBytes
	// Any run of maskedRun bytes that also occurs in a secret is masked, because servers echo prefixes too.
	maskedRun = 8
	// Secrets shorter than minSecretBytes would match ordinary words, and are not masked.
	minSecretBytes = 4
)

// Reason is the error code and description of an OAuth error response (RFC 6749, sections 4.1.2.1 and 5.2), made safe to log.
type Reason struct{ Code, Description string }

// NewReason sanitizes a server's error code and description.
func NewReason(code, description string, secrets ...string) Reason {
	return Reason{Code: Sanitize(code, secrets...), Description: Sanitize(description, secrets...)}
}

// RedirectReason returns the reason in the query of an authorization response.
func RedirectReason(query url.Values) Reason {
	return NewReason(query.Get("error"), query.Get("error_description"), query.Get("state"), query.Get("code"))
}

// parseReason returns the reason in a JSON body, or the zero Reason if the body is not an OAuth error.
func parseReason(body []byte, secrets []string) Reason {
	var fields struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
		// Message takes the place of the description in the errors of web frameworks such as NestJS. It is not always a string.
		Message jsontext.Value `json:"message"`
	}
	if jsonv2.Unmarshal(body, &fields) != nil {
		return Reason{}
	}
	if fields.Description == "" {
		_ = jsonv2.Unmarshal(fields.Message, &fields.Description) // anything but a string leaves the description empty
	}
	return NewReason(fields.Code, fields.Description, secrets...)
}

// String formats the reason as `code: "description"`, omitting whichever is empty.
func (r Reason) String() string {
	if r.Description == "" {
		return r.Code
	}
	return strings.TrimPrefix(fmt.Sprintf("%s: %q", r.Code, r.Description), ": ")
}

// Sanitize makes a server's text safe to log: one short line of printable ASCII, with the given secrets masked.
func Sanitize(text string, secrets ...string) string {
	text = Mask(text[:min(len(text), maxScannedBytes)], withBase64(secrets))
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }), " ")
	if len(text) > maxTextBytes {
		return text[:maxTextBytes] + "..."
	}
	return text
}

// withBase64 returns the secrets together with their spellings in Base64, at each of the three alignments and in both alphabets.
func withBase64(secrets []string) []string {
	all := slices.Clone(secrets)
	for _, secret := range secrets {
		if len(secret) < maskedRun {
			continue
		}
		for skipped := range 3 {
			rest := []byte(secret[skipped:])
			standard, urlSafe := base64.RawStdEncoding.EncodeToString(rest), base64.RawURLEncoding.EncodeToString(rest)
			all = append(all, slices.Compact([]string{standard, urlSafe})...)
		}
	}
	return all
}

// Mask replaces every part of a secret in text with asterisks. It ignores case, and also finds URL-escaped secrets.
func Mask(text string, secrets []string) string {
	masked, lower := []byte(text), lowerASCII(text)
	for _, secret := range secrets {
		n := min(len(secret), maskedRun)
		forms := lowerASCII(secret + "\x00" + url.QueryEscape(secret))
		for i := 0; n >= minSecretBytes && i+n <= len(text); i++ {
			if strings.Contains(forms, lower[i:i+n]) {
				copy(masked[i:i+n], strings.Repeat("*", n))
			}
		}
	}
	return string(masked)
}

// lowerASCII is like strings.ToLower, but keeps every byte at its offset.
func lowerASCII(text string) string {
	lower := []byte(text)
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	return string(lower)
}
