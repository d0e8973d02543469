package export

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	maxBatchLines = 512
	maxBatchBytes = 1 << 20
	sendTimeout   = 30 * time.Second
	pollInterval  = 200 * time.Millisecond // the longest wait before a partial batch is sent

	minBackoff, maxBackoff = time.Second, 30 * time.Second
	// flushAttempts limits the deliveries of a stopping node, so that a receiver that is down does not delay every stop.
	flushAttempts = 3
)

// errBatchTooLarge means that the receiver may take the same lines in smaller batches.
var errBatchTooLarge = errors.New("the batch is too large")

// refusal is a failure for which the sink knows the remedy.
type refusal struct {
	error
	remedy     string
	retryAfter time.Duration // the pause that the receiver asked for, or 0
}

// exporter copies the log to one destination.
type exporter struct {
	name      string
	sink      sink
	audit     *audit.Log
	health    *health.Registry
	log       *slog.Logger
	condition health.Check
	file      positionFile

	// confirmed follows the last record that the receiver has taken. Retention reads it from another goroutine.
	confirmed atomic.Pointer[audit.Position]
	// The records between confirmed and sent are in doubt, and are sent again after a failure.
	sent         audit.Position
	inDoubtSince time.Time // zero if no record is in doubt
	backoff      retry.Backoff
	skipped      int      // the number of records that the receiver has rejected since the node started
	damaged      []string // the log files of which parts were skipped since the node started
}

func newExporter(c Config, d destination, s sink) *exporter {
	e := &exporter{
		name: d.name, sink: s, audit: c.Audit, health: c.Health, log: c.Logger.With("to", d.name), file: positionFileOf(c.Audit, d.key),
		condition: c.Health.Check(health.AuditExport, d.name), backoff: retry.Backoff{Min: minBackoff, Max: maxBackoff},
	}
	e.condition.Unknown("no audit record has been sent to "+d.name+" since the node started", "Wait for the next record.")
	from, err := loadPosition(c.Audit, d)
	if err != nil {
		e.log.Warn("the audit export starts again at the oldest record", "error", err)
	}
	e.sent = from
	e.confirmed.Store(&from)
	return e
}

// run exports until ctx ends. Once stopping is closed, it delivers the rest of the log and returns.
func (e *exporter) run(ctx context.Context, stopping <-chan struct{}) {
	defer e.sink.close()
	for {
		wait := pollInterval
		before := e.sent
		err := task.Run(func() error {
			if err := e.sendNew(ctx); err != nil || e.sent != before {
				return err
			}
			return e.confirm(ctx) // the log is quiet
		})
		if err != nil {
			wait = e.rewind(ctx, err)
		}
		select {
		case <-time.After(wait):
			continue
		case <-stopping:
		case <-ctx.Done():
		}
		select {
		case <-stopping: // also if ctx has ended, to report the records that are left
			e.flush(ctx)
		default:
		}
		return
	}
}

func (e *exporter) flush(ctx context.Context) {
	for attempt := 1; ; attempt++ {
		err := e.deliver(ctx)
		if err == nil {
			return
		}
		if attempt == flushAttempts || retry.Sleep(ctx, pollInterval) != nil {
			e.log.Error("the node stops with audit records that are not exported: they are sent when it starts again with this data directory",
				"segment", e.sent.Segment, "offset", e.sent.Offset, "error", err)
			return
		}
	}
}

// deliver makes one attempt to deliver the rest of the log.
func (e *exporter) deliver(ctx context.Context) error {
	err := e.sendNew(ctx)
	if err == nil {
		err = e.confirm(ctx)
	}
	if err != nil {
		e.rewind(ctx, err)
	}
	return err
}

// sendNew sends the records that follow e.sent, in batches. It skips the rest of a damaged log file.
func (e *exporter) sendNew(ctx context.Context) error {
	for {
		err := e.sendReadable(ctx)
		if !audit.IsCorrupt(err) {
			return err
		}
		e.reportDamage(e.sent, err.Error())
		e.sent = e.sent.NextSegment()
	}
}

// sendReadable sends records, and advances e.sent, up to the end of the log or to the point from which a damaged file cannot be read.
func (e *exporter) sendReadable(ctx context.Context) error {
	if e.sent == e.audit.End() {
		return nil
	}
	var lines [][]byte
	var ends []audit.Position
	size := 0
	end, err := e.audit.ReadLines(ctx, e.sent, func(line []byte, next audit.Position) error {
		if !json.Valid(line) {
			if !audit.IsTorn(line) {
				e.reportDamage(next, "a line is not a record")
			}
			return nil
		}
		lines = append(lines, slices.Clone(line))
		ends = append(ends, next)
		size = size + len(line)
		if len(lines) < maxBatchLines && size < maxBatchBytes {
			return nil
		}
		err := e.send(ctx, lines, ends)
		lines = nil
		ends = nil
		size = 0
		return err
	})
	if err != nil && !audit.IsCorrupt(err) {
		return err
	}
	if len(lines) > 0 {
		if err := e.send(ctx, lines, ends); err != nil {
			return err
		}
	}
	e.sent = end
	return err
}

// send sends one batch, in halves if it is too large. ends holds the position after each line.
func (e *exporter) send(ctx context.Context, lines [][]byte, ends []audit.Position) error {
	limited, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	rejections, err := e.sink.send(limited, lines)
	if half := len(lines) / 2; errors.Is(err, errBatchTooLarge) && half > 0 {
		if err := e.send(ctx, lines[:half], ends[:half]); err != nil {
			return err
		}
		return e.send(ctx, lines[half:], ends[half:])
	}
	if err != nil {
		return err
	}
	for _, r := range rejections {
		e.reportRejection(r)
	}
	e.sent = ends[len(ends)-1]
	if e.inDoubtSince.IsZero() {
		e.inDoubtSince = time.Now()
	}
	if time.Since(e.inDoubtSince) < e.sink.confirmInterval() {
		return nil
	}
	return e.confirm(ctx)
}

// confirm moves the stored position past the records in doubt, if the receiver has taken them.
func (e *exporter) confirm(ctx context.Context) error {
	if e.inDoubtSince.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if err := e.sink.confirm(ctx); err != nil {
		return err
	}
	e.inDoubtSince = time.Time{}
	e.confirmed.Store(new(e.sent))
	e.backoff.Reset()
	if err := e.file.write(e.sent); err != nil {
		e.condition.Warn(err.Error(), "Free space in the data directory. Until then, a restart sends records again.")
	} else {
		e.condition.OK()
	}
	return nil
}

// rewind reports a failure, goes back to the last confirmed record, and returns the pause before the next attempt.
func (e *exporter) rewind(ctx context.Context, err error) time.Duration {
	e.sink.close()
	e.sent, e.inDoubtSince = *e.confirmed.Load(), time.Time{}
	r, ok := errors.AsType[refusal](err)
	if !ok {
		r.remedy = "Check the receiver and its address in --audit-export."
	}
	if ctx.Err() == nil {
		e.condition.Fail(fmt.Sprintf("audit records cannot be delivered to %s: %v", e.name, err),
			r.remedy+" The export keeps its position and tries again.")
	}
	return max(e.backoff.Next(), r.retryAfter)
}
