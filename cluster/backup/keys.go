package backup

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Keys are keyrings by name.
type Keys map[string]*crypto.Keyring

// Unwrap decrypts the archive's keyrings with kek. The error wraps crypto.ErrWrongKEK if kek is not among Meta.OpeningKeys.
func (a *Archive) Unwrap(kek *crypto.KEK) (Keys, error) {
	archiveKey, err := a.unwrapArchiveKey(kek)
	if err != nil {
		return nil, fmt.Errorf("open the backup: %w", err)
	}
	keys := Keys{}
	for _, k := range a.Meta.Keyrings {
		keys[k.Name], err = crypto.UnwrapKeyring(k.Name, a.wrapped[dirKeyrings+k.Name], archiveKey)
		if err != nil {
			return nil, fmt.Errorf("open the backup: %w", err)
		}
	}
	return keys, nil
}

// unwrapArchiveKey returns the key that wraps the archive's keyrings.
func (a *Archive) unwrapArchiveKey(kek *crypto.KEK) (*crypto.KEK, error) {
	voters := a.Meta.OpeningKeys()
	i := slices.IndexFunc(voters, func(v VoterKey) bool { return v.KEK == kek.ID() })
	if i < 0 {
		return nil, fmt.Errorf("the archive needs the key-encryption key %s, but the key given is %s: %w",
			a.Meta.DescribeKeys(), kek.ID(), crypto.ErrWrongKEK)
	}
	if a.Meta.Format == FormatOneKey {
		return kek, nil
	}
	key, err := kek.UnwrapArchiveKey(a.Meta.Cluster, a.wrapped[dirKeys+voters[i].Node])
	if errors.Is(err, crypto.ErrNoProof) {
		return nil, fmt.Errorf("%w: %w", ErrForged, err)
	}
	return key, err
}

// Authenticate checks that the archive was made by someone who had its cluster's keys, and has not been changed since. keys must include
// every key that the archive lists. On failure the error wraps ErrForged.
func (a *Archive) Authenticate(keys Keys) error {
	if missing := a.Missing(keys); missing != "" {
		return fmt.Errorf("%w: %s", ErrForged, missing)
	}
	sum, err := keys[raftfsm.KeyringControl].Open(a.sealed, a.Meta.sealBinding())
	if err != nil {
		return fmt.Errorf("%w: the seal over the checksums cannot be decrypted: %w", ErrForged, err)
	}
	if subtle.ConstantTimeCompare(sum.Expose(), digest(a.sums)) != 1 {
		return fmt.Errorf("%w: the seal does not match the content", ErrForged)
	}
	return nil
}

// Missing names the first key or keyring that the archive lists but the argument lacks. It returns "" if nothing is missing.
func (a *Archive) Missing(keys Keys) string {
	for _, k := range a.Meta.Keyrings {
		have, ok := keys[k.Name]
		if !ok {
			return "keyring " + k.Name + " is missing"
		}
		for _, id := range k.Keys {
			if !slices.Contains(have.KeyIDs(), id) {
				return fmt.Sprintf("keyring %s has no key %d", k.Name, id)
			}
		}
	}
	return ""
}

// WrapTo encrypts the keyrings to a node's public HPKE key, so that they can be sent to that node.
func (k Keys) WrapTo(publicKey []byte, node string) (map[string][]byte, error) {
	out := make(map[string][]byte, len(k))
	for name, keyring := range k {
		wrapped, err := keyring.WrapTo(publicKey, node)
		if err != nil {
			return nil, err
		}
		out[name] = wrapped
	}
	return out, nil
}

// OpenValue decrypts a sealed value of the archive.
func (k Keys) OpenValue(v raftfsm.SealedValue) (crypto.Secret, error) {
	if k[v.Keyring] == nil {
		return crypto.Secret{}, fmt.Errorf("open %s: the backup has no keyring %s", v, v.Keyring)
	}
	return k[v.Keyring].Open(v.Sealed, v.Binding)
}

// Values is the result of trying to decrypt every secret in a state.
type Values struct {
	Opened int `json:"opened"`
	// Failed counts the secrets that could not be decrypted. Damaged names up to MaxListed of them.
	Failed  int      `json:"failed"`
	Damaged []string `json:"damaged,omitempty"`
}

// MaxListed limits the length of the lists of problems in a report.
const MaxListed = 1000

// OpenAll tries to decrypt every secret in a state, and counts the failures. It returns an error only if a secret has an unsupported format
// version.
func (k Keys) OpenAll(v raftfsm.View) (out Values, versionErr error) {
	for value := range v.SealedValues() {
		_, err := k.OpenValue(value)
		if err == nil {
			out.Opened++
			continue
		}
		if errors.Is(err, format.ErrVersion) {
			versionErr = err
		}
		out.Failed++
		if len(out.Damaged) < MaxListed {
			out.Damaged = append(out.Damaged, value.String())
		}
	}
	return out, versionErr
}
