package credential

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxRevoking limits concurrent revocation requests.
const maxRevoking = 16

// errRevocationPostponed means that a token's revocation is postponed, because it could end another of the user's connections.
var errRevocationPostponed = errors.New("revocation at the authorization server is postponed")

// RunTokenRevocations revokes the tokens of revoked, deleted and invalidated credentials at their authorization servers, until ctx ends.
// Only the leader runs it. Failures are retried with backoff, up to a limit. If a revocation could end other connections, it waits until
// those are gone.
func (m *Manager) RunTokenRevocations(ctx context.Context) {
	for range retry.Poll(ctx, time.Second) {
		now := m.now().UnixMilli()
		var work task.ErrGroup
		work.SetLimit(maxRevoking)
		for d := range m.store.Read().PendingTokenRevocations() {
			if d.DueTime > now || ctx.Err() != nil {
				break
			}
			work.Go(func() error { return m.revokePending(ctx, d) })
		}
		health.ReportJob(ctx, work.Wait())
	}
}

// revokePending tries one revocation. It fails only if the result cannot be stored.
func (m *Manager) revokePending(ctx context.Context, d *raftfsm.PendingTokenRevocation) error {
	err := m.tryRevocation(ctx, d)
	if ctx.Err() != nil || errors.Is(err, errRevocationPostponed) {
		return nil
	}
	var command raftfsm.Command = &raftfsm.EndPendingTokenRevocation{ID: d.ID}
	if err != nil {
		const first, longest = 7500 * time.Millisecond, 9 * time.Hour
		wait := retry.Delay(first, longest, 2*int(d.Failures)+1) // each failure quadruples the delay
		command = &raftfsm.PutPendingTokenRevocation{Time: m.now().UnixMilli(), ID: d.ID, DueTime: m.now().Add(wait).UnixMilli()}
		m.log.Warn(
			"cannot revoke a token at its authorization server", "upstream", d.Upstream, "issuer", d.Issuer, "failures", d.Failures+1, "error", err,
		)
	}
	if _, err := m.store.Apply(ctx, command); err != nil {
		return fmt.Errorf("store the result of a token revocation for server %s: %w", d.Upstream, err)
	}
	return nil
}

func (m *Manager) tryRevocation(ctx context.Context, d *raftfsm.PendingTokenRevocation) error {
	view := m.store.Read()
	// A revocation can wait for as long as its user stays signed in, so its token is not decrypted at every poll.
	if _, waits := provider.BlockingCredential(view, d, m.now().UnixMilli()); waits {
		return errRevocationPostponed
	}
	if !d.Now && view.Connecting(d, provider.AffectedClients(d), m.now().Add(-finishTimeout).UnixMilli()) {
		return errRevocationPostponed
	}
	sealed, ok := view.Secret(d.ID)
	if !ok {
		return nil
	}
	token, err := m.sealing.open(sealed)
	if err != nil {
		return err
	}
	return endpoint{m}.revokeAtServer(ctx, d, token)
}

// discard revokes at the authorization server a token that the gateway will not use. If that fails or must wait, it queues the revocation
// for the leader.
func (e endpoint) discard(ctx context.Context, d *raftfsm.PendingTokenRevocation, token crypto.Secret) error {
	err := e.revokeAtServer(ctx, d, token)
	if err == nil {
		return nil
	}
	d.ID = raftfsm.StrayToken(d.Credential(), refresh.NewAttemptID())
	d.Generation = 1
	sealed, sealErr := e.sealing.seal(d.ID, d.Generation, token)
	if sealErr != nil {
		return errors.Join(err, sealErr)
	}
	if left := e.leader.Deliver(ctx, &raftfsm.AddPendingTokenRevocation{
		Time: e.now().UnixMilli(), PendingTokenRevocation: *d, Token: sealed,
	}); left != nil {
		return errors.Join(err, left)
	}
	return nil
}

// checkSafeToRevoke returns errRevocationPostponed if revoking a token could also end another credential.
func (e endpoint) checkSafeToRevoke(d *raftfsm.PendingTokenRevocation, token crypto.Secret) error {
	view := e.store.Read()
	if other, waits := provider.BlockingCredential(view, d, e.now().UnixMilli()); waits {
		return fmt.Errorf("%w: credential %s could end with it", errRevocationPostponed, other)
	}
	if !d.Now && view.HoldsRefreshToken(refresh.Hash(token)) {
		return fmt.Errorf("%w: another credential has the same refresh token", errRevocationPostponed)
	}
	return nil
}
