package credential

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// forgottenAfter is how long a server must keep refusing a client before the gateway concludes that it has forgotten the client. A brief
	// fault in the server's client lookup must not disconnect every user.
	forgottenAfter = time.Minute
	// refusalGap is the pause after which two invalid_client responses no longer count as consecutive. It exceeds any backoff, so such a pause
	// suggests that another node was the leader in between.
	refusalGap = 10 * time.Minute
	// minRefusals is how many invalid_client responses the gateway needs before it concludes that a server has forgotten its OAuth client.
	// This minimum holds even if only one account uses the client.
	minRefusals = 2
)

// refusedClients tracks the gateway's OAuth clients that their servers currently refuse as invalid_client.
type refusedClients struct {
	mu       sync.Mutex // protects the following
	refusals map[clientKey]refusals
}

type clientKey struct{ issuer, id string }

type refusals struct {
	times       int // number of refusals since the server last accepted the client
	first, last time.Time
}

// accepted records that a server has accepted a client.
func (s *refusedClients) accepted(c clientKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.refusals, c)
}

func (s *refusedClients) refused(c clientKey, now time.Time) refusals {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, ok := s.refusals[c]
	if !ok || now.Sub(r.last) > refusalGap {
		r = refusals{first: now}
	}
	r.times++
	r.last = now
	s.refusals[c] = r
	return r
}

// has reports whether a server has refused a client, and has not accepted it since.
func (s *refusedClients) has(c clientKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.refusals[c]
	return ok
}

// hasAnyAt reports whether an issuer has refused a client, and has not accepted that client since.
func (s *refusedClients) hasAnyAt(issuer string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.refusals {
		if c.issuer == issuer {
			return true
		}
	}
	return false
}

// isForgotten records that a server refused a client, and reports whether the server has forgotten it. If so, it deletes the registration,
// which ends the connections made with it. This applies only to dynamically registered clients: an operator must fix any other.
func (m *Manager) isForgotten(ctx context.Context, u *raftfsm.Upstream, issuer, clientID string) bool {
	view := m.store.Read()
	if _, ok := view.RegistrationOf(issuer, clientID); !ok || clientID == u.ClientID {
		return false
	}
	r := m.refusedClients.refused(clientKey{issuer, clientID}, m.now())
	switch connections := countConnections(view, issuer, clientID); {
	case connections == 0, r.times >= minRefusals && (connections == 1 || m.now().Sub(r.first) >= forgottenAfter):
		return m.forgetClient(ctx, u, issuer, clientID)
	default:
		return false
	}
}

// usesReplacedClient reports whether a user's account was connected with a dynamically registered client that has a successor. It does not
// look for the old registration, which the refusal of a concurrent refresh may have deleted.
func usesReplacedClient(view raftfsm.View, c *raftfsm.Credential) bool {
	u, ok := view.Upstream(c.Upstream)
	if !ok || c.IsSharedAccount() || u.HasClient(c.Issuer, c.ClientID) || DocumentBase(c.ClientID) != "" {
		return false
	}
	current, isRegistered := view.Registration(c.Issuer + clientFragment(view, u))
	return u.ClientID != "" || (isRegistered && current.ClientID != c.ClientID)
}

// forgottenClientError explains the refusal for which isForgotten has deleted a registration. It keeps the server's own reason, because a
// server that refuses every new client looks the same as one that has lost a single client.
func forgottenClientError(refusal error) error {
	return fmt.Errorf("%w: the server has forgotten or does not accept the client that this gateway registered: "+
		"connect again to register another", refusal)
}

// countConnections counts the refreshable credentials that were issued to a client. It stops counting at two.
func countConnections(view raftfsm.View, issuer, clientID string) (n int) {
	for c := range view.RefreshableBy(clientID) {
		if c.Issuer == issuer {
			n++
		}
		if n == 2 {
			break
		}
	}
	return n
}
