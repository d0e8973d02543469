package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// The levels at which tests keep a cluster. Other code asks View.Has for a Feature.
const (
	Level12 uint16 = 12
	Level13 uint16 = 13
	Level14 uint16 = 14
)

// firstRaisedLevel is the level that introduced RaiseLevel.
const firstRaisedLevel uint16 = 12

// level16 is the level whose features count from the time at which the cluster reached it.
const level16 uint16 = 16

// levelInUse is the command level that the cluster has begun to write. The record does not exist below firstRaisedLevel.
type levelInUse struct {
	Meta  `cbor:"1,keyasint"`
	Level uint16 `cbor:"2,keyasint"`
	// The marks are as in RaiseLevel, for snapshots and backups.
	Mark13 bool `cbor:"3,keyasint,omitempty" since:"13"`
	Mark14 bool `cbor:"4,keyasint,omitempty" since:"14"`
	Mark15 bool `cbor:"5,keyasint,omitempty" since:"15"`
	Mark16 bool `cbor:"6,keyasint,omitempty" since:"16"`
	// Time16 is when the cluster reached level 16, in Unix milliseconds.
	Time16 int64 `cbor:"16,keyasint,omitempty" since:"16"`
}

// soleRecord is the key in a table that has at most one record.
const soleRecord = "cluster"

// RaiseLevel ends an upgrade: from this command on, the cluster writes formats that the previous release refuses. It fails with
// ErrConflict unless every member is recorded with the level.
type RaiseLevel struct {
	Time  int64  `cbor:"1,keyasint"`
	Level uint16 `cbor:"2,keyasint"`
	// Each mark is set from its level on. An older version accepts any number in Level, and would go on to apply later entries by its own
	// rules. A field that it does not know makes it stop here instead.
	Mark13 bool `cbor:"3,keyasint,omitempty" since:"13"`
	Mark14 bool `cbor:"4,keyasint,omitempty" since:"14"`
	Mark15 bool `cbor:"5,keyasint,omitempty" since:"15"`
	Mark16 bool `cbor:"6,keyasint,omitempty" since:"16"`
}

// NewRaiseLevel returns the command that raises the cluster to a level, and at which versions below that level stop.
func NewRaiseLevel(now int64, level uint16) *RaiseLevel {
	return &RaiseLevel{Time: now, Level: level, Mark13: level >= 13, Mark14: level >= 14, Mark15: level >= 15, Mark16: level >= 16}
}

func (c *RaiseLevel) apply(tx *txn) (any, error) {
	view := tx.view()
	if _, formed := view.Cluster(); !formed || c.Level < firstRaisedLevel {
		return nil, ErrInvalid
	}
	if view.UsesLevel(c.Level) {
		return nil, nil
	}
	if view.RequireLevel(c.Level) != nil {
		return nil, ErrConflict
	}
	used := &levelInUse{Level: c.Level, Mark13: c.Mark13, Mark14: c.Mark14, Mark15: c.Mark15, Mark16: c.Mark16}
	used.Time16 = view.Level16Time()
	if c.Level >= level16 && !view.UsesLevel(level16) {
		used.Time16 = c.Time
		cancelJoinTokensOfLeavers(tx, c.Time)
	}
	return nil, replace(tx, tableLevel, soleRecord, used, (*levelInUse).RecordMeta, c.Time, nil)
}

// UsesLevel reports whether the formats of a level may be written, in the log or anywhere else. Unlike RequireLevel, its answer never
// changes back. It is false while a node has not loaded its state. To check for one feature, use Has.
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

// LevelTime returns when the cluster first raised its level, in Unix milliseconds, or 0 if it has not.
func (v View) LevelTime() int64 {
	if used, ok := store.Get(v.db, tableLevel, soleRecord); ok {
		return used.CreateTime
	}
	return 0
}

// Level16Time returns when the upgrade from 0.8.0 was finished or the cluster was formed, in Unix milliseconds, or 0 below level 16.
func (v View) Level16Time() int64 {
	if used, ok := store.Get(v.db, tableLevel, soleRecord); ok {
		return used.Time16
	}
	return 0
}

func (m *merge) level() error {
	putAll(m.tx, tableLevel, store.All(m.current.db, tableLevel))
	return nil
}
