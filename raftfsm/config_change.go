package raftfsm

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

const (
	// MaxPartBytes is the size at which a writer starts a new Part. One large step may exceed it, up to the limit of a log entry.
	MaxPartBytes = MaxCommandBytes / 2
	// maxStagedParts bounds the memory of all changes that are staged at one time.
	maxStagedParts = 512
)

// Part is a piece of a change of the configuration that fits in one log entry.
type Part struct {
	Steps []Step `cbor:"1,keyasint,omitempty"`
	// Edits describe the change for the history. An edit need not be in the same part as its step.
	Edits []Edit `cbor:"2,keyasint,omitempty"`
	// Preconditions must hold before the first step of the whole change.
	Preconditions []Precondition `cbor:"3,keyasint,omitempty" since:"10"`
	// Adopted are further preconditions. Their resources equal the change's documents, and so lose Meta.ByHand.
	Adopted []Precondition `cbor:"4,keyasint,omitempty" since:"14"`
}

// Step writes or deletes one resource.
type Step struct {
	// Command is the output of Encode for the put or delete command of a resource.
	Command []byte `cbor:"1,keyasint"`
	// Version is the EditIndex that the resource must have, or 0 if the resource must not exist.
	Version uint64 `cbor:"2,keyasint,omitempty"`
	// KeepsMark leaves Meta.ByHand as it is, whoever makes the revision. See Edit.Implied.
	KeepsMark bool `cbor:"3,keyasint,omitempty" since:"15"`
}

// Commands returns the decoded commands of the part's steps.
func (p *Part) Commands() ([]Command, error) {
	if len(p.Steps) == 0 {
		return nil, nil
	}
	m, err := newCodec()
	if err != nil {
		return nil, err
	}
	list := make([]Command, len(p.Steps))
	for i, s := range p.Steps {
		e, err := m.decodeEntry(s.Command)
		if err != nil {
			return nil, err
		}
		list[i] = e.command
	}
	return list, nil
}

// nestedCommands returns the commands that c carries in a Part.
func nestedCommands(c Command) ([]Command, error) {
	switch c := c.(type) {
	case *StageChange:
		return c.Staged.Part.Commands()
	case *CommitChange:
		return c.Part.Commands()
	}
	return nil, nil
}

// StagedPart is a Part that waits for its CommitChange, and has no effect until then. Key rotation does not reseal the values in it: the
// commit fails with ErrConflict if their key has been retired. A restore drops staged parts.
type StagedPart struct {
	Revision   string `cbor:"1,keyasint"`
	Number     uint64 `cbor:"2,keyasint,omitempty"` // counted from 0
	ExpireTime int64  `cbor:"3,keyasint"`
	Part       Part   `cbor:"4,keyasint"`
}

func (p *StagedPart) id() string { return positionKey(p.Revision, p.Number) }

func positionKey(revision string, number uint64) string {
	return revision + "\x00" + numberKey(number)
}

// StageChange stores one part of a change that is too large for one log entry. It replaces an earlier part with the same number.
type StageChange struct {
	Time   int64      `cbor:"1,keyasint"`
	Staged StagedPart `cbor:"2,keyasint"`
}

func (c *StageChange) apply(tx *txn) (any, error) {
	if !isValidName(c.Staged.Revision) {
		return nil, ErrInvalid
	}
	dropExpiredParts(tx, c.Time)
	put(tx, tableStagedParts, &c.Staged)
	if store.Len(tx.db, tableStagedParts) > maxStagedParts {
		return nil, fmt.Errorf("%w: too many large changes are in flight", ErrConflict)
	}
	return nil, nil
}

func dropExpiredParts(tx *txn, now int64) int {
	return removeAll(tx, tableStagedParts, func(p *StagedPart) bool { return p.ExpireTime < now })
}

// HasStagedParts reports whether any part of a change waits for its commit or its expiry.
func (v View) HasStagedParts() bool {
	return store.Len(v.db, tableStagedParts) > 0
}

// CommitChange applies all steps of a change at one log index, or none, and records the change as a revision. It fails with ErrConflict if
// a resource is not at its step's version or a precondition does not hold, and with ErrExpired if a staged part is missing or has expired.
// A change that only adopts resources is not recorded, because a revision without edits stands for a restore.
type CommitChange struct {
	Revision Revision `cbor:"1,keyasint"`
	// StagedParts is the number of parts that were staged under the revision's id. Part follows them, and holds the whole of a small change.
	StagedParts uint64 `cbor:"2,keyasint,omitempty"`
	Part        Part   `cbor:"3,keyasint,omitzero"`
}

func (c *CommitChange) apply(tx *txn) (any, error) {
	if !isValidName(c.Revision.ID) {
		return nil, ErrInvalid
	}
	var parts []*Part
	for number := range c.StagedParts {
		staged, ok := store.Get(tx.db, tableStagedParts, positionKey(c.Revision.ID, number))
		if !ok || staged.ExpireTime < c.Revision.Time {
			return nil, ErrExpired
		}
		parts = append(parts, &staged.Part)
	}
	parts = append(parts, &c.Part)
	isBroken := func(want Precondition) bool { return want != want.observe(tx.db) }
	for _, p := range parts {
		if slices.ContainsFunc(p.Preconditions, isBroken) || slices.ContainsFunc(p.Adopted, isBroken) {
			return nil, ErrConflict
		}
	}
	var edits []Edit
	for _, p := range parts {
		p.adopt(tx)
		if err := p.applySteps(tx, &c.Revision); err != nil {
			return nil, err
		}
		edits = append(edits, p.Edits...)
	}
	removeAll(tx, tableStagedParts, func(p *StagedPart) bool { return p.Revision == c.Revision.ID })
	if len(edits) == 0 && slices.ContainsFunc(parts, func(p *Part) bool { return len(p.Adopted) > 0 }) {
		return nil, nil
	}
	c.Revision.Index = tx.index
	return nil, appendRevision(tx, c.Revision, edits)
}

func (p *Part) applySteps(tx *txn, r *Revision) error {
	commands, err := p.Commands()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	for i, c := range commands {
		target, ok := resourceOf(c)
		if !ok {
			return ErrInvalid
		}
		if target.observe(tx.db).Version != p.Steps[i].Version {
			return ErrConflict
		}
		if deletion, ok := c.(*DeleteAgent); ok {
			deletion.Time = r.Time // Merge relies on Purge to delete the revocations of one log index together
		}
		if _, err := c.apply(tx); err != nil {
			return err
		}
		if !p.Steps[i].KeepsMark {
			setByHand(tx, target, r.ByHand)
		}
	}
	return nil
}
