package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

const (
	// MaxSubmissions is the number of one sender's submissions that can be on record. Purge deletes each after a day.
	MaxSubmissions = 2000
	// MaxOutcomeBytes bounds the texts of a SubmissionOutcome together.
	MaxOutcomeBytes = 2048
)

// Submission records that a web form with a one-time value has been sent, so that no node acts on that value again.
type Submission struct {
	// Sender is the id of an admin token or of a user. Value is the form's one-time value.
	Sender string `cbor:"1,keyasint"`
	Value  string `cbor:"2,keyasint"`
	// Request identifies the HTTP request that acts on the form.
	Request string `cbor:"3,keyasint"`
	Time    int64  `cbor:"4,keyasint"` // Unix milliseconds
	// Outcome is nil while the request runs, and stays so if its node stops meanwhile.
	Outcome *SubmissionOutcome `cbor:"5,keyasint,omitempty"`
}

// SubmissionOutcome is what a form has done. It is stored in clear, so it must hold neither a secret nor a tool's result.
type SubmissionOutcome struct {
	Text    string `cbor:"1,keyasint,omitempty"`
	Page    string `cbor:"2,keyasint,omitempty"`
	TokenID string `cbor:"3,keyasint,omitempty"`
}

func submissionID(sender, value string) string { return sender + "\x00" + value }

func (s *Submission) id() string { return submissionID(s.Sender, s.Value) }

// BeginSubmission records a submission. It fails with ErrUsed if its value is on record, and with ErrConflict at MaxSubmissions.
type BeginSubmission struct {
	Submission Submission `cbor:"1,keyasint"`
}

// FinishSubmission stores the outcome of a submission. Without an Outcome it deletes the record: the request has done nothing, so the
// form may be sent again. It fails with ErrNotFound unless Request has begun that submission and not finished it.
type FinishSubmission struct {
	Sender  string             `cbor:"1,keyasint"`
	Value   string             `cbor:"2,keyasint"`
	Request string             `cbor:"3,keyasint"`
	Outcome *SubmissionOutcome `cbor:"4,keyasint,omitempty"`
}

func (c *BeginSubmission) apply(tx *txn) (any, error) {
	s := &c.Submission
	if s.Sender == "" || !isValidName(s.Value) || !isValidName(s.Request) || s.Outcome != nil {
		return nil, ErrInvalid
	}
	if _, isUsed := tx.view().Submission(s.Sender, s.Value); isUsed {
		return nil, ErrUsed
	}
	if !tx.view().HasRoomForSubmission(s.Sender) {
		return nil, ErrConflict
	}
	put(tx, tableSubmissions, s)
	return nil, nil
}

func (c *FinishSubmission) apply(tx *txn) (any, error) {
	begun, ok := tx.view().Submission(c.Sender, c.Value)
	if !ok || begun.Request != c.Request || begun.Outcome != nil {
		return nil, ErrNotFound
	}
	if c.Outcome == nil {
		remove(tx, tableSubmissions, begun)
		return nil, nil
	}
	if len(c.Outcome.Text)+len(c.Outcome.Page)+len(c.Outcome.TokenID) > MaxOutcomeBytes {
		return nil, ErrInvalid
	}
	finished := *begun
	finished.Outcome = c.Outcome
	put(tx, tableSubmissions, &finished)
	return nil, nil
}

// Submission finds the record of a sender's one-time value.
func (v View) Submission(sender, value string) (*Submission, bool) {
	return store.Get(v.db, tableSubmissions, submissionID(sender, value))
}

// HasRoomForSubmission reports whether a sender has fewer than MaxSubmissions records.
func (v View) HasRoomForSubmission(sender string) bool {
	count := 0
	for range store.WithPrefix(v.db, tableSubmissions, submissionID(sender, "")) {
		count++
	}
	return count < MaxSubmissions
}

func purgeSubmissions(tx *txn, sentBefore int64) int {
	return removeAll(tx, tableSubmissions, func(s *Submission) bool { return s.Time < sentBefore })
}

// submissions keeps the records of both states, because a restore does not undo a call that a form has made.
func (m *merge) submissions() error {
	putAll(m.tx, tableSubmissions, store.All(m.archive.db, tableSubmissions))
	putAll(m.tx, tableSubmissions, store.All(m.current.db, tableSubmissions))
	return nil
}
