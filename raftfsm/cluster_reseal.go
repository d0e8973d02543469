package raftfsm

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Reseal replaces a sealed value with the same plaintext sealed under another key. It fails with ErrConflict if the SHA-256 of the stored
// value is not Old. For a credential, a zero Old adds a region and an empty New removes one. ModifyIndex stays the same, because the record
// has not changed visibly.
type Reseal struct {
	Place SealedPlace `cbor:"1,keyasint"`
	ID    string      `cbor:"2,keyasint,omitempty"` // of the record; ignored for the one Cluster
	Slot  string      `cbor:"3,keyasint,omitempty"`
	Old   [32]byte    `cbor:"4,keyasint"`
	New   []byte      `cbor:"5,keyasint,omitempty"`
	// Generation is the generation of the credential or secret for which New was sealed.
	Generation uint64 `cbor:"6,keyasint,omitempty"`
}

func (c *Reseal) apply(tx *txn) (any, error) {
	if f := fieldAt(c.Place); f.reseal != nil {
		return nil, f.reseal(c, tx)
	}
	return nil, ErrInvalid
}

// sealGrowth is how many bytes longer a value may become when it is resealed. It keeps records from outgrowing the size of a command.
const sealGrowth = 1 << 10

// replace sets *sealed to New if its SHA-256 is Old.
func (c *Reseal) replace(tx *txn, keyring string, sealed *[]byte) error {
	if len(*sealed) == 0 || sha256.Sum256(*sealed) != c.Old {
		return ErrConflict
	}
	if len(c.New) == 0 || len(c.New) > len(*sealed)+sealGrowth {
		return ErrInvalid
	}
	*sealed = c.New
	return checkSealingKey(tx, keyring, c.New)
}

// resealRecord stores a changed copy of the record that c names.
func resealRecord[T any](c *Reseal, tx *txn, change func(next *T) error) error {
	table := tableOf[T]()
	id := c.ID
	if cluster, ok := tx.view().Cluster(); ok && table.Schema == tableCluster.Schema {
		id = cluster.ID
	}
	old, ok := store.Get(tx.db, table, id)
	if !ok {
		return ErrNotFound
	}
	next := *old
	if err := change(&next); err != nil {
		return err
	}
	put(tx, table, &next)
	return nil
}

func (c *Reseal) gossipKey(tx *txn) error {
	return resealRecord(c, tx, func(next *Cluster) error {
		next.GossipKeys = slices.Clone(next.GossipKeys)
		for i := range next.GossipKeys {
			if strconv.FormatUint(next.GossipKeys[i].Generation, 10) == c.Slot {
				return c.replace(tx, KeyringSession, &next.GossipKeys[i].Sealed)
			}
		}
		return ErrConflict
	})
}

func (c *Reseal) credential(tx *txn) error {
	old, ok := store.Get(tx.db, tableCredentials, c.ID)
	if !ok {
		return ErrNotFound
	}
	if old.Generation != c.Generation || len(old.Sealed) == 0 || c.Slot == "" {
		return ErrConflict
	}
	next := *old
	next.Sealed = maps.Clone(old.Sealed)
	var err error
	switch sealed, has := old.Sealed[c.Slot]; {
	case !has && c.Old == [32]byte{} && len(c.New) > 0:
		err = c.addRegion(tx, &next)
	case has && len(c.New) == 0 && sha256.Sum256(sealed) == c.Old:
		delete(next.Sealed, c.Slot)
	default:
		err = c.replace(tx, KeyringData(c.Slot), &sealed)
		next.Sealed[c.Slot] = sealed
	}
	switch {
	case err != nil:
		return err
	case len(next.Sealed) == 0, totalBytes(next.Sealed) > maxSealedBytes:
		return ErrInvalid // resealing must not remove the last copy or exceed the size limit
	}
	put(tx, tableCredentials, &next)
	return nil
}

// addRegion adds a copy for the region in Slot, if the upstream allows that region.
func (c *Reseal) addRegion(tx *txn, next *Credential) error {
	if u, ok := store.Get(tx.db, tableUpstreams, next.Upstream); !ok || !mayOpen(u.Regions, c.Slot) {
		return ErrConflict
	}
	next.Sealed[c.Slot] = c.New
	return checkSealingKey(tx, KeyringData(c.Slot), c.New)
}

// reseal returns copies of an archived credential, sealed for the current cluster, for the regions that its upstream allows.
func (m *merge) reseal(c *Credential, u *Upstream) (map[string][]byte, error) {
	copies := map[string][]byte{}
	for _, region := range slices.Sorted(maps.Keys(c.Sealed)) {
		got, err := m.opts.Reseal(c.SealedCopy(region))
		if err != nil {
			return nil, fmt.Errorf("seal credential %s of region %s again: %w", c.ID, region, err)
		}
		maps.Copy(copies, got)
	}
	for region, sealed := range copies {
		if !mayOpen(u.Regions, region) || len(sealed) == 0 {
			delete(copies, region)
			continue
		}
		if err := checkSealingKey(m.tx, KeyringData(region), sealed); err != nil {
			return nil, fmt.Errorf("seal credential %s for region %s again: %w", c.ID, region, err)
		}
	}
	return copies, nil
}
