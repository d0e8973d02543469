package raftfsm

import (
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Errors with which a command is rejected, leaving the state unchanged. Every replica gets the same one, so they are results and not
// failures of a replica. Only their numbers (see outcomes) are stored, never their texts.
var (
	ErrConflict = errors.New("the record was changed by another write: read it again and retry")
	ErrNotFound = errors.New("no such record")
	ErrExists   = errors.New("a record with that name already exists")
	ErrInvalid  = errors.New("the requested change is invalid")
	ErrUsed     = errors.New("the single-use token or code has already been used")
	ErrExpired  = errors.New("the token, code or session has expired")
	ErrRemoved  = errors.New("the node has been removed")
	ErrRevoked  = errors.New("the access of the user or token has been revoked")
	// ErrAuthorRevoked can be the result of any command whose log entry names an author.
	ErrAuthorRevoked = errors.New("the admin token that requested the change has been revoked")
)

// ErrPast means that a log entry's index is not above the applied index, so the restored snapshot belongs to a different log. The replica
// must stop, because comparing the indexes of records would no longer give their order.
var ErrPast = errors.New("the entry's index is not above the applied index: the snapshot belongs to a different Raft log")

// outcomes lists the command errors under the numbers that request records store. The numbers are part of the snapshot format.
func outcomes() []error {
	return []error{nil, ErrConflict, ErrNotFound, ErrExists, ErrInvalid, ErrUsed, ErrExpired, ErrRemoved, ErrRevoked, ErrAuthorRevoked}
}

func outcome(number uint8) error {
	if list := outcomes(); int(number) < len(list) {
		return list[number]
	}
	return ErrInvalid // a later version may define more outcomes
}

// Result is the outcome of applying a command.
type Result struct {
	// Index is the log index of the command.
	Index uint64
	// Value is the command's return value. Most commands have none.
	Value any
	// Err is one of this package's errors, or nil.
	Err error
	// Repeated is true if the request id had already been applied. Index and Err are then from the first attempt, and Value is nil.
	Repeated bool
}

// Apply applies one log entry and returns the command's outcome in the Result. An error, which wraps format.ErrVersion or ErrPast, means
// that this replica must stop because it would diverge from the others.
func (s *State) Apply(index uint64, data []byte) (Result, error) {
	e, err := s.codec.decode(data)
	if err != nil {
		return Result{}, fmt.Errorf("apply log entry %d: %w", index, err)
	}
	s.writer.Lock()
	defer s.writer.Unlock()
	v := s.Read()
	if index <= v.index {
		return Result{}, fmt.Errorf("apply log entry %d after %d: %w", index, v.index, ErrPast)
	}
	task.InjectPanic("committed-command", data)
	res, db := runEntry(v, index, data, e, &s.strings)
	s.publish(db, index)
	return res, nil
}

// runEntry returns the result of the log entry data, whose decoded form is e, and the uncommitted version of the state that follows v.
func runEntry(v View, index uint64, data []byte, e logEntry, pool *stringPool) (Result, *store.DB) {
	task.InjectPanic("command", data)
	if c, ok := e.command.(repetitive); ok {
		c.shareStrings(pool)
	}
	res, tx := runCommand(v.db, index, e)
	history := v.history()
	tx.extendHistory(history, history.Current.After(index, data))
	return res, tx.db
}

// runCommand runs a command and returns its result and the transaction to commit. If the command fails, only its request id is recorded.
func runCommand(db *store.DB, index uint64, e logEntry) (Result, *txn) {
	tx := &txn{db: db.Fork(), index: index}
	if first, ok := tx.repeated(e.id); ok {
		return first, tx
	}
	if tx.view().AuthorRevoked(e.author) {
		tx.remember(e.id, ErrAuthorRevoked)
		return Result{Index: index, Err: ErrAuthorRevoked}, tx
	}
	value, err := applyToAllHolders(tx, e.command)
	if err != nil {
		tx = &txn{db: db.Fork(), index: index}
	}
	tx.remember(e.id, err)
	return Result{Index: index, Value: value, Err: err}, tx
}
