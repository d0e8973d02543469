package usage

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/audit"
)

// copyLog copies a short log, without the content of any upstream.
func copyLog(t *testing.T, l *audit.Log, to *audit.Copy) {
	t.Helper()
	_, syncErr := l.Head()
	names, err := l.Segments()
	err = errors.Join(syncErr, err, to.Expect(names))
	for _, end := range to.Unfinished() {
		e, readErr := l.Excerpt(end)
		e.Withhold(func(string, time.Time) bool { return false })
		err = errors.Join(err, readErr, to.Append(end, e))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestCallsOfAnAbsentNodeCountOnceAcrossItsRemovalAndARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, t.TempDir())
		copies, err := audit.OpenCopies(t.TempDir(), func() (uint64, error) { return 1 << 40, nil })
		if err != nil {
			t.Fatal(err)
		}
		for i, isRemoved := range []bool{false, true, true} {
			records := call(string(rune('a'+i)), "A crm get", "error", 0)
			records[1].Refusal = "withheld from the copy"
			write(t, l, records...)
			copyLog(t, l, copies.Of("n1"))

			removed, down := []string(nil), []string{"n1"}
			if isRemoved {
				removed, down = down, removed
			}
			absent := NewAbsent(copies, func(time.Time) []string { return removed }, testGroups, slog.New(slog.DiscardHandler))
			ctx, stop := context.WithCancel(t.Context())
			go absent.Run(ctx)
			var total Figures
			for _, r := range absent.report(ctx, Query{Now: time.Now()}, Periods()[0], removed, down) {
				if r.Problem != "" {
					t.Errorf("got the problem %q, want none", r.Problem)
				}
				total.Add(&r.Series[len(r.Series)-1])
			}
			if want := uint64(i + 1); total.Allowed != want || total.Failed != want {
				t.Errorf("got %d allowed and %d failed calls, want %d of each", total.Allowed, total.Failed, want)
			}
			stop()
			synctest.Wait()
		}
	})
}
