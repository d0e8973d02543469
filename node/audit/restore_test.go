package audit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

// disturbedLog is a log with the ids of the records that it has acknowledged.
type disturbedLog struct {
	*Log
	t       *testing.T
	path    string
	health  *health.Registry
	written []string
}

func newDisturbedLog(t *testing.T) *disturbedLog {
	d := &disturbedLog{Log: open(t, filepath.Join(t.TempDir(), "audit")), t: t, health: health.New(slog.New(slog.DiscardHandler))}
	d.path = d.file.Name()
	d.record(3)
	d.restart() // so that these records are not in memory
	return d
}

func (d *disturbedLog) must(errs ...error) {
	d.t.Helper()
	if err := errors.Join(errs...); err != nil {
		d.t.Fatal(err)
	}
}

func (d *disturbedLog) restart() {
	d.must(d.Close())
	d.Log = open(d.t, d.Dir)
	d.ReportLoss(d.health)
}

func (d *disturbedLog) record(count int) {
	for range count {
		id := fmt.Sprint(len(d.written))
		d.mustAppend(d.t, Record{ID: id, Kind: auditrecord.KindUse, Reason: strings.Repeat("x", 1<<10)})
		d.written = append(d.written, id)
	}
}

func (d *disturbedLog) copyTruncate() {
	text, err := os.ReadFile(d.path)
	d.must(err, os.WriteFile(d.path+".1", text, 0o600))
	d.record(1) // the copy lacks this record
	d.must(os.Truncate(d.path, 0))
}

func (d *disturbedLog) verify() error {
	head, err := d.Head()
	d.must(err)
	_, err = Verify(d.Dir, func(string) (Known, bool) { return Known{Head: head}, true })
	return err
}

func (d *disturbedLog) wantIDs(got []string) {
	d.t.Helper()
	if !slices.Equal(got, d.written) {
		d.t.Errorf("got the records %v, want %v", got, d.written)
	}
}

func (d *disturbedLog) wantWarning(text string) {
	d.t.Helper()
	if got := d.health.Conditions(); len(got) != 1 || got[0].State != health.Warning || !strings.Contains(got[0].Message, text) {
		d.t.Errorf("got the conditions %+v, want one warning with %q", got, text)
	}
}

// collectUses returns a function for ReadLines that adds the id of each call to ids.
func collectUses(ids *[]string) func([]byte, Position) error {
	return func(line []byte, _ Position) error {
		var r Record
		err := json.Unmarshal(line, &r)
		if r.Kind == auditrecord.KindUse {
			*ids = append(*ids, r.ID)
		}
		return err
	}
}

var disturbances = map[string]func(*disturbedLog){
	"rm":                     func(d *disturbedLog) { d.must(os.Remove(d.path)) },
	"rm -r":                  func(d *disturbedLog) { d.must(os.RemoveAll(d.Dir)) },
	"mv":                     func(d *disturbedLog) { d.must(os.Rename(d.path, d.path+".1")) },
	"mv to a segment's name": func(d *disturbedLog) { d.must(os.Rename(d.path, filepath.Join(d.Dir, "old.jsonl"))) },
	"mv of the directory":    func(d *disturbedLog) { d.must(os.Rename(d.Dir, d.Dir+".old")) },
	"gzip":                   func(d *disturbedLog) { d.must(segment{path: d.path}.compress()) },
	"create":                 func(d *disturbedLog) { d.must(os.Rename(d.path, d.path+".1"), os.WriteFile(d.path, nil, 0o600)) },
	"copytruncate":           (*disturbedLog).copyTruncate,
	"copytruncate and compress": func(d *disturbedLog) {
		d.copyTruncate()
		d.must(segment{path: d.path + ".1"}.compress())
	},
}

func TestDisturbedOpenFileLosesNoRecord(t *testing.T) {
	occasions := map[string]func(*disturbedLog){
		"a second passes": func(d *disturbedLog) {
			ctx, cancel := context.WithTimeout(d.t.Context(), syncInterval)
			defer cancel()
			d.KeepSynced(ctx)
			_, err := os.Stat(d.runningPath())
			d.must(err)
		},
		"search":   func(d *disturbedLog) { d.wantIDs(ids(d.t, d.Log, Filter{Kind: "use"})) },
		"stop":     (*disturbedLog).restart,
		"rotation": func(d *disturbedLog) { d.markSegmentFull(); d.record(1) },
	}
	for name, disturb := range disturbances {
		for occasion, notice := range occasions {
			for _, meanwhile := range []int{0, 10} {
				t.Run(fmt.Sprintf("%s/%d records/%s", name, meanwhile, occasion), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						d := newDisturbedLog(t)
						var read []string
						position, err := d.ReadLines(t.Context(), Position{}, collectUses(&read))
						d.must(err)
						disturb(d)
						d.record(meanwhile)
						notice(d)
						d.wantWarning("with all its records")
						d.record(1)
						d.restart()
						_, err = d.ReadLines(t.Context(), position, collectUses(&read))
						d.must(err, d.Compress(), d.verify())
						d.wantIDs(read)
						d.wantIDs(ids(t, d.Log, Filter{Kind: "use"}))
						if got := ids(t, d.Log, Filter{Kind: "node"}); len(got) != 1 {
							t.Errorf("got %d records about the node, want only that of the restore", len(got))
						}
					})
				})
			}
		}
	}
}

func TestReaderThatMeetsADisturbedFileFirstGetsEachRecordOnce(t *testing.T) {
	for name, disturb := range disturbances {
		t.Run(name, func(t *testing.T) {
			d := newDisturbedLog(t)
			d.markSegmentFull()
			d.record(1)
			d.path = d.file.Name()
			var read []string
			position, err := d.ReadLines(t.Context(), Position{}, collectUses(&read))
			d.must(err)
			d.record(2)
			disturb(d)
			d.record(2)
			for range 2 {
				position, err = d.ReadLines(t.Context(), position, collectUses(&read))
				d.must(err, d.checkSegment())
			}
			d.wantIDs(read)
		})
	}
}

func TestTruncationWithoutACopyIsReportedAsALoss(t *testing.T) {
	d := newDisturbedLog(t)
	lost := d.End().Offset
	d.record(2)
	d.must(os.Truncate(d.path, 0))
	d.record(2)
	d.restart()
	d.wantWarning(fmt.Sprint(lost, " bytes of its records are missing"))
	var found []string
	err := d.Search(t.Context(), Filter{Kind: "use"}, func(r Record) bool { found = append(found, r.ID); return true })
	if _, isDamaged := errors.AsType[DamagedError](err); !isDamaged || !slices.Equal(found, d.written[3:]) {
		t.Errorf("Search found %v (err %v), want %v and a damaged file", found, err, d.written[3:])
	}
	if err := d.verify(); !errors.Is(err, ErrTampered) {
		t.Errorf("Verify = %v, want a break", err)
	}
}

func TestDeletionOfEarlierFilesIsReportedAsALoss(t *testing.T) {
	d := newDisturbedLog(t)
	d.markSegmentFull()
	d.record(2)
	d.must(os.RemoveAll(d.Dir), d.checkFiles())
	d.wantWarning("the earlier files are missing")
	if err := d.verify(); !errors.Is(err, ErrTampered) {
		t.Errorf("Verify = %v, want a break", err)
	}
}

func TestWritesFailUntilTheFileCanBeRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisturbedLog(t)
		var isLow atomic.Bool
		d.Low = isLow.Load
		d.copyTruncate()
		d.record(3 * minTailBytes >> 10) // more than memory holds
		isLow.Store(true)
		for _, err := range []error{d.checkFiles(), d.Append(t.Context(), Record{ID: "refused", Kind: auditrecord.KindAdmin})} {
			if !errors.Is(err, ErrUnwritable) {
				t.Errorf("got %v, want %v", err, ErrUnwritable)
			}
		}
		isLow.Store(false)
		time.Sleep(syncInterval)
		d.record(1)
		d.wantWarning("bytes of its records are missing") // the one record that is neither in the copy nor in memory
		var found []string
		_ = d.Search(t.Context(), Filter{Kind: "use"}, func(r Record) bool { found = append(found, r.ID); return true })
		d.written = slices.Delete(d.written, 3, 4)
		d.wantIDs(found)
	})
}
