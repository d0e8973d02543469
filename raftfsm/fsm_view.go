package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// View is a consistent, immutable view of the state. The records that it returns are shared and must not be modified. A View keeps its
// whole version of the state in memory, so work that lasts holds a Version or a Watch instead.
type View struct {
	db      *store.DB
	index   uint64
	version Version
	hasStop bool // true if any Stop is in effect
}

func newView(db *store.DB, index uint64) View {
	return View{db: db, index: index, version: Version{moved: store.NewSignal()}, hasStop: anyStop(db)}
}

// Index is the log index that the view reflects.
func (v View) Index() uint64 { return v.index }

// Version compares equal for views with the same contents. It does not keep their records from being garbage collected.
type Version struct {
	moved  *store.Signal // fires when the replica has a newer view
	ending *PendingSubjects
}

// Version returns a comparable value that identifies the view's contents.
func (v View) Version() Version { return v.version }

// CountReads starts to count the records that commands and views read on this replica, until it restores a snapshot. The returned function
// reports the counts since its previous call, by table. Tests use it to find work that grows with the number of people.
func (v View) CountReads() func() map[string]int { return v.db.CountReads() }
