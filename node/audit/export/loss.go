package export

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// lossNotice is how long the health condition about records that will never arrive lasts.
const lossNotice = 24 * time.Hour

// describeRange names the first and last of consecutive records in the terms of `audit search`.
func describeRange(first, last []byte) string {
	describe := func(line []byte) string {
		var r audit.Record
		_ = json.Unmarshal(line, &r) // the line is valid JSON; a failure only loses the fields
		return fmt.Sprintf("%s (id %s)", r.Time.UTC().Format(time.RFC3339Nano), r.ID)
	}
	return "from " + describe(first) + " to " + describe(last)
}

func (e *exporter) reportRejection(r rejection) {
	e.skipped += r.count
	span := describeRange(r.lines[0], r.lines[len(r.lines)-1])
	e.log.Error("audit records were rejected and are skipped", "records", r.count, "of", len(r.lines), "range", span, "reason", r.reason)
	e.health.Check(health.AuditExport, e.name+" skipped").Notice(
		fmt.Sprintf("%s rejected %d of the %d audit records %s: %s (skipped since the node started: %d)",
			e.name, r.count, len(r.lines), span, r.reason, e.skipped),
		"Adjust the receiver's limits. The node's log names every skipped range, and `sallyport audit search` still finds the records.",
		lossNotice)
}

// reportDamage reports, once for each log file, that the export skips a part of it.
func (e *exporter) reportDamage(at audit.Position, problem string) {
	if slices.Contains(e.damaged, at.Segment) {
		return
	}
	e.damaged = append(e.damaged, at.Segment)
	e.log.Error("the audit export skips a damaged part of the log", "segment", at.Segment, "offset", at.Offset, "error", problem)
	e.health.Check(health.AuditExport, e.name+" damaged").Notice(
		fmt.Sprintf("the export to %s skipped damaged parts of these audit files: %s", e.name, strings.Join(e.damaged, ", ")),
		"Check the disk, and run `sallyport audit verify`. If you have intact copies of the files, import them at the receiver.", lossNotice)
}

// reportDeletion reports the unconfirmed records that retention is about to delete.
func (e *exporter) reportDeletion(ctx context.Context, deletes func(audit.Position) bool) {
	from := *e.confirmed.Load()
	if !deletes(from) {
		return
	}
	var first, last []byte
	count, errKept := 0, errors.New("the rest of the log is kept")
	_, err := e.audit.ReadLines(ctx, from, func(line []byte, next audit.Position) error {
		if !deletes(next) {
			return errKept
		}
		if json.Valid(line) {
			if count++; count == 1 {
				first = append(first, line...)
			}
			last = append(last[:0], line...)
		}
		return nil
	})
	var message string
	switch {
	case ctx.Err() != nil:
		return
	case err != nil && !errors.Is(err, errKept):
		message = fmt.Sprintf("retention deleted audit records that were never exported to %s, and could not count them: %v", e.name, err)
	case count == 0:
		return
	default:
		message = fmt.Sprintf("retention deleted %d audit records that were never exported to %s, %s", count, e.name, describeRange(first, last))
	}
	e.log.Error(message)
	e.health.Check(health.AuditRetention, e.name).Notice(message,
		"Repair the export, or raise --audit-retention, before more records are lost.", lossNotice)
}
