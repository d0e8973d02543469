package signing

import (
	"encoding/json"
	"iter"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Purpose is what a series of keys signs. No key serves both purposes.
type Purpose string

// The purposes of keys.
const (
	AccessTokens Purpose = "access tokens"
	Assertions   Purpose = "assertions"
)

const (
	// AssertionLifetime is how long an assertion is valid after it is signed.
	AssertionLifetime = 5 * time.Minute

	// ShortAccessLifetime is the default lifetime of the access tokens that cannot be revoked singly, because they have no authorization.
	ShortAccessLifetime = 10 * time.Minute

	defaultAccessLifetime, maxAccessLifetime = time.Hour, 24 * time.Hour
	// clockMargin covers the clocks of signers and verifiers, and a signer that has not seen the next key yet.
	clockMargin = 5 * time.Minute
)

// AccessLifetime returns the longest lifetime of an access token that is signed now.
func AccessLifetime(view raftfsm.View) time.Duration {
	return AccessLifetimeOr(view, defaultAccessLifetime)
}

// AccessLifetimeOr returns the cluster's accessTokenLifetime, or fallback if that is not set.
func AccessLifetimeOr(view raftfsm.View, fallback time.Duration) time.Duration {
	if s, ok := view.Settings(); ok && s.AccessTokenMillis != 0 {
		return min(time.Duration(s.AccessTokenMillis)*time.Millisecond, maxAccessLifetime)
	}
	return fallback
}

// overlap returns how long a key must verify after its last use.
func (p Purpose) overlap(view raftfsm.View) time.Duration {
	if p == Assertions {
		return AssertionLifetime + clockMargin
	}
	return AccessLifetime(view) + clockMargin
}

// urgentLeadTime returns how long before its first use the successor of an exposed key is published.
func (p Purpose) urgentLeadTime() time.Duration {
	if p == Assertions {
		return 30 * time.Minute // see leadTime
	}
	return 0 // only nodes verify access tokens, and they catch up when they meet an unknown key
}

func (p Purpose) keys(view raftfsm.View) iter.Seq[*raftfsm.SigningKey] {
	if p == Assertions {
		return view.AssertionKeys()
	}
	return view.SigningKeys()
}

// latest returns the last created key that matches, or nil.
func (p Purpose) latest(view raftfsm.View, matches func(*raftfsm.SigningKey) bool) (latest *raftfsm.SigningKey) {
	for k := range p.keys(view) {
		if matches(k) && (latest == nil || k.CreateIndex > latest.CreateIndex) {
			latest = k
		}
	}
	return latest
}

// Find returns the key with an id, or nil.
func (p Purpose) Find(view raftfsm.View, id string) *raftfsm.SigningKey {
	if k, ok := view.SigningKey(id); ok && k.ForAssertions == (p == Assertions) {
		return k
	}
	return nil
}

// signerAt returns the key that signs at a time, or nil. The order of creation decides, so that a scheduled key never signs if it was
// replaced while it waited.
func (p Purpose) signerAt(view raftfsm.View, at time.Time) *raftfsm.SigningKey {
	k := p.latest(view, func(k *raftfsm.SigningKey) bool { return k.SignTime <= at.UnixMilli() })
	if k == nil || at.Add(p.overlap(view)).UnixMilli() > k.ExpireTime {
		return nil
	}
	return k
}

// End returns the latest time at which a token that the gateway has signed with key can expire.
func (p Purpose) End(view raftfsm.View, key *raftfsm.SigningKey) time.Time {
	end := key.ExpireTime
	for k := range p.keys(view) {
		if k.CreateIndex > key.CreateIndex {
			end = min(end, k.SignTime+p.overlap(view).Milliseconds())
		}
	}
	return time.UnixMilli(end)
}

// Published returns the public JWKs of the keys that will sign, and of those whose tokens may still be valid.
func (p Purpose) Published(view raftfsm.View, now time.Time) []json.RawMessage {
	keys := []json.RawMessage{}
	for k := range p.keys(view) {
		if now.Before(p.End(view, k)) {
			keys = append(keys, k.Public)
		}
	}
	return keys
}
