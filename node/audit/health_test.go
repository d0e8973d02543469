package audit

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

func TestUnwritableLogFailsTheHealthCheckUntilItIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, conditions := open(t, t.TempDir()), health.New(slog.New(slog.DiscardHandler))
		readOnly, err := os.Open(l.file.Name())
		if err != nil {
			t.Fatal(err)
		}
		defer readOnly.Close()
		writable := l.active.file
		l.active.file = readOnly
		_ = l.Append(t.Context(), Record{ID: "lost"})
		for _, want := range []health.State{health.Failing, health.OK} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			l.WatchWrites(ctx, conditions.Check(health.AuditLog, ""))
			cancel()
			if got := conditions.Conditions()[0]; got.State != want {
				t.Errorf("got %+v, want %s", got, want)
			}
			l.active.file = writable
		}
	})
}

func TestLogGrowthIsMeasuredOverTheLastWeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, t.TempDir())
		for range 10 {
			l.mustAppend(t, Record{ID: "1", Kind: auditrecord.KindUse})
			time.Sleep(25 * time.Hour)
		}
		if g, err := l.Growth(); err != nil || g.Period != 7*25*time.Hour || g.Recent*10 != g.Bytes*7 {
			t.Errorf("got %+v (err %v), want seven of ten segments", g, err)
		}
	})
}

func TestDaysUntilFullAccountsForGrowthAndRetention(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		period, retention time.Duration
		want              float64 // want is the expected number of days until the disk is full, or 0 if there is no forecast.
	}{
		"no retention":             {day, 0, 10},
		"retention comes too late": {day, 30 * day, 10},
		"retention comes in time":  {day, 7 * day, 0},
		"too young to tell":        {time.Second, 0, 0},
	} {
		if got, ok := (Growth{Bytes: 100, Recent: 100, Period: c.period}).DaysUntilFull(1000, c.retention); got != c.want || ok != (c.want > 0) {
			t.Errorf("%s: got %v days (%t), want %v", name, got, ok, c.want)
		}
	}
}
