package identity

import (
	"errors"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// selfIssuedError is ErrExpired or ErrRevoked for a token that its user has created. That user needs no operator to replace it.
type selfIssuedError struct {
	reason    error
	publicURL string
}

func (e *selfIssuedError) Unwrap() error { return e.reason }

func (e *selfIssuedError) Error() string {
	problem := e.reason.Error()
	if errors.Is(e.reason, ErrExpired) {
		problem = "the token has expired"
	}
	return problem + ": create a new token at " + e.publicURL + "/connect"
}

// withRemedy adapts the reason for which a gateway token is refused to the person who can replace that token.
func withRemedy(reason error, view raftfsm.View, t *raftfsm.GatewayToken) error {
	settings, ok := view.Settings()
	if !ok || !t.SelfIssued {
		return reason
	}
	return &selfIssuedError{reason, settings.PublicURL}
}
