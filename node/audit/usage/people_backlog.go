package usage

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/node/audit"
)

// backlogTurn is how long the backlog is read before new records get their turn.
const backlogTurn = time.Second

// backlog is the part of the log that a release up to 0.4.0 has counted without users. Such a release ignores the users in the file, and
// drops them when it saves. Counting everything again instead would lose the totals of records that retention has deleted.
type backlog struct {
	From audit.Position `cbor:"from"`
	To   audit.Position `cbor:"to"`
	Open openCalls      `cbor:"open"`
}

var (
	errBacklogEnd = errors.New("the backlog is counted")
	errTurnEnd    = errors.New("the backlog's turn is over")
)

// countBacklog counts the users in the next part of the backlog.
func (t *Totals) countBacklog(ctx context.Context) error {
	s, now := t.state, t.now()
	b := s.People.Backlog
	if b == nil {
		return nil
	}
	var e entry
	var deadline time.Time
	end, err := t.log.ReadLines(ctx, b.From, func(line []byte, next audit.Position) error {
		switch {
		case b.To.Before(next):
			return errBacklogEnd
		case deadline.IsZero(): // finding the position in a compressed file does not count, so that every turn makes progress
			deadline = time.Now().Add(backlogTurn)
		case time.Now().After(deadline):
			return errTurnEnd
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		b.From = next
		if e.parse(line) {
			add, _ := b.Open.figuresOf(&e)
			s.countUser(&e, &add, now)
		}
		return nil
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peopleChanged = true
	switch {
	case errors.Is(err, errTurnEnd), ctx.Err() != nil:
	case err == nil, errors.Is(err, errBacklogEnd):
		s.People.Backlog = nil
	case audit.IsCorrupt(err): // queries notice the missing calls by userTally.Examined
		b.From = end.NextSegment()
	default:
		return err
	}
	return nil
}
