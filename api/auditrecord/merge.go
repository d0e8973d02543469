package auditrecord

import (
	"cmp"
	"slices"
)

// SetStatus copies how a call has ended, without any text or content.
func (r *Record) SetStatus(o Record) {
	r.Status = o.Status
	r.Code = o.Code
	r.Cause = o.Cause
	r.Unsent = o.Unsent
}

// SetOutcome copies the fields of the outcome o into the use record of the same call.
func (r *Record) SetOutcome(o Record) {
	r.SetStatus(o)
	r.Error = o.Error
	r.Refusal = o.Refusal
	r.Item = cmp.Or(r.Item, o.Item) // only the outcome names the tool of a recorded task
	r.Result = o.Result
	r.Masked = r.Masked || o.Masked
	r.ContentOmitted = r.ContentOmitted || o.ContentOmitted
	if r.Arguments == nil {
		r.Arguments = o.Arguments
	}
	r.Micros = o.Micros
	if o.Kind == KindOutcome { // otherwise o is a repetition of the request, which has the same outcome
		r.SplitDuration(r.Time, o.Time)
	}
	r.Bytes = o.Bytes
	for _, note := range o.Checks {
		if !slices.Contains(r.Checks, note) {
			r.Checks = append(slices.Clip(r.Checks), note)
		}
	}
	r.Redactions = o.Redactions
	r.StalenessMillis = o.StalenessMillis
	r.Stale = r.Stale || o.Stale
}

// MergeCalls returns one record for each request: its first, with the fields of its outcome. A request has several use records if the
// gateway repeated it. records must be sorted by time.
func MergeCalls(records []Record) []Record {
	merged, first := make([]Record, 0, len(records)), map[string]int{}
	for _, r := range records {
		i, seen := first[r.ID]
		switch {
		case r.Kind != KindUse && r.Kind != KindOutcome:
			merged = append(merged, r)
		case !seen:
			first[r.ID], merged = len(merged), append(merged, r)
		case r.Status != "":
			merged[i].SetOutcome(r)
		}
	}
	return merged
}
