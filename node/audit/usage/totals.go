// Package usage keeps totals of the calls in a node's audit log, by agent, upstream, tool and user, and merges the totals of all nodes.
//
// A background job reads the log, so a call does no work for the totals. A file beside the log holds the totals with the position up to
// which they count. After a crash the job continues from there, and without a valid file it counts the last 30 days again.
package usage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	// The file is fileHead, the state in CBOR, and the SHA-256 of both.
	fileName = "usage.totals"
	fileHead = "sallyport usage 1\n"

	countInterval = 2 * time.Second
	saveInterval  = 5 * time.Minute
	// catchUpTimeout limits how long a query waits for the newest records to be counted.
	catchUpTimeout = 250 * time.Millisecond
)

// Totals holds the totals of one node.
type Totals struct {
	log      *audit.Log
	logger   *slog.Logger
	groupsOf GroupsOf
	now      func() time.Time
	wake     chan chan struct{} // asks Run to count now, and to close the channel afterwards

	saved         audit.Position // the position in the file; only Run uses it
	peopleChanged bool           // the file is out of date even at that position; only Run uses it

	mu    sync.RWMutex // protects state, which only Run changes
	state *state
}

// New returns the totals of a log. They are empty until Run has loaded them.
func New(log *audit.Log, groupsOf GroupsOf, logger *slog.Logger) *Totals {
	return &Totals{
		log: log, groupsOf: groupsOf, logger: logger, now: time.Now, wake: make(chan chan struct{}), state: newState(audit.Position{}),
	}
}

// Run loads the totals, and keeps them up to date until ctx ends.
func (t *Totals) Run(ctx context.Context) {
	t.load()
	health.ReportJob(ctx, nil)
	keepCounting(ctx, t.wake, t.catchUp, t.pruneAndSave, t.countBacklog)
}

// keepCounting calls count periodically and at each request on wake, until ctx ends. It calls save less often, and at the end. A request
// waits for count, but not for background.
func keepCounting(
	ctx context.Context, wake <-chan chan struct{}, count func(context.Context) error, save func() error,
	background ...func(context.Context) error,
) {
	var saveErr error
	var nextSave time.Time
	for counted := make(chan struct{}); ; {
		err := task.Run(func() error { return count(ctx) }) // a query may be waiting
		close(counted)
		for _, work := range background {
			err = errors.Join(err, work(ctx))
		}
		if time.Now().After(nextSave) || ctx.Err() != nil {
			saveErr, nextSave = save(), time.Now().Add(saveInterval)
		}
		if ctx.Err() != nil {
			return
		}
		health.ReportJob(ctx, errors.Join(err, saveErr))
		counted = make(chan struct{})
		select {
		case counted = <-wake:
		case <-time.After(retry.UntilBeat(countInterval)):
		case <-ctx.Done():
		}
	}
}

// catchUp counts the records that were written since the last time.
func (t *Totals) catchUp(ctx context.Context) error {
	s, now := t.state, t.now()
	if s.Position == t.log.End() {
		return nil
	}
	var e entry
	end, err := t.log.ReadLines(ctx, s.Position, func(line []byte, next audit.Position) error {
		isRecord := e.parse(line)
		if e.time.After(now) {
			now = t.now()
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		s.Position = next
		if isRecord {
			s.count(&e, now)
		}
		return nil
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	s.Position = end
	if audit.IsCorrupt(err) {
		s.Position = end.NextSegment()
		s.Gap = err.Error()
		s.GapTime = now.Unix()
	}
	return err
}

func (t *Totals) pruneAndSave() error {
	t.prunePeople()
	return t.save()
}

func (t *Totals) prunePeople() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state.People.prune(t.now()) {
		t.peopleChanged = true
	}
}

func (t *Totals) load() {
	s, err := readFile(filepath.Join(t.log.Dir, fileName))
	if err == nil && t.log.End().Before(s.Position) {
		err = errors.New("the totals count records that the audit log does not have")
	}
	oldest := t.log.PositionBefore(Periods()[2].Start(t.now()))
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			t.logger.Warn("the usage totals are counted again from the audit log", "reason", err)
		}
		s = newState(oldest)
	}
	if s.People == nil {
		s.People = newPeople()
		s.People.Backlog = &backlog{From: oldest, To: s.Position, Open: openCalls{}}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state, t.saved = s, s.Position
}

func readFile(path string) (*state, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return decode(data)
}

func decode(data []byte) (*state, error) {
	body := data[:max(0, len(data)-sha256.Size)]
	if sum := sha256.Sum256(body); !bytes.Equal(sum[:], data[len(body):]) {
		return nil, fmt.Errorf("%s is corrupt: its checksum does not match", fileName)
	}
	if err := format.CheckHead(fileName, body, fileHead); err != nil {
		return nil, err
	}
	mode, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // a corrupt log line can put any bytes into a name
	if err != nil {
		return nil, err
	}
	s := &state{}
	if err := mode.Unmarshal(body[len(fileHead):], s); err != nil {
		return nil, fmt.Errorf("%s is corrupt: %w", fileName, err)
	}
	for i, p := range Periods() {
		if len(s.Rings[i]) != p.Intervals+1 || s.Open == nil {
			return nil, fmt.Errorf("%s is corrupt: a part is missing", fileName)
		}
	}
	return s, nil
}

// save writes the file, unless the rest of the disk is reserved for Raft and revocations.
func (t *Totals) save() error {
	if (t.saved == t.state.Position && !t.peopleChanged) || (t.log.Low != nil && t.log.Low()) {
		return nil
	}
	if _, err := t.log.Head(); err != nil { // a power failure must not take records from the log that the file counts
		return err
	}
	if err := writeFile(filepath.Join(t.log.Dir, fileName), t.state); err != nil {
		return err
	}
	t.saved = t.state.Position
	t.peopleChanged = false
	return nil
}

func writeFile(path string, s *state) error {
	data := bytes.NewBufferString(fileHead)
	err := cbor.MarshalToBuffer(s, data)
	if err == nil {
		sum := sha256.Sum256(data.Bytes())
		err = durable.WriteFile(path, append(data.Bytes(), sum[:]...))
	}
	if err != nil {
		return fmt.Errorf("save the usage totals: %w", err)
	}
	return nil
}

// awaitCount waits briefly until keepCounting has counted all records that are written now.
func awaitCount(ctx context.Context, wake chan<- chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	counted := make(chan struct{})
	select {
	case wake <- counted:
	case <-ctx.Done():
	}
	select {
	case <-counted:
	case <-ctx.Done():
	}
}
