package credential

import (
	"context"
	"fmt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The access token and the ID token of a sign-in have two readers: the exchanges of on-behalf-of grants, and package login, which reads the
// claims once after each refresh. Revocation needs only the refresh token, and a logout has the ID token of its browser session.
//
// So unless an upstream exchanges them, the two tokens stay out of the replicated state, where they would be an eighth of a person's data
// and most of the log. The node that has refreshed a sign-in holds them in memory until login has read them. A reader that finds no tokens
// has the sign-in refreshed again: login after a change of leader, and the first exchange after such an upstream is added.

// mustStoreSignInTokens reports whether the access token and the ID token of a sign-in belong in the replicated state.
func mustStoreSignInTokens(view raftfsm.View, isRefreshable bool) bool {
	return !isRefreshable || !view.Has(raftfsm.FeatureSlimSignIns) || exchangesSignIns(view)
}

// exchangesSignIns reports whether any upstream gets its tokens in exchange for those of a sign-in.
func exchangesSignIns(view raftfsm.View) bool {
	for u := range view.Upstreams() {
		if u.Source() == raftfsm.SourceExchange {
			return true
		}
	}
	return false
}

// newUnreadSignIns returns the cache of tokens whose claims have not been read, by the id of their sign-in. They are sealed as if they were
// stored. The number of entries has no limit: each evicted one would cause another refresh, just when the reader has fallen behind.
func newUnreadSignIns() lru.Cache[string, *raftfsm.Secret] {
	return lru.New[string, *raftfsm.Secret](lru.Limits{TTL: raftfsm.SignInCheckInterval})
}

// holdUnread keeps the tokens from a refresh of c in memory, for SignIns.Open.
func (m *Manager) holdUnread(c *raftfsm.Credential, tokens IdentityTokens) error {
	text, err := tokens.encode(false, nil)
	if err != nil {
		return fmt.Errorf("encode the tokens of a sign-in: %w", err)
	}
	unread := &raftfsm.Secret{ID: raftfsm.IdentitySecret(c.ID, c.Generation+1), Generation: c.Generation + 1}
	unread.Sealed, err = m.sealing.seal(unread.ID, unread.Generation, text)
	if err != nil {
		return fmt.Errorf("seal the tokens of a sign-in: %w", err)
	}
	m.unreadSignIns.Put(c.ID, unread)
	return nil
}

// SignIns lets package login read the claims of refreshed sign-ins. It implements login.SignIns.
type SignIns struct{ Manager *Manager }

// Open returns the tokens of a sign-in. id is empty if the last refresh returned no ID token. Both are empty if the tokens were not stored,
// and this node does not hold them.
func (s SignIns) Open(c *raftfsm.Credential) (access, id crypto.Secret, err error) {
	m := s.Manager
	if unread, ok := m.unreadSignIns.Get(c.ID); ok && unread.Generation == c.Generation {
		if held, err := m.sealing.openIdentity(unread); err == nil { // their key may have been retired
			return held.tokens().Access, held.tokens().ID, nil
		}
	}
	stored, err := openSignIn(m.store.Read(), m.sealing, c)
	if stored.OldID {
		stored.ID = ""
	}
	return stored.tokens().Access, stored.tokens().ID, err
}

// Release drops the tokens of a sign-in from memory, unless they are from a later refresh than c.
func (s SignIns) Release(c *raftfsm.Credential) {
	// If a refresh replaces the entry between these two steps, its tokens are lost, which only causes another refresh.
	if unread, ok := s.Manager.unreadSignIns.Get(c.ID); ok && unread.Generation <= c.Generation {
		s.Manager.unreadSignIns.Delete(c.ID)
	}
}

// ReleaseAll drops the tokens of all sign-ins from memory.
func (s SignIns) ReleaseAll() {
	s.Manager.unreadSignIns.DeleteFunc(func(string, *raftfsm.Secret) bool { return true })
}

// RecordUse writes the audit record for a request that carries a token of the sign-in.
func (s SignIns) RecordUse(ctx context.Context, c *raftfsm.Credential) error {
	return s.Manager.mayUse(ctx, c.Upstream, c.ID)
}
