package keyrings

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Step is the current phase of a keyring's rotation.
type Step string

// The steps of a rotation, in their order.
const (
	StepNone       Step = ""
	StepAddKey     Step = "add-key"    // a node that knew all the keys was removed, and no new key exists yet
	StepDistribute Step = "distribute" // waiting until every live node has the new key
	StepReseal     Step = "reseal"     // re-encrypting the values that still use an old key
	StepRetire     Step = "retire"     // waiting until the old keys may be dropped
)

// KeyringStatus describes one keyring.
type KeyringStatus struct {
	Name    string
	Keys    []KeyStatus // oldest first
	Holders []string    // the nodes that have a copy of the keyring
	Missing []string    // the nodes that should hold the keyring but do not yet
	Step    Step
	// Unreadable counts the values encrypted with a key that is not in the keyring. Damaged counts the values that the leader's last scan
	// could not decrypt. Blocked explains why old keys have not been dropped. Damaged and Blocked are set only by Keeper.Status.
	Unreadable int
	Damaged    int
	Blocked    string
	// ExposedIndex is the log index of the last removal of a node that held the keyring, or 0. Exposed counts the secrets that such a node
	// could have read and that have not been replaced. Resealing does not reduce it, because the node may have kept the secret.
	ExposedIndex uint64
	Exposed      int
}

// KeyStatus describes one key of a keyring.
type KeyStatus struct {
	ID      uint32
	Primary bool
	// Since is when the key became the primary key or, if it never has, when it was created.
	Since   time.Time
	Exposed bool // a node that knew this key has been removed from the cluster
	Values  int  // how many values in the replicated state are encrypted with this key
}

// Status describes every keyring: its keys, the nodes that have it, its rotation phase, and the secrets that removed nodes could have read.
// It reads the header of every encrypted value, which takes about a second per million values.
func Status(view raftfsm.View) []KeyringStatus {
	var list []KeyringStatus
	records := map[string]*raftfsm.Keyring{}
	for k := range view.Keyrings() {
		records[k.Name] = k
		list = append(list, describe(view, k))
	}
	place := map[string]int{}
	for i := range list {
		place[list[i].Name] = i
	}
	for v := range view.SealedValues() {
		i, ok := place[v.Keyring]
		if !ok {
			continue // the value is for a region without a keyring, and the Keeper will remove it
		}
		list[i].count(v, records[v.Keyring])
	}
	for i := range list {
		list[i].Step = step(records[list[i].Name], list[i].valuesUnderOldKeys() > 0)
	}
	return list
}

func describe(view raftfsm.View, k *raftfsm.Keyring) KeyringStatus {
	s := KeyringStatus{Name: k.Name, ExposedIndex: k.ExposedIndex}
	for _, key := range k.Keys {
		s.Keys = append(s.Keys, KeyStatus{
			ID: key.ID, Primary: key.ID == k.Primary, Since: time.UnixMilli(key.CreateTime),
			Exposed: key.CreateIndex < k.ExposedIndex,
		})
	}
	for _, n := range members(view, k.Name) {
		if _, has := k.Wrapped[n.ID]; has {
			s.Holders = append(s.Holders, n.ID)
		} else {
			s.Missing = append(s.Missing, n.ID)
		}
	}
	return s
}

func (s *KeyringStatus) count(v raftfsm.SealedValue, record *raftfsm.Keyring) {
	if isExposed(record, v) {
		s.Exposed++
	}
	id, err := crypto.SealedKeyID(v.Sealed)
	i := slices.IndexFunc(s.Keys, func(k KeyStatus) bool { return k.ID == id })
	if err != nil || i < 0 {
		s.Unreadable++
		return
	}
	s.Keys[i].Values++
}

func (s *KeyringStatus) valuesUnderOldKeys() (n int) {
	for _, k := range s.Keys {
		if !k.Primary {
			n += k.Values
		}
	}
	return n
}

// step derives the rotation phase from a keyring's record. left is true if some values are still encrypted with old keys.
func step(k *raftfsm.Keyring, left bool) Step {
	newest := newestKey(k)
	switch {
	case k.ExposedIndex > newest.CreateIndex:
		return StepAddKey
	case newest.ID != k.Primary:
		return StepDistribute
	case len(k.Keys) > 1 && left:
		return StepReseal
	case len(k.Keys) > 1:
		return StepRetire
	default:
		return StepNone
	}
}

func newestKey(k *raftfsm.Keyring) raftfsm.KeyringKey {
	var newest raftfsm.KeyringKey
	for _, key := range k.Keys {
		if key.CreateIndex >= newest.CreateIndex {
			newest = key
		}
	}
	return newest
}

// isExposed reports whether a removed node could have read a value: either the value predates the removal, or the node knew its key.
func isExposed(k *raftfsm.Keyring, v raftfsm.SealedValue) bool {
	// An operator could replace neither a backup proof, which gives access to nothing, nor a client's session at an upstream.
	if k.ExposedIndex == 0 || v.Place == raftfsm.SealedBackupProof || v.Place == raftfsm.SealedServerSession {
		return false
	}
	if v.ModifyIndex < k.ExposedIndex {
		return true
	}
	id, err := crypto.SealedKeyID(v.Sealed)
	i := slices.IndexFunc(k.Keys, func(key raftfsm.KeyringKey) bool { return key.ID == id })
	return err != nil || i < 0 || k.Keys[i].CreateIndex < k.ExposedIndex
}

// HasValuesForRemovedVoter reports whether any value is still sealed with a key that a removed voter held and that is being rotated. A
// retired voter's session key stays, and so does not count. The values are read only while such a key exists.
func HasValuesForRemovedVoter(view raftfsm.View) bool {
	control, ok := view.Keyring(raftfsm.KeyringControl) // only voters hold it, and they hold all others too
	if !ok {
		return false
	}
	exposed := map[string][]uint32{}
	for k := range view.Keyrings() {
		for _, key := range k.Keys {
			if key.CreateIndex < min(control.ExposedIndex, k.ExposedIndex) {
				exposed[k.Name] = append(exposed[k.Name], key.ID)
			}
		}
	}
	if len(exposed) == 0 {
		return false
	}
	for v := range view.SealedValues() {
		if id, err := crypto.SealedKeyID(v.Sealed); err == nil && slices.Contains(exposed[v.Keyring], id) {
			return true
		}
	}
	return false
}
