package audit

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// onSlowDisk returns a log whose fsyncs each take the given time, and a counter of those fsyncs.
func onSlowDisk(t *testing.T, each time.Duration) (*Log, *atomic.Int32) {
	l, syncs := open(t, t.TempDir()), new(atomic.Int32)
	l.syncFile = func(*os.File) error {
		syncs.Add(1)
		select {
		case <-time.After(each):
		case <-t.Context().Done():
		}
		return nil
	}
	return l, syncs
}

func TestOnlyChangesWaitForTheDisk(t *testing.T) {
	const slow, hanging = time.Second, time.Hour
	appends := func(r Record) func(*Log) error { return func(l *Log) error { return l.Append(t.Context(), r) } }
	revokes := func(l *Log) error { return l.AppendOrHold(t.Context(), Record{Kind: auditrecord.KindAdmin}) }
	commits := func(records int, isRepair bool) func(*Log) error {
		return func(l *Log) error {
			return l.AppendCommitted(slices.Values(slices.Repeat([]Record{{Kind: auditrecord.KindUser}}, records)), isRepair)
		}
	}
	for name, c := range map[string]struct {
		write       func(*Log) error
		sync, waits time.Duration
		err         error
	}{
		"call":                      {appends(Record{Kind: auditrecord.KindUse}), slow, 0, nil},
		"refused admin request":     {appends(Record{Kind: auditrecord.KindAdmin, Decision: auditrecord.Denied}), slow, 0, nil},
		"change":                    {appends(Record{Kind: auditrecord.KindAdmin, Decision: auditrecord.Allowed}), slow, slow, nil},
		"approval":                  {appends(Record{Kind: auditrecord.KindApproval}), slow, slow, nil},
		"revocation":                {revokes, slow, slow, nil},
		"large group":               {commits(1000, false), slow, slow, nil},
		"command without records":   {commits(0, false), slow, 0, nil},
		"change, hanging disk":      {appends(Record{Kind: auditrecord.KindAdmin}), hanging, changePatience, ErrUnwritable},
		"leaver, hanging disk":      {commits(1, true), hanging, repairPatience, ErrUnwritable},
		"revocations, hanging disk": {func(l *Log) error { return errors.Join(revokes(l), revokes(l)) }, hanging, repairPatience, ErrHeld},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, _ := onSlowDisk(t, c.sync)
			began := time.Now()
			if err := c.write(l); !errors.Is(err, c.err) || time.Since(began) != c.waits {
				t.Errorf("%s: got %v after %s, want %v after %s", name, err, time.Since(began), c.err, c.waits)
			}
		})
	}
}

func TestAdminRecordsShareFsyncsAndDoNotDelayCallRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, syncs := onSlowDisk(t, time.Second)
		began := time.Now()
		var changes sync.WaitGroup
		for range 50 {
			changes.Go(func() { l.mustAppend(t, Record{Kind: auditrecord.KindAdmin}) })
			synctest.Wait()
		}
		l.mustAppend(t, Record{Kind: auditrecord.KindUse})
		l.mustAppend(t, Record{Kind: auditrecord.KindAdmin, Decision: auditrecord.Denied})
		if waited := time.Since(began); waited > 0 {
			t.Errorf("a call and a refusal waited %s for the sync of a change", waited)
		}
		changes.Wait()
		if syncs.Load() != 2 {
			t.Errorf("got %d syncs, want one for the first change, and one for all that came during it", syncs.Load())
		}
	})
}

func TestAuditRecordsOfRaftCommandsShareFsyncs(t *testing.T) {
	for name, c := range map[string]struct{ commands, records int }{"large group": {1, 5000}, "many sign-ins": {200, 1}} {
		synctest.Test(t, func(t *testing.T) {
			l, syncs := onSlowDisk(t, time.Millisecond)
			l.Sync = true
			var want []string
			var commands sync.WaitGroup
			for _, count := range append(slices.Repeat([]int{c.records}, c.commands), 1) {
				records := make([]Record, count)
				for i := range records {
					records[i] = Record{ID: fmt.Sprint(len(want)), Kind: auditrecord.KindUser}
					want = append(want, records[i].ID)
				}
				commands.Go(func() {
					if err := l.AppendCommitted(slices.Values(records), false); err != nil {
						t.Errorf("%s: AppendCommitted = %v, want nil", name, err)
					}
				})
				synctest.Wait()
			}
			commands.Wait()
			if got := ids(t, l, Filter{}); !slices.Equal(got, want) || syncs.Load() > 50 {
				t.Errorf("%s: got %d records with %d syncs, want %d in order with at most 50", name, len(got), syncs.Load(), len(want))
			}
		})
	}
}

func TestHangingDiskDoesNotDelayCommandsThatHaveNoAuditRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := onSlowDisk(t, time.Hour)
		l.Sync = true // With Sync set, every write to the audit log waits for an fsync, which takes an hour on this disk.
		began := time.Now()
		if err := l.Append(t.Context(), Record{Kind: auditrecord.KindAdmin}); !errors.Is(err, ErrUnwritable) ||
			time.Since(began) != changePatience {
			t.Errorf("Append = %v after %s, want ErrUnwritable after %s", err, time.Since(began), changePatience)
		}
		_ = l.AppendCommitted(slices.Values([]Record{{Kind: auditrecord.KindLogin}}), false)
		began = time.Now()
		if err := l.AppendCommitted(slices.Values([]Record{}), false); err != nil || time.Since(began) > 0 {
			t.Errorf("AppendCommitted without records = %v after %s, want nil at once", err, time.Since(began))
		}
	})
}

func TestFailedAuditWriteKeepsRecordsForRetryExceptThoseOfGroupChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, t.TempDir())
		l.Sync = true
		l.syncFile = func(*os.File) error { return errors.New("no space left") }
		err := l.AppendCommitted(slices.Values([]Record{{Kind: auditrecord.KindUser}, {Kind: auditrecord.KindUser, Groups: []string{"g"}}}), true)
		if !errors.Is(err, ErrHeld) || len(l.held.records) != 1 {
			t.Errorf("AppendCommitted = %v and holds %d records, want ErrHeld and 1", err, len(l.held.records))
		}
	})
}

func TestFailedAuditFsyncBlocksAdminChangesExceptRevocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, t.TempDir())
		l.syncFile = func(*os.File) error { return errors.New("no space left") }
		if err := l.Append(t.Context(), Record{ID: "1", Kind: auditrecord.KindAdmin}); !errors.Is(err, ErrUnwritable) {
			t.Errorf("Append = %v, want ErrUnwritable", err)
		}
		if got := fmt.Sprint(ids(t, l, Filter{})); got != "[1 1]" {
			t.Errorf("records = %s, want the change and its failure", got)
		}
		if err := l.AppendOrHold(t.Context(), Record{Kind: auditrecord.KindAdmin}); !errors.Is(err, ErrHeld) || len(l.held.records) != 1 {
			t.Errorf("AppendOrHold = %v and holds %d records, want ErrHeld and 1", err, len(l.held.records))
		}
	})
}
