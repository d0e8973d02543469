package raftfsm

import (
	"bytes"
	"crypto/subtle"
	"slices"
)

// maxFormerTokens limits IdentityProvider.FormerProvisioningHashes. A token may be replaced again before the provider's next request.
const maxFormerTokens = 4

// NoteProvisioningRefusal sets IdentityProvider.ProvisioningRefusedTime. The record's ModifyIndex stays, as in PutLastError.
type NoteProvisioningRefusal struct {
	Provider string `cbor:"1,keyasint"`
	// Time is 0 if the provider has used its present token.
	Time int64 `cbor:"2,keyasint,omitempty"`
}

func (c *NoteProvisioningRefusal) apply(tx *txn) (any, error) {
	p, ok := tx.view().IdentityProvider(c.Provider)
	if !ok {
		return nil, ErrNotFound
	}
	next := *p
	next.ProvisioningRefusedTime = c.Time
	put(tx, tableProviders, &next)
	return nil, nil
}

// HadProvisioningToken reports whether hash is the SHA-256 of a SCIM token that was replaced or removed.
func (p *IdentityProvider) HadProvisioningToken(hash []byte) bool {
	return slices.ContainsFunc(p.FormerProvisioningHashes, func(former []byte) bool { return subtle.ConstantTimeCompare(former, hash) == 1 })
}

// rememberProvisioningTokens sets FormerProvisioningHashes and ProvisioningRefusedTime from the record that the provider has in before.
func (p *IdentityProvider) rememberProvisioningTokens(before View) {
	p.FormerProvisioningHashes = nil
	p.ProvisioningRefusedTime = 0
	old, ok := before.IdentityProvider(p.Name)
	if !ok || !before.Has(FeatureFormerProvisioningTokens) {
		return
	}
	for _, hash := range append([][]byte{old.ProvisioningHash}, old.FormerProvisioningHashes...) {
		if len(hash) > 0 && !bytes.Equal(hash, p.ProvisioningHash) && len(p.FormerProvisioningHashes) < maxFormerTokens {
			p.FormerProvisioningHashes = append(p.FormerProvisioningHashes, hash)
		}
	}
	if isUndo := old.HadProvisioningToken(p.ProvisioningHash); !isUndo {
		p.ProvisioningRefusedTime = old.ProvisioningRefusedTime
	}
}
