package audit

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
	kept = 3 * day
)

// life simulates a node's audit log over many days, with a clock that may be wrong.
type life struct {
	*Log
	t       *testing.T
	passed  time.Duration // passed is the simulated time since the log was first opened, as a correct clock would measure it.
	off     time.Duration // off is how far the node's clock is ahead of the correct time, or behind it if negative.
	written []Record      // written lists all records written so far, oldest first, timestamped by the node's clock.
	at      []time.Duration
	start   Start
	early   time.Duration // early is the tolerance for deleting a record before its retention period has passed.
}

func (l *life) clock() clock {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	opened := l.passed
	return clock{
		now:    func() time.Time { return began.Add(l.passed + l.off) },
		uptime: func() time.Duration { return l.passed - opened },
	}
}

func (l *life) restart() {
	l.t.Helper()
	dir := ""
	if l.Log == nil {
		dir = l.t.TempDir()
	} else {
		dir = l.Dir
		if err := l.Close(); err != nil {
			l.t.Fatal(err)
		}
	}
	var err error
	l.Log, err = openBy(l.clock(), Config{Dir: dir, Node: "n1"})
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *life) write() {
	l.t.Helper()
	r := Record{ID: fmt.Sprint(len(l.written)), Kind: auditrecord.KindUse, Time: l.now()}
	l.mustAppend(l.t, r)
	l.written, l.at = append(l.written, r), append(l.at, l.passed)
}

// runMaintenance runs the node's periodic maintenance of the audit log.
func (l *life) runMaintenance() {
	l.t.Helper()
	if err := l.Compress(); err != nil {
		l.t.Fatal(err)
	}
	start, some, err := l.Outdated(kept)
	if err != nil {
		l.t.Fatal(err)
	}
	if !some {
		return
	}
	if start.Time.Before(l.start.Time) {
		l.t.Fatalf("the log's start moved back to %s from %s", start.Time, l.start.Time)
	}
	l.start = start
	if err := l.Drop(start); err != nil {
		l.t.Fatal(err)
	}
	dropped := len(l.written) - len(ids(l.t, l.Log, Filter{}))
	if dropped > 0 && l.passed-l.at[dropped-1] < kept-l.early {
		l.t.Fatalf("a record was dropped after %s, before its retention ended", l.passed-l.at[dropped-1])
	}
}

// The node's clock jumps forwards and backwards while audit records are written and expire. Each record must still be kept for about the
// retention period, and the remaining records must stay in order.
func TestAuditRecordsAreKeptForTheRetentionPeriodDespiteClockJumps_Long(t *testing.T) {
	// The simulation has 50 steps of five hours each. Cases use step 48 to make the clock jump just before the end.
	const steps, last = 50, 48
	for name, c := range map[string]struct {
		off   map[int]time.Duration // off maps a step number to the error of the node's clock from that step on.
		late  time.Duration         // late is how long a record may be kept beyond its retention period.
		early time.Duration         // early is how long before the end of its retention period a record may be deleted.
	}{
		"right":                      {},
		"ahead at the first start":   {off: map[int]time.Duration{0: 10 * year, 1: 0}},
		"ahead for a while":          {off: map[int]time.Duration{25: 10 * year, 27: 0}},
		"ahead again and again":      {off: map[int]time.Duration{5: 3 * year, 6: year, 7: 0, 15: 2 * year, 16: 0, 45: year, 47: 0}},
		"ahead by less than is kept": {off: map[int]time.Duration{30: 2 * day, 32: 0}, late: 2 * day},
		"ahead by hours":             {off: map[int]time.Duration{30: 20 * time.Hour, 31: 9 * time.Hour, 32: 0}, late: day},
		// A clock that stays ahead for days looks correct to the node, so this case tolerates that records are deleted early.
		"ahead for days":            {off: map[int]time.Duration{5: 10 * year, 30: 0}, early: kept},
		"behind at the first start": {off: map[int]time.Duration{0: -56 * year, 10: 0}, late: kept},
		"behind for days":           {off: map[int]time.Duration{25: -56 * year, 33: 0}, late: 2 * day},
		"behind by days for hours":  {off: map[int]time.Duration{25: -50 * time.Hour, 29: 0}, late: 2 * day},
		"behind by hours": {
			off: map[int]time.Duration{30: -20 * time.Hour, 36: -9 * time.Hour, 40: 0}, late: day, early: 20 * time.Hour,
		},
		"behind, then ahead": {off: map[int]time.Duration{30: -56 * year, 33: 10 * year, 34: 0}, late: day},
		"ahead now":          {off: map[int]time.Duration{last: 10 * year}},
		"ahead now by days":  {off: map[int]time.Duration{last: 2 * day}},
		"behind now":         {off: map[int]time.Duration{last: -56 * year}},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restarts %v", name, restarts), func(t *testing.T) {
				t.Parallel()
				l := &life{t: t, off: c.off[0], early: c.early}
				l.restart()
				for step := range steps {
					off, set := c.off[step]
					if set {
						l.off = off
					}
					if restarts && (set || step%5 == 0) {
						l.restart()
					}
					l.write()
					l.runMaintenance()
					l.passed += 5 * time.Hour
				}
				l.checkRetained(c.late)
			})
		}
	}
}

// checkRetained checks that the audit log still has its newest records, in order and with an intact hash chain. The parameter late is the
// extra time for which an expired record may remain.
func (l *life) checkRetained(late time.Duration) {
	l.t.Helper()
	found := ids(l.t, l.Log, Filter{})
	first := len(l.written) - len(found)
	for i, id := range found {
		if id != l.written[first+i].ID {
			l.t.Fatalf("found record %s, want %s", id, l.written[first+i].ID)
		}
	}
	if age := l.passed - l.at[first]; age > kept+late+2*segmentAge+stableClockAge {
		l.t.Errorf("a record is still stored after %s, beyond its retention", age)
	}
	for _, r := range l.written[first:] {
		var since []string
		for _, other := range l.written[first:] {
			if !other.Time.Before(r.Time) {
				since = append(since, other.ID)
			}
		}
		if got := ids(l.t, l.Log, Filter{Since: r.Time}); !slices.Equal(got, since) {
			l.t.Fatalf("records since %s: want %v, got %v", r.Time, since, got)
		}
	}
	head, err := l.Head()
	if err != nil {
		l.t.Fatal(err)
	}
	v, err := Verify(l.Dir, func(string) (Known, bool) { return Known{Head: head, Start: l.start.Chain}, true })
	if err != nil || v.Proven != len(found) {
		l.t.Errorf("Verify proved %d records, want %d (err %v)", v.Proven, len(found), err)
	}
}

// The shortest allowed retention must still delete old audit log files on a quiet node, where each file covers slightly more than a day.
func TestDailyAuditFilesAreDeletedUnderTheShortestAllowedRetention(t *testing.T) {
	for gap, want := range map[time.Duration]bool{day + time.Second: true, 25 * time.Hour: true, 2 * day: false} {
		l := &life{t: t}
		l.restart()
		l.runMaintenance()
		for range 3 {
			l.passed += gap
			l.write()
		}
		if _, got, err := l.Outdated(MinRetention); got != want || err != nil {
			t.Errorf("with files that begin %s apart, Outdated = %t, %v, want %t", gap, got, err, want)
		}
	}
}

// Audit records must expire even if no new ones are written, and the emptied log must still pass the check for tampering.
func TestAuditRecordsExpireOnAnIdleNode(t *testing.T) {
	l := &life{t: t}
	l.restart()
	l.write()
	head, err := l.Head()
	if err != nil {
		t.Fatal(err)
	}
	l.passed += 2 * day
	l.runMaintenance()
	// Set the log file's modification time to the simulated time, because the file system stamps it with the real time.
	if err := os.Chtimes(l.active.file.Name(), l.now(), l.now()); err != nil {
		t.Fatal(err)
	}
	l.passed += kept + day
	l.runMaintenance()
	if left := ids(t, l.Log, Filter{}); len(left) != 0 {
		t.Fatalf("records left after %s = %v, want none", l.passed, left)
	}
	l.restart()
	checkVerify(t, l.Dir, Known{Head: head, Start: l.start.Chain}, 0, "")
	checkVerify(t, l.Dir, Known{Head: head}, 0, "the beginning is missing")
	checkVerify(t, l.Dir, Known{Head: Chain{1}, Start: l.start.Chain}, 0, "reported to the cluster is missing")
}

func TestAuditLogFilesStayInOrderAfterTheClockIsSetBack(t *testing.T) {
	if now := systemClock().now(); now != now.Round(0) {
		t.Errorf("the time %s has a monotonic reading, which would hide that the clock was set back", now)
	}
	l := &life{t: t}
	l.restart()
	l.write()
	l.markSegmentFull()
	l.write()
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	// Compress every log file, including the newest, so that the restart has to create a new file while the clock is set back.
	for _, s := range segments {
		if err := s.compress(); err != nil {
			t.Fatal(err)
		}
	}
	l.off = -year
	l.Log, err = openBy(l.clock(), l.Config)
	if err != nil {
		t.Fatal(err)
	}
	l.write()
	l.checkRetained(0)
}

// A reader resumes from a position beyond the end of the audit log, as happens if the log was recreated after the clock had run ahead. It
// must start again at the first record.
func TestStreamingFromBeyondTheEndOfTheAuditLogStartsAtTheFirstRecord(t *testing.T) {
	l := open(t, t.TempDir())
	l.mustAppend(t, Record{ID: "1"})
	err := l.Stream(t.Context(), Position{Segment: segmentName(time.Now().Add(10 * year)), Offset: 1000}, func(line []byte, _ Position) error {
		if !strings.Contains(string(line), `"id":"1"`) {
			t.Errorf("streamed %s, want record 1", line)
		}
		return errStopFollowing
	})
	if !errors.Is(err, errStopFollowing) {
		t.Error(err)
	}
}
