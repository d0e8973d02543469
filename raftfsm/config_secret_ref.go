package raftfsm

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// SecretRef marks an upstream's secret as a copy of a value in Vault. The copy is sealed in the same place as an inline secret, so calls,
// key rotation and restore need not distinguish them.
type SecretRef struct {
	// Field is clientSecret, privateKey, clientKey, header, headers/NAME or query/NAME.
	Field string `cbor:"1,keyasint"`
	Path  string `cbor:"2,keyasint"`
	Key   string `cbor:"3,keyasint"`
	// Withdrawn means that the value was deleted or may no longer be read. The copy is overwritten, and the upstream cannot be called.
	Withdrawn bool `cbor:"4,keyasint,omitempty"`
}

// SecretWithdrawn reports whether any secret that the upstream refers to is withdrawn.
func (u *Upstream) SecretWithdrawn() bool {
	return slices.ContainsFunc(u.SecretRefs, func(r SecretRef) bool { return r.Withdrawn })
}

// SecretPathListed reports whether path is at or below one of the upstream's SecretPaths. s may be nil.
func (s *Settings) SecretPathListed(upstream, path string) bool {
	covers := func(listed string) bool { return strings.HasPrefix(path+"/", listed+"/") }
	return s != nil && slices.ContainsFunc(s.SecretPaths[upstream], covers)
}

// keepsRevoked reports whether this is an automatic renewal and a shared credential is revoked, in which case it must stay revoked.
func (c *PutUpstream) keepsRevoked(tx *txn, subject string) bool {
	shared, ok := store.Get(tx.db, tableCredentials, CredentialID(c.Upstream.Name, subject))
	return c.Renewal && ok && shared.State == CredentialRevoked
}
