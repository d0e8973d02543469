package identity

import (
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// withRemedy tells the holder of an expired or revoked gateway token how to replace it. Access tokens get no such advice: their expiry is
// routine, and the client renews them by itself.
func withRemedy(reason error, view raftfsm.View, t *raftfsm.GatewayToken) error {
	if settings, ok := view.Settings(); ok && t.SelfIssued {
		return fmt.Errorf("%w: create a new token at %s/connect", reason, settings.PublicURL)
	}
	if errors.Is(reason, ErrExpired) {
		return fmt.Errorf("%w: get a new one with `sallyport token issue`", reason)
	}
	return fmt.Errorf("%w: ask an operator of this gateway for access", reason)
}

// pausedTokenError refuses a token that can work again. Open calls treat it like the error that it wraps, whose text would be untrue.
type pausedTokenError struct {
	cause    string
	actsLike error
}

func (e pausedTokenError) Error() string { return "the token is paused, because " + e.cause }

func (e pausedTokenError) Unwrap() error { return e.actsLike }

// explainSelfService tells the holder of a self-issued token why its agent no longer allows it.
func explainSelfService(view raftfsm.View, t *raftfsm.GatewayToken) error {
	if view.AgentOrEmpty(t.Agent).SelfServiceMillis == 0 {
		return pausedTokenError{"self-service is turned off for agent " + t.Agent + ": ask an administrator to turn it on again", ErrRevoked}
	}
	return withRemedy(pausedTokenError{"it is older than agent " + t.Agent + " now allows", ErrExpired}, view, t)
}
