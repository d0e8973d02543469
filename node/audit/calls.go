package audit

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// The values of Filter.Only. The first two select the records that the usage totals count.
const (
	OnlyCalls    = "calls"    // the use records of allowed calls and of denials, except those of streams and lists
	OnlyFailures = "failures" // the outcome records of failed calls
	OnlyActivity = "activity" // all records except those of protocol traffic
	// OnlyFailedHandshakes selects the outcome records of failed handshakes. Nodes up to version 0.8.0 ignore it.
	OnlyFailedHandshakes = "failed-handshakes"
)

// isFailedHandshake reports whether the record is the outcome of a handshake that the server has failed. An error in reply to
// server/discover is no such failure, because the client then tries initialize.
func isFailedHandshake(r Record) bool {
	hasFailed := r.Status == "upstream_error" || (r.Status == "error" && r.Method == "initialize")
	return r.Kind == auditrecord.KindOutcome && auditrecord.IsHandshake(r.Method) && hasFailed
}

// matchesCalls applies the fields SlowerThan, Only and Merge.
func (f *Filter) matchesCalls(r Record) bool {
	if f.SlowerThan > 0 && !r.IsSlowerThan(f.SlowerThan) {
		return false
	}
	switch f.Only {
	case OnlyCalls:
		isDeniedCall := r.Decision == auditrecord.Denied && !auditrecord.IsStreamOrList(r.Method)
		return r.Kind == auditrecord.KindUse && (isDeniedCall || (r.Decision == auditrecord.Allowed && auditrecord.IsCall(r.Method)))
	case OnlyFailures:
		return r.Kind == auditrecord.KindOutcome && auditrecord.IsCall(r.Method) && r.Failed()
	case OnlyFailedHandshakes:
		return isFailedHandshake(r)
	case OnlyActivity:
		if r.IsProtocolTraffic() {
			return false
		}
	}
	return !f.Merge || f.Kind != "" || r.Kind != auditrecord.KindOutcome
}

// indexTerms returns the kind and the decision to look up in a block's index.
func (f *Filter) indexTerms(b block) (kind, decision string) {
	switch {
	case f.Only == OnlyCalls:
		return string(auditrecord.KindUse), f.Decision
	case (f.Only == OnlyFailures || f.Only == OnlyFailedHandshakes) && b.MarksFailures:
		return string(auditrecord.KindOutcome), failedDecision
	}
	return f.Kind, f.Decision
}

// failedDecision is indexed as the decision of a failed outcome, which has none, so that a search for failures can skip blocks.
const failedDecision = "failed"

// firstText returns the value of the first field with this name in a line, or "". The name includes its quotes, colon and opening quote.
func firstText(line []byte, name string) string {
	_, rest, _ := bytes.Cut(line, []byte(name))
	return textAt(rest)
}

// skips reports, faster than decoding could, that a line does not match.
func (f *Filter) skips(line []byte) bool {
	if f.ids != nil && !f.ids[firstText(line, `"id":"`)] {
		return true
	}
	if f.SlowerThan > 0 && isQuick(line, f.SlowerThan) {
		return true
	}
	return (f.Only == OnlyFailures || f.Only == OnlyFailedHandshakes) && firstText(line, `"status":"`) == "ok"
}

// addOutcomes copies its outcome into each record of an allowed request. records must be sorted by time. It drops the oldest records
// as the outcomes' content fills the page.
func (d *folder) addOutcomes(ctx context.Context, page Filter, records []Record, damaged *DamagedError) ([]Record, error) {
	f := Filter{Kind: string(auditrecord.KindOutcome), ids: map[string]bool{}}
	for _, r := range slices.Backward(records) {
		if r.Kind == auditrecord.KindUse && r.Decision == auditrecord.Allowed && r.Method != auditrecord.MethodToken {
			f.ids[r.ID], f.Since = true, r.Time.Add(-time.Minute) // the clock may have been set back during the call
		}
	}
	if len(f.ids) == 0 {
		return records, nil
	}
	err := d.search(ctx, f, damaged, func(outcome Record) bool {
		for i := range records {
			if records[i].ID == outcome.ID && records[i].Kind == auditrecord.KindUse {
				records[i].SetOutcome(outcome)
			}
		}
		if outcome.ContentBytes() > 0 {
			excess := max(0, page.contentLimitAt(records))
			clear(records[:excess]) // frees their content
			records = records[excess:]
		}
		delete(f.ids, outcome.ID)
		return len(f.ids) > 0
	})
	return records, err
}
