package restore

import (
	"cmp"
	"errors"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Resealer re-encrypts an archive's secrets under this cluster's keyrings.
type Resealer struct {
	keys backup.Keys
	held *keyrings.Held
	// lastCredential is the id of the credential that was re-encrypted last. Reseal is called for each regional copy of a credential, but the
	// first successful call produces the copies for all regions, so the other calls are skipped.
	lastCredential string
	Lost           []string // Lost describes the values that could not be decrypted, up to backup.MaxListed
}

// NewResealer returns a Resealer from an archive's keys to the keyrings that this node holds.
func NewResealer(keys backup.Keys, held *keyrings.Held) *Resealer {
	return &Resealer{keys: keys, held: held}
}

// Reseal implements raftfsm.MergeOptions.Reseal.
func (r *Resealer) Reseal(v raftfsm.SealedValue) (map[string][]byte, error) {
	isCredential := v.Place == raftfsm.SealedCredential
	if isCredential && r.lastCredential == v.Binding.ID {
		return nil, nil
	}
	secret, err := r.keys.OpenValue(v)
	if err != nil {
		return nil, r.skipUnreadable(err)
	}
	if isCredential {
		r.lastCredential = v.Binding.ID
		return r.held.SealFor(nil, secret, v.Binding)
	}
	v.Binding.ID = cmp.Or(v.NewID, v.Binding.ID)
	again, err := r.held.Named(v.Keyring).Seal(secret, v.Binding)
	return map[string][]byte{"": again}, err
}

// skipUnreadable records a value that cannot be decrypted and lets the restore continue. Other errors abort the restore, as does a value
// that a later version could read.
func (r *Resealer) skipUnreadable(err error) error {
	if !errors.Is(err, crypto.ErrNotOpened) || errors.Is(err, format.ErrVersion) {
		return err
	}
	if len(r.Lost) < backup.MaxListed {
		r.Lost = append(r.Lost, err.Error())
	}
	return nil
}
