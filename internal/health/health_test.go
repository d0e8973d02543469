package health

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func wantStates(t *testing.T, r *Registry, want string) {
	t.Helper()
	var got []string
	for _, c := range r.Conditions() {
		got = append(got, fmt.Sprintf("%s %s %s", c.Name(), c.State, time.Since(c.Since)))
	}
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("got the conditions and ages %q, want %q", text, want)
	}
}

func TestUnchangedHealthConditionKeepsItsTimestampAndIsNotLoggedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := New(slog.New(slog.NewTextHandler(&log, nil)))
		c := r.Check(Vault, "token")
		wantStates(t, r, "vault/token unknown 0s")
		c.Fail("first", "Act.")
		time.Sleep(time.Minute)
		r.Check(Disk, "").OK()
		c.Report(errors.New("second\x1b\n"+strings.Repeat("é", maxMessage)), "Act.")
		wantStates(t, r, "vault/token failing 1m0s, disk ok 0s")
		if got := r.Conditions()[0].Message; !strings.HasPrefix(got, "second  é") || len(got) > maxMessage+3 {
			t.Errorf("got the message %q, want the latest, printable and shortened", got)
		}
		c.Notice("lost", "Act.", time.Hour)
		time.Sleep(time.Hour + time.Second)
		wantStates(t, r, "disk ok 1h0m1s, vault/token ok 1s")
		c.Remove()
		wantStates(t, r, "disk ok 1h0m1s")
		if got := strings.Count(log.String(), "\n"); got != 3 {
			t.Errorf("got %d log lines, want one each for failing, warning and cleared:\n%s", got, &log)
		}
	})
}

func TestHealthConditionLastsOnlyWhileItsCheckReportsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(slog.New(slog.DiscardHandler))
		current := []Condition{{Kind: Upstream, Subject: "crm", State: Warning}, {Kind: Upstream, Subject: "crm", State: OK}}
		r.Watch(func() []Condition { return current })
		wantStates(t, r, "upstream/crm warning 0s")
		time.Sleep(time.Minute)
		wantStates(t, r, "upstream/crm warning 1m0s")
		current = nil
		wantStates(t, r, "")
	})
}

func TestJobIsReportedAsFailingOnlyAfterTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, failure := New(slog.New(slog.DiscardHandler)), errors.New("no leader")
		r.RunJob(t.Context(), "purge", func(ctx context.Context) {
			wantStates(t, r, "job/purge unknown 0s")
			ReportJob(ctx, failure)
			ReportJob(ctx, nil)
			time.Sleep(time.Second)
			ReportJob(ctx, failure)
			time.Sleep(jobGrace - time.Millisecond)
			wantStates(t, r, "job/purge ok 10.999s")
			time.Sleep(time.Second + time.Millisecond)
			wantStates(t, r, "job/purge failing 1s")
			ReportJob(ctx, nil)
			wantStates(t, r, "job/purge ok 0s")
			ReportJob(ctx, failure)
		})
		time.Sleep(2 * jobGrace)
		wantStates(t, r, "")
	})
}
