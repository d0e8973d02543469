package credential

import (
	"context"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// targetLifetime is how long the users who connect an upstream share one discovery. It is short, because nothing tells the gateway that
	// a redeployed upstream has another authorization server or other scopes.
	targetLifetime   = 10 * time.Second
	maxCachedTargets = 1024
)

// cachedTarget is the result of a discovery. It holds nothing of the user who caused it.
type cachedTarget struct {
	target
	expires time.Time
}

// target returns an upstream with its authorization server, for a user who connects it. The caller may replace the result's fields.
func (m *Manager) target(ctx context.Context, view raftfsm.View, name, user string) (*target, error) {
	u, ok := view.Upstream(name)
	if !ok || u.Grant != raftfsm.GrantAuthorizationCode {
		return nil, fmt.Errorf("%w: %s", ErrNotConnectable, name)
	}
	o, err := m.authServerClients.of(view, u)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrServer, err)
	}
	began := m.now()
	// An edit of the upstream replaces its record, and a change of the allowed networks replaces the client.
	cached, ok := m.targets.Get(name)
	isCacheFresh := ok && cached.upstream == u && cached.authServerClient == o && began.Before(cached.expires)
	if isCacheFresh && !isConnectingAgain(view, user, name) {
		return &cached.target, nil
	}
	t, err := m.discoverTarget(ctx, o, u)
	if err == nil && !t.isPartial {
		m.targets.Put(name, cachedTarget{*t, began.Add(targetLifetime)})
	}
	return t, err
}

// isConnectingAgain reports whether a user has begun to connect an upstream in the last minutes. That attempt may have failed because the
// upstream had changed, so the next one must not repeat it.
func isConnectingAgain(view raftfsm.View, user, upstream string) bool {
	for f := range view.FlowsOf(user) {
		if f.Upstream == upstream {
			return true
		}
	}
	return false
}
