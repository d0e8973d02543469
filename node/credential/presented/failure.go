package presented

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// FailureKind says what a caller can do about a Failure.
type FailureKind string

// The kinds of failure.
const (
	// InsufficientClaims means that the caller needs a new token, which it must request with Failure.Claims.
	InsufficientClaims FailureKind = "claims"
	// InvalidToken means that the caller needs a new token.
	InvalidToken FailureKind = "token"
	// Refused means that this token cannot be exchanged.
	Refused FailureKind = "refused"
	// Unavailable means that the same call may succeed later.
	Unavailable FailureKind = "unavailable"
)

// Failure is the reason why a presented token was not exchanged. Callers may see all of it but Refusal, which alone holds an
// address or the authorization server's description.
type Failure struct {
	Kind       FailureKind   `json:"kind"`
	Message    string        `json:"message"`
	Claims     string        `json:"claims,omitempty"`
	RetryAfter time.Duration `json:"retryAfter,omitempty"`
	// Refusal is the token endpoint's answer, for the audit record of the call.
	Refusal string `json:"refusal,omitempty"`
}

func (f *Failure) Error() string { return f.Message }

func failureOf(u *raftfsm.Upstream, err error) *Failure {
	failed, ok := errors.AsType[*tokenclient.Error](err)
	switch {
	case !ok:
		return &Failure{Kind: Unavailable, Message: "its authorization server cannot be used"}
	case failed.Claims != "":
		return &Failure{Kind: InsufficientClaims, Message: "its authorization server wants further claims about the user", Claims: failed.Claims}
	case credential.IsSubjectExpired(failed): // by the server's clock
		return &Failure{Kind: InvalidToken, Message: "its authorization server says that the user's token has expired: get a new one"}
	case failed.Outcome != tokenclient.Refused, failed.Temporary(), failed.Status == http.StatusTooManyRequests:
		return &Failure{Kind: Unavailable, Message: "its authorization server is not available", RetryAfter: failed.RetryAfter}
	}
	message := fmt.Sprintf("its authorization server refuses to exchange the user's token: status %d", failed.Status)
	if failed.Code != "" {
		message += ", " + failed.Code
	}
	if cause := credential.PresentedTokenAdvice(u, failed); cause != "" {
		message += ": " + cause
	}
	return &Failure{Kind: Refused, Message: message}
}
