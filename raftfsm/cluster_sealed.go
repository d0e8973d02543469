package raftfsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// maxSealedBytes limits the total size of the sealed copies in one record, because a single command must be able to carry them all.
const maxSealedBytes = MaxCommandBytes / 4 * 3

// sealingKeyID returns the id of the key that sealed a value. The four-byte id follows a version byte of 1 and Tink's prefix byte of 1.
// Package crypto defines this format, but raftfsm must not import it. ok is false for any other format.
func sealingKeyID(sealed []byte) (key uint32, ok bool) {
	if len(sealed) < 6 || sealed[0] != 1 || sealed[1] != 1 {
		return 0, false
	}
	return binary.BigEndian.Uint32(sealed[2:6]), true
}

// checkSealingKey rejects a value that was sealed with a key that has since been retired from the keyring, because no node could decrypt
// it.
func checkSealingKey(tx *txn, keyring string, sealed []byte) error {
	key, ok := sealingKeyID(sealed)
	if !ok {
		return nil
	}
	k, ok := store.Get(tx.db, tableKeyrings, keyring)
	if !ok || hasKey(k.Keys, key) {
		return nil
	}
	return fmt.Errorf("%w: the value is sealed with key %d, which has been retired from keyring %s", ErrConflict, key, keyring)
}

func hasKey(keys []KeyringKey, id uint32) bool {
	return slices.ContainsFunc(keys, func(k KeyringKey) bool { return k.ID == id })
}

// checkSealed verifies that a credential is active, and that each copy is for an allowed region and sealed with a current key.
func checkSealed(tx *txn, c *Credential, regions []string) error {
	if c.State != CredentialActive {
		return ErrInvalid
	}
	var failed error
	for region, sealed := range c.Sealed {
		// Map order is random, but all replicas must return the same error, so ErrInvalid always wins over ErrConflict.
		if !mayOpen(regions, region) || len(sealed) == 0 {
			return ErrInvalid
		}
		if err := checkSealingKey(tx, KeyringData(region), sealed); err != nil {
			failed = ErrConflict
		}
	}
	return failed
}

func mayOpen(regions []string, region string) bool {
	return region != "" && (len(regions) == 0 || slices.Contains(regions, region))
}

// anyKeyInUse reports whether any value is still sealed with one of the given keys of a keyring.
func anyKeyInUse(tx *txn, keyring string, keys []KeyringKey) bool {
	if len(keys) == 0 {
		return false
	}
	mayUseKeyring := func(f sealedField) bool {
		return f.keyring == keyring || (f.keyring == "" && strings.HasPrefix(keyring, keyringData))
	}
	for value := range tx.view().sealedValues(mayUseKeyring) {
		if key, ok := sealingKeyID(value.Sealed); ok && value.Keyring == keyring && hasKey(keys, key) {
			return true
		}
	}
	return false
}
