package health

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

func TestPanickingJobIsRestartedWithAHealthWarningThatLastsADay(t *testing.T) {
	log, restore := task.RecordPanics(slog.DiscardHandler)
	defer restore()
	synctest.Test(t, func(t *testing.T) {
		r := New(log)
		r.WatchPanics(task.RecorderOf(log))
		repaired := time.Now().Add(time.Minute)
		go r.RunJob(t.Context(), "purge", func(ctx context.Context) {
			if time.Now().Before(repaired) {
				panic("injected")
			}
			ReportJob(ctx, nil)
			<-ctx.Done()
		})
		for _, step := range []struct {
			after time.Duration
			want  []string
		}{
			{30 * time.Second, []string{"job failing", "panic warning"}},
			{2 * time.Minute, []string{"panic warning", "job ok"}},
			{panicNotice, []string{"job ok"}},
		} {
			time.Sleep(step.after)
			var got []string
			for _, c := range r.Conditions() {
				got = append(got, string(c.Kind)+" "+string(c.State))
			}
			if !slices.Equal(got, step.want) {
				t.Errorf("after another %s the conditions are %q, want %q", step.after, got, step.want)
			}
		}
	})
}

func TestPanicInOneHealthCheckDoesNotHideOtherHealthConditions(t *testing.T) {
	log, restore := task.RecordPanics(slog.DiscardHandler)
	defer restore()
	r := New(log)
	r.Watch(func() []Condition { panic("injected") })
	r.WatchPanics(task.RecorderOf(log))
	if got := r.Conditions(); len(got) != 1 || got[0].Kind != Panic {
		t.Errorf("the conditions are %+v, want only that of the panic", got)
	}
}
