package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// RecoveryLevel is the level from which nodes compare their histories, and backups and restores use the records of that level.
const RecoveryLevel uint16 = 12

// levelInUse is the command level that the cluster has begun to write. The record does not exist below RecoveryLevel.
type levelInUse struct {
	Meta  `cbor:"1,keyasint"`
	Level uint16 `cbor:"2,keyasint"`
}

// soleRecord is the key in a table that has at most one record.
const soleRecord = "cluster"

// RaiseLevel ends an upgrade: from this command on, the cluster writes formats that the previous release refuses. It fails with
// ErrConflict unless every member is recorded with the level.
type RaiseLevel struct {
	Time  int64  `cbor:"1,keyasint"`
	Level uint16 `cbor:"2,keyasint"`
}

func (c *RaiseLevel) apply(tx *txn) (any, error) {
	view := tx.view()
	if _, formed := view.Cluster(); !formed || c.Level < RecoveryLevel {
		return nil, ErrInvalid
	}
	if view.UsesLevel(c.Level) {
		return nil, nil
	}
	if view.RequireLevel(c.Level) != nil {
		return nil, ErrConflict
	}
	return nil, replace(tx, tableLevel, soleRecord, &levelInUse{Level: c.Level}, (*levelInUse).RecordMeta, c.Time, nil)
}

// UsesLevel reports whether the formats of a level may be written, in the log or anywhere else. Unlike RequireLevel, its answer never
// changes back. It is false while a node has not loaded its state.
func (v View) UsesLevel(level uint16) bool {
	used, ok := store.Get(v.db, tableLevel, soleRecord)
	return ok && used.Level >= level
}

// LevelInUse returns the highest level whose formats may be written.
func (v View) LevelInUse() uint16 {
	if used, ok := store.Get(v.db, tableLevel, soleRecord); ok {
		return used.Level
	}
	return OldestLevel
}

// usesLevelAbove reports whether a member of this level would block the formats in use. The leader checks that before it proposes a node's
// record, but RaiseLevel can commit in between.
func (v View) usesLevelAbove(level uint16) bool {
	used, ok := store.Get(v.db, tableLevel, soleRecord)
	return ok && used.Level > level
}

// WatchLevel fires when the level is raised.
func (v View) WatchLevel() Watch { return watchTable(v, tableLevel) }

// LevelTime returns when the cluster reached RecoveryLevel, in Unix milliseconds, or 0 if it has not.
func (v View) LevelTime() int64 {
	if used, ok := store.Get(v.db, tableLevel, soleRecord); ok {
		return used.CreateTime
	}
	return 0
}

func (m *merge) level() error {
	putAll(m.tx, tableLevel, store.All(m.current.db, tableLevel))
	return nil
}
