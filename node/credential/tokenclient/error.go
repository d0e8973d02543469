package tokenclient

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

// Outcome is what is known about a request that returned no tokens.
type Outcome int

const (
	// Unknown means that the server may have received and processed the request.
	Unknown Outcome = iota
	// NotSent means that no byte of the request was sent.
	NotSent
	// Refused means that the server responded with an OAuth error or asked to try again later.
	Refused
)

// maxRetryAfter caps the delay that a server can ask for.
const maxRetryAfter = 24 * time.Hour

// Error describes a token request that returned no tokens. Its message and the server's description are for operators. Agents see only
// Status and Code.
type Error struct {
	Outcome Outcome `json:"Outcome"`
	// Verdict is what a refusal means for the refresh token, code or assertion. It is UnknownEffect for other outcomes.
	Verdict provider.Verdict `json:"Verdict"`
	// Status is the HTTP status, 0 if there was none.
	Status int `json:"Status"`
	// Code is the response's error code, if a standard or the provider's profile defines it.
	Code string `json:"Code"`
	// Description is the server's error description, shortened and with the request's secrets masked.
	Description string `json:"Said"`
	// Claims is the server's claims challenge, if any: the claims parameter for the user's next authorization request (OpenID Connect Core
	// section 5.5).
	Claims string `json:"Claims"`
	// Consent is set if the user must give consent first.
	Consent bool `json:"Consent"`
	// NeedsAction is set if Entra ID says that the user can remove the cause during a sign-in, or is told there who can.
	NeedsAction bool `json:"-"`
	// IsEmpty is set if the response was complete and had no body.
	IsEmpty bool `json:"-"`
	// RetryAfter is the delay from the Retry-After header, or 0.
	RetryAfter time.Duration `json:"RetryAfter"`
	// RefreshToken is set if an otherwise unusable response had a refresh token. The old one may already be spent.
	RefreshToken crypto.Secret `json:"-"`
	// Err is the underlying error. It is nil for a refusal.
	Err error `json:"-"`
}

func (e *Error) Error() string {
	var text strings.Builder
	switch e.Outcome {
	case NotSent:
		text.WriteString("the token request was not sent")
	case Refused:
		text.WriteString("the token endpoint refused")
	default:
		text.WriteString("the outcome of the token request is unknown")
	}
	if e.Status != 0 {
		fmt.Fprintf(&text, ": status %d", e.Status)
	}
	if e.Code != "" {
		fmt.Fprintf(&text, ", %s", e.Code)
	}
	if e.Description != "" {
		fmt.Fprintf(&text, ": %q", e.Description)
	}
	if e.Err != nil {
		fmt.Fprintf(&text, ": %v", e.Err)
	}
	return text.String()
}

// Unwrap returns the underlying error.
func (e *Error) Unwrap() error { return e.Err }

func notSent(err error) *Error { return &Error{Outcome: NotSent, Err: err} }

// retryAfter parses the Retry-After header (RFC 9110 section 10.2.3), and reports whether it is present and valid.
func retryAfter(h http.Header, now time.Time) (time.Duration, bool) {
	delay, ok := retry.After(h, now)
	return min(delay, maxRetryAfter), ok
}
