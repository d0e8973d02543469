package audit

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

func TestAuditRecordsQueuedDuringAWriteFailureAreWrittenOnceAfterRecovery(t *testing.T) {
	for name, restarts := range map[string]bool{"in the same run": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := Config{Dir: t.TempDir()}
				start := func() *Log {
					l, err := Open(config)
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { _ = l.Close() })
					return l
				}
				watch := func(l *Log) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					l.WatchWrites(ctx, health.New(slog.New(slog.DiscardHandler)).Check(health.AuditLog, ""))
				}
				l := start()
				watch(l)
				readOnly, err := os.Open(l.file.Name())
				if err != nil {
					t.Fatal(err)
				}
				defer readOnly.Close()
				writable := l.active.file
				l.active.file = readOnly
				for _, id := range []string{"1", "2"} {
					if err := l.AppendOrHold(t.Context(), Record{ID: id, Kind: auditrecord.KindAdmin, Reason: "leaked"}); !errors.Is(err, ErrHeld) {
						t.Fatalf("AppendOrHold = %v, want ErrHeld", err)
					}
					watch(l)
				}
				l.active.file = writable
				if restarts {
					l = start()
				}
				watch(l)
				// Restart once more, to check that the records that were queued during the write failure are not written a second time.
				l = start()
				watch(l)
				var got []string
				err = l.Search(t.Context(), Filter{}, func(r Record) bool {
					if strings.HasPrefix(r.Reason, "leaked; made at 2000-") {
						got = append(got, r.ID)
					}
					return true
				})
				if slices.Sort(got); err != nil || !slices.Equal(got, []string{"1", "2"}) {
					t.Errorf("the log has the held records %q (err %v), want 1 and 2, each once", got, err)
				}
			})
		})
	}
}

func TestAuditLogDoesNotOpenIfItsPendingRecordsHaveANewerFormat(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+".held", []byte("sallyport-held-2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{Dir: dir}); !errors.Is(err, format.ErrVersion) {
		t.Errorf("Open = %v, want format.ErrVersion", err)
	}
}
