package events

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// replayGuard keeps a token from an identity provider from being processed twice. It stores the tokens' jti values in the replicated state.
//
// Logout and security event tokens are recorded only after they take effect. A delivery that fails midway must be retryable, or a user who
// has left would keep access. A replay before that point repeats the action, which at worst costs the user another sign-in.
type replayGuard struct {
	store Store
	now   func() time.Time
}

// markOf returns the key under which a token's jti is stored.
func markOf(kind, provider, jti string) string {
	sum := sha256.Sum256([]byte(jti))
	return kind + "/" + provider + "/" + hex.EncodeToString(sum[:])
}

// has reports whether the token was already processed.
func (h *replayGuard) has(mark string) bool { return h.store.Read().Used(mark) }

// set records a token as processed until it expires. It returns raftfsm.ErrUsed if the token is already recorded.
func (h *replayGuard) set(ctx context.Context, mark string, until time.Time) error {
	_, err := h.store.Apply(ctx, &raftfsm.UseOnce{Time: h.now().UnixMilli(), Used: raftfsm.Used{ID: mark, ExpireTime: until.UnixMilli()}})
	if err != nil && !errors.Is(err, raftfsm.ErrUsed) {
		return fmt.Errorf("mark a token as used: %w", err)
	}
	return err
}
