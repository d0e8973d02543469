package audit

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// WatchWrites reports to check whether the log can be written, until ctx ends. After a failure it writes a record of its own, so that the
// condition clears without calls, and then the records that AppendOrHold has kept.
func (l *Log) WatchWrites(ctx context.Context, check health.Check) {
	const interval = 5 * time.Second
	health.ReportJob(ctx, nil)
	for range retry.Poll(ctx, interval) {
		l.mu.Lock()
		err := l.writeErr
		l.mu.Unlock()
		if err != nil {
			err = l.appendUnsynced(Record{
				ID: rand.Text(), Kind: auditrecord.KindNode, Change: "resume", Subject: "audit log",
				Reason: "earlier records were not written: " + err.Error(),
			})
		}
		if err == nil {
			err = l.writeHeld()
		}
		check.Report(err, "Free space on the disk of the data directory, or repair it. The node refuses calls until then.")
	}
}

// ReportLoss warns for a day if records that had been on disk were gone when the log was opened. Later losses, and restores of the open
// file, are reported to the same registry.
func (l *Log) ReportLoss(conditions *health.Registry) {
	l.conditions.Store(conditions)
	if l.loss != "" {
		l.warn("lost", l.loss, "Check the disk, and run `sallyport audit verify`.")
	}
}

func (l *Log) warn(subject, message, remedy string) {
	if conditions := l.conditions.Load(); conditions != nil {
		conditions.Check(health.AuditLog, "restored").Remove() // it says that no record is missing, which a loss outdates
		conditions.Check(health.AuditLog, subject).Notice(message, remedy, 24*time.Hour)
	}
}

// Growth is how fast a log uses up its disk.
type Growth struct {
	// Bytes is the size of the log's files. Recent is the part of it that was written in the last Period.
	Bytes, Recent int64
	Period        time.Duration
}

// Growth measures the log's files. The period is about a week, or the age of the log if that is less.
func (l *Log) Growth() (g Growth, err error) {
	const week = 7 * 24 * time.Hour
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		return g, err
	}
	for _, s := range slices.Backward(segments) {
		var size int64
		for _, path := range []string{s.path, s.indexPath()} {
			if info, err := os.Stat(path); err == nil { // the index may not exist, and retention may just have deleted the segment
				size += info.Size()
			}
		}
		g.Bytes += size
		if g.Period >= week {
			continue
		}
		began, err := s.startTime()
		if err != nil {
			return g, fmt.Errorf("measure the audit log: %w", err)
		}
		g.Recent, g.Period = g.Recent+size, max(g.Period, l.now().Sub(began))
	}
	return g, nil
}

// PerDay returns the bytes that the log grows by in a day.
func (g Growth) PerDay() float64 { return float64(g.Recent) / (g.Period.Hours() / 24) }

// DaysUntilFull returns when the log will have used up free bytes. ok is false if retention, which may be 0 for none, stops its growth
// before that, or if the log is too young to tell.
func (g Growth) DaysUntilFull(free uint64, retention time.Duration) (days float64, ok bool) {
	if g.Period < time.Minute || g.Recent == 0 {
		return 0, false
	}
	perDay := g.PerDay()
	// Records outlive the retention period until their whole segment has expired.
	if largest := perDay * (retention + segmentAge).Hours() / 24; retention > 0 && largest <= float64(g.Bytes)+float64(free) {
		return 0, false
	}
	return float64(free) / perDay, true
}
