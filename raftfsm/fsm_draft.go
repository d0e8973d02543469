package raftfsm

import (
	"errors"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// ErrPanicked means that a command has panicked on a draft. It is never the result of a log entry.
var ErrPanicked = errors.New("the write was refused, because applying it hits a bug in Sallyport: " +
	"run `sallyport doctor`, and report the stack in the log of the node that it names")

// Try runs a log entry on a draft of the current state, and returns ErrPanicked if it panics. In the log, such an entry would stop every
// replica. The command's own result is ignored, because the draft lacks the entries in flight. Try takes no lock and fires no watch.
func (s *State) Try(data []byte) error {
	return refusePanic(func() error {
		e, err := s.codec.decode(data)
		if err == nil {
			v := s.Read()
			runEntry(v, v.index+1, data, e, new(stringPool))
		}
		return err
	})
}

// refusePanic returns the error of run, or reports its panic and returns ErrPanicked.
func refusePanic(run func() error) error {
	err := task.Run(run)
	if errors.Is(err, task.ErrPanic) {
		return ErrPanicked
	}
	return err
}

// Draft is a private copy of the state, on which commands can be tried. It is not safe for concurrent use, but its views are.
type Draft struct {
	db    *store.DB
	index uint64
}

// Draft returns a copy of the view's state, in constant time. As in a CommitChange, all commands on it share the next log index.
func (v View) Draft() *Draft { return &Draft{db: v.db, index: v.index + 1} }

// Apply applies a copy of c to the draft. If the command fails or panics, the draft is unchanged.
func (d *Draft) Apply(c Command) error {
	return refusePanic(func() error { return d.apply(c) })
}

func (d *Draft) apply(c Command) error {
	data, err := Encode(c, RequestID{})
	if err != nil {
		return err
	}
	if c, err = Decode(data); err != nil { // applying a command modifies it
		return err
	}
	task.InjectPanic("command", data)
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
