package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// Draft is a private copy of the state, on which commands can be tried. It is not safe for concurrent use, but its views are.
type Draft struct {
	db    *store.DB
	index uint64
}

// Draft returns a copy of the view's state, in constant time. As in a CommitChange, all commands on it share the next log index.
func (v View) Draft() *Draft { return &Draft{db: v.db, index: v.index + 1} }

// Apply applies a copy of c to the draft. If the command fails, the draft is unchanged.
func (d *Draft) Apply(c Command) error {
	data, err := Encode(c, RequestID{})
	if err != nil {
		return err
	}
	if c, err = Decode(data); err != nil { // applying a command modifies it
		return err
	}
	tx := &txn{db: d.db.Fork(), index: d.index}
	if _, err := c.apply(tx); err != nil {
		return err
	}
	tx.db.Freeze()
	d.db = tx.db
	return nil
}

// Read returns a view of the draft as it is now.
func (d *Draft) Read() View { return newView(d.db, d.index) }
