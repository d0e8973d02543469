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
	return reason
}
