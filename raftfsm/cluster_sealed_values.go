package raftfsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// SealedPlace identifies a field that holds sealed values. The names are stored in Reseal commands.
type SealedPlace string

// The places of sealed values.
const (
	SealedCAKey         SealedPlace = "ca"
	SealedNextCAKey     SealedPlace = "nextCA"
	SealedGossipKey     SealedPlace = "gossip"
	SealedClientSecret  SealedPlace = "clientSecret"
	SealedCredential    SealedPlace = "credential"
	SealedSecret        SealedPlace = "secret"
	SealedHashKey       SealedPlace = "hashKey"
	SealedBackupProof   SealedPlace = "backupProof"
	SealedRetiredSecret SealedPlace = "retiredSecret"
	SealedServerSession SealedPlace = "serverSession"
)

func (p SealedPlace) level() uint16 {
	switch p {
	case SealedBackupProof:
		return FeatureBackupsForAllVoters.Level()
	case SealedRetiredSecret:
		return FeatureRetiredClients.Level()
	case SealedServerSession:
		return FeatureSessionsFollowClients.Level()
	}
	return 0
}

// sealedFields lists every field that holds sealed values. Key rotation, the retiring of keys, restores and the check of a backup all
// follow from it. Prefer a Secret record to a new entry.
var sealedFields = []sealedField{
	single(SealedCAKey, KeyringControl, "the key of the cluster's CA", func(c *Cluster) (*[]byte, Binding, uint64) {
		return &c.CAKey, Binding{"ca", c.ID, c.CAGeneration}, c.ModifyIndex
	}),
	single(SealedNextCAKey, KeyringControl, "the key of the cluster's next CA", func(c *Cluster) (*[]byte, Binding, uint64) {
		return &c.NextCAKey, Binding{"ca", c.ID, c.CAGeneration + 1}, c.ModifyIndex
	}),
	{place: SealedGossipKey, keyring: KeyringSession, name: "gossip key SLOT", values: gossipKeys, reseal: (*Reseal).gossipKey},
	single(SealedClientSecret, KeyringControl, "the client secret of upstream ID", func(u *Upstream) (*[]byte, Binding, uint64) {
		return &u.ClientSecret, u.secretBinding(), u.ModifyIndex
	}),
	{
		place: SealedRetiredSecret, keyring: KeyringControl, name: "a retired client secret of ID",
		values: retiredSecrets, reseal: (*Reseal).retiredSecret,
	},
	single(SealedHashKey, KeyringSession, "the key of redaction ID", func(r *Redaction) (*[]byte, Binding, uint64) {
		return &r.HashKey, Binding{HashKeyKind, r.Name, 1}, r.ModifyIndex
	}),
	single(SealedBackupProof, KeyringControl, "the backup proof of node ID", func(k *BackupKey) (*[]byte, Binding, uint64) {
		return &k.Proof, k.ProofBinding(), 0
	}),
	single(SealedSecret, KeyringControl, "secret ID", func(s *Secret) (*[]byte, Binding, uint64) {
		return &s.Sealed, Binding{SecretKind, s.ID, s.Generation}, s.ModifyIndex
	}),
	{place: SealedCredential, name: "credential ID for region SLOT", values: credentialCopies, reseal: (*Reseal).credential},
	{place: SealedServerSession, name: "server session ID", values: serverSessionValues, reseal: (*Reseal).serverSession},
}

// Binding is the associated data of a sealed value. It is assignable to crypto.Binding, which this package must not import.
type Binding = struct {
	Kind       string
	ID         string // the id of the record
	Generation uint64
}

// SealedValue is one sealed value in the state, with everything that is needed to open and replace it.
type SealedValue struct {
	Place   SealedPlace
	Keyring string
	Binding Binding
	// Slot tells values with the same Binding.ID apart: a credential's region, a gossip key's generation, or a retired client's id.
	Slot   string
	Sealed []byte
	// ModifyIndex is that of the record, so the plaintext has not changed since. Resealing does not advance it.
	ModifyIndex uint64
	// NewID, if set, is the id to which MergeOptions.Reseal binds a Secret instead.
	NewID string
}

// String names the value without revealing it.
func (s SealedValue) String() string {
	return strings.NewReplacer("ID", s.Binding.ID, "SLOT", s.Slot).Replace(fieldAt(s.Place).name)
}

// sealedField describes a field that holds sealed values.
type sealedField struct {
	place   SealedPlace
	keyring string // empty if each region has its own
	name    string // for messages, with the placeholders ID and SLOT
	values  func(v View, yield func(SealedValue) bool) bool
	reseal  func(c *Reseal, tx *txn) error
	// restore seals the field of an archived record for the current cluster. It ignores records of other types.
	restore func(m *merge, record any) error
}

// fieldAt returns the zero sealedField for an unknown place.
func fieldAt(place SealedPlace) sealedField {
	if i := slices.IndexFunc(sealedFields, func(f sealedField) bool { return f.place == place }); i >= 0 {
		return sealedFields[i]
	}
	return sealedField{}
}

// single describes a field that holds one value. locate returns the field, its binding and the record's ModifyIndex.
func single[T any](place SealedPlace, keyring, name string, locate func(*T) (*[]byte, Binding, uint64)) sealedField {
	f := sealedField{place: place, keyring: keyring, name: name}
	valueOf := func(r *T) SealedValue {
		sealed, binding, index := locate(r)
		return SealedValue{Place: place, Keyring: keyring, Binding: binding, Sealed: *sealed, ModifyIndex: index}
	}
	f.values = func(v View, yield func(SealedValue) bool) bool {
		for r := range All[T](v) {
			if value := valueOf(r); len(value.Sealed) > 0 && !yield(value) {
				return false
			}
		}
		return true
	}
	f.reseal = func(c *Reseal, tx *txn) error {
		return resealRecord(c, tx, func(next *T) error {
			sealed, binding, _ := locate(next)
			if place == SealedSecret && binding.Generation != c.Generation {
				return ErrConflict
			}
			return c.replace(tx, keyring, sealed)
		})
	}
	f.restore = func(m *merge, record any) error {
		next, ok := record.(*T)
		if !ok || len(valueOf(next).Sealed) == 0 {
			return nil
		}
		again, err := m.resealValue(valueOf(next))
		sealed, _, _ := locate(next)
		*sealed = again
		return err
	}
	return f
}

// resealValue seals an archived value that has no regions for the current cluster. The result is empty if the value is lost.
func (m *merge) resealValue(v SealedValue) ([]byte, error) {
	copies, err := m.opts.Reseal(v)
	if err = cmp.Or(err, checkSealingKey(m.tx, v.Keyring, copies[""])); err != nil {
		return nil, fmt.Errorf("seal %s again: %w", v, err)
	}
	return copies[""], nil
}

// resealFields seals the values in a copy of an archived record for the current cluster. A value that is lost becomes empty.
func (m *merge) resealFields(record any) (err error) {
	for _, f := range sealedFields {
		if f.restore != nil && err == nil {
			err = f.restore(m, record)
		}
	}
	return err
}

func gossipKeys(v View, yield func(SealedValue) bool) bool {
	for c := range All[Cluster](v) {
		for _, g := range c.GossipKeys {
			slot := strconv.FormatUint(g.Generation, 10)
			if !yield(SealedValue{
				Place: SealedGossipKey, Keyring: KeyringSession, Binding: Binding{"gossip", c.ID, g.Generation},
				Slot: slot, Sealed: g.Sealed, ModifyIndex: c.ModifyIndex,
			}) {
				return false
			}
		}
	}
	return true
}

func credentialCopies(v View, yield func(SealedValue) bool) bool {
	for c := range v.Credentials() {
		for region := range c.Sealed {
			if !yield(c.SealedCopy(region)) {
				return false
			}
		}
	}
	return true
}

// SealedCopy returns the credential's copy for a region. Its field Sealed is empty if there is none.
func (c *Credential) SealedCopy(region string) SealedValue {
	binding := Binding{"credential", c.ID, c.Generation}
	return SealedValue{
		Place: SealedCredential, Keyring: KeyringData(region), Binding: binding,
		Slot: region, Sealed: c.Sealed[region], ModifyIndex: c.ModifyIndex,
	}
}

func (v View) sealedValues(wanted func(sealedField) bool) iter.Seq[SealedValue] {
	return func(yield func(SealedValue) bool) {
		for _, f := range sealedFields {
			if wanted(f) && !f.values(v, yield) {
				return
			}
		}
	}
}

// SealedValues yields every sealed value.
func (v View) SealedValues() iter.Seq[SealedValue] {
	return v.sealedValues(func(sealedField) bool { return true })
}

// SealedSecrets yields the values of the Secret records, of which there can be one for each credential.
func (v View) SealedSecrets() iter.Seq[SealedValue] {
	return v.sealedValues(func(f sealedField) bool { return f.place == SealedSecret })
}

// FixedSealedValues yields the few values whose number does not grow with that of the users.
func (v View) FixedSealedValues() iter.Seq[SealedValue] {
	return v.sealedValues(func(f sealedField) bool {
		return f.place != SealedSecret && f.place != SealedCredential && f.place != SealedServerSession
	})
}
