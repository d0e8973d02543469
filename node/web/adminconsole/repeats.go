package adminconsole

import (
	"cmp"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// repeatWindow is how many of the newest denials, or failures, the overview reads.
const repeatWindow = 300

// repeat stands for the denials of one tool, prompt or resource, or for the failures of one upstream, whose tools mostly fail together.
type repeat struct {
	Latest wire.AuditRecord
	Count  uint64
	// HasManyItems is set if the requests were not all for the item of the latest.
	HasManyItems bool
	// callers is keyed by agent and user.
	callers map[[2]string]bool
}

// OtherCallers counts the callers besides the one of the latest request.
func (r repeat) OtherCallers() int { return len(r.callers) - 1 }

// repeatList holds the most frequent repeats in a search of the audit log.
type repeatList struct {
	Rows        []*repeat
	HasMoreRows bool
	Missing     map[string]string
	// IsPartial is set if the search did not return every record, so that the counts may be too low.
	IsPartial bool
}

// groupRepeats returns at most limit repeats. Of those that are equally frequent, the latest comes first.
func groupRepeats(found wire.AuditList, limit int) repeatList {
	var rows []*repeat
	bySubject := map[[3]string]*repeat{}
	for _, r := range slices.Backward(found.Records) {
		subject, count := [3]string{r.Upstream}, uint64(1)
		if r.Decision == "denied" {
			subject, count = [3]string{r.Upstream, r.Method, r.Item}, r.DenialCount()
		}
		row := bySubject[subject]
		if row == nil {
			row = &repeat{Latest: r, callers: map[[2]string]bool{}}
			bySubject[subject] = row
			rows = append(rows, row)
		}
		if row.Latest.IsDenialSummary() && !r.IsDenialSummary() { // a summary does not say why the calls were denied
			row.Latest = r
		}
		row.callers[[2]string{r.Agent, r.User}] = true
		row.Count += count
		row.HasManyItems = row.HasManyItems || r.Item != row.Latest.Item
	}
	slices.SortStableFunc(rows, func(a, b *repeat) int { return cmp.Compare(b.Count, a.Count) })
	shown := min(len(rows), limit)
	return repeatList{
		Rows: rows[:shown], HasMoreRows: len(rows) > shown, Missing: found.Missing, IsPartial: found.Older != "" || len(found.Missing) > 0,
	}
}
