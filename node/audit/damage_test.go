package audit

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

func (m *machine) rewrite(path string, change func([]byte) []byte) {
	m.must(os.WriteFile(path, change(m.read(path)), 0o600))
}

func (m *machine) wantDamaged(f Filter, want bool) {
	m.Helper()
	err := m.log.Search(m.Context(), f, func(Record) bool { return true })
	if _, got := errors.AsType[DamagedError](err); got != want {
		m.Errorf("Search with limit %d = %v, want a report of damage: %t", f.Limit, err, want)
	}
}

// runOlderVersion simulates a downgrade to release 0.4.0: it opens the audit log, calls the function work, and kills the process. That
// release does not update the files "running" and "stopped", which record how much of the log was synced to disk.
func (m *machine) runOlderVersion(work func()) {
	aside := m.TempDir()
	move := func(from, to string) {
		for _, name := range []string{"running", "stopped"} {
			// The error is ignored because only one of the files "running" and "stopped" exists at a time.
			_ = os.Rename(filepath.Join(from, name), filepath.Join(to, name))
		}
	}
	move(m.log.Dir, aside)
	m.start(m.log.Dir)
	work()
	m.kill()
	m.must(os.Remove(m.log.runningPath()))
	move(aside, m.log.Dir)
}

// expireAll advances the time and deletes every audit record, as retention would. It returns the hashes that Verify needs afterwards.
func (m *machine) expireAll() Known {
	m.anchor()
	time.Sleep(25 * time.Hour)
	m.must(m.log.Compress())
	m.must(m.log.Drop(Start{Chain: m.anchored, oldest: m.log.End().Segment}))
	return Known{Head: m.anchored, Start: m.anchored}
}

func runMachine(t *testing.T, name string, test func(*machine)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(newMachine(t, 0)) }) })
}

func TestFilteredAuditSearchReportsCorruptLogFiles(t *testing.T) {
	for name, c := range map[string]struct {
		garbage                 string
		isIndexed, isCompressed bool
	}{
		"zeros":                {garbage: "\x00\x00\x00"},
		"zeros after indexing": {garbage: "\x00\x00\x00", isIndexed: true},
		"zeros, compressed":    {garbage: "\x00\x00\x00", isCompressed: true},
		"text":                 {garbage: `c"m`},
		"text, compressed":     {garbage: `c"m`, isCompressed: true},
	} {
		runMachine(t, name, func(m *machine) {
			m.log.mustAppend(m.T, Record{Kind: auditrecord.KindUse, Upstream: "crm", Decision: auditrecord.Allowed})
			m.write(auditrecord.KindUse)
			if c.isIndexed {
				m.wantFound()
			}
			m.rewrite(m.log.file.Name(), func(b []byte) []byte { return bytes.Replace(b, []byte("crm"), []byte(c.garbage), 1) })
			if c.isCompressed {
				m.rotate()
				m.must(m.log.Compress())
			}
			m.wantDamaged(Filter{Upstream: "crm"}, true)
			m.wantDamaged(Filter{Upstream: "crm", Decision: auditrecord.Allowed, Limit: 10}, true)
			m.wantDamaged(Filter{Upstream: "crm", Until: time.Now().Add(-time.Hour)}, false)
		})
	}
}

func TestLossOfSyncedRecordsAtTheEndOfTheLogIsReportedAsDamage(t *testing.T) {
	for name, change := range map[string]func([]byte) []byte{
		"zeros":       func(b []byte) []byte { clear(b[len(b)/2:]); return b },
		"no newline":  func(b []byte) []byte { return b[:len(b)-1] },
		"a line less": func(b []byte) []byte { return b[:bytes.IndexByte(b, '\n')+1] },
		"empty":       func([]byte) []byte { return nil },
	} {
		for stopName, stop := range map[string]func(*machine){
			"stopped":           func(m *machine) { m.must(m.log.Close()) },
			"stopped for a day": func(m *machine) { m.must(m.log.Close()); time.Sleep(25 * time.Hour) },
			"killed":            (*machine).kill,
		} {
			runMachine(t, name+", "+stopName, func(m *machine) {
				m.write(auditrecord.KindAdmin)
				m.write(auditrecord.KindAdmin)
				stop(m)
				path := m.log.file.Name()
				m.rewrite(path, change)
				m.records = nil
				for _, wantsWarning := range []bool{true, false} {
					m.start(m.log.Dir)
					conditions := health.New(slog.New(slog.DiscardHandler))
					m.log.ReportLoss(conditions)
					if got := conditions.Conditions(); (len(got) == 1 && got[0].State == health.Warning) != wantsWarning {
						m.Errorf("the conditions are %+v, want a warning only at the first start", got)
					}
					m.wantFound(filepath.Base(path))
					m.must(m.log.Close())
				}
				if v, err := m.verify(); len(v.Breaks) != 1 || v.Cut != 0 {
					m.Errorf("Verify = %+v, %v, want one break and no line cut off by a crash", v, err)
				}
			})
		}
	}
}

func TestLogStillVerifiesAfterAnOlderVersionHasWrittenToIt(t *testing.T) {
	tear := func(m *machine) Known {
		m.anchor()
		m.rewrite(m.log.file.Name(), func(b []byte) []byte { return append(b, "{\"time\x00\x00"...) })
		return Known{Head: m.anchored}
	}
	for name, work := range map[string]func(*machine) Known{
		"tears its first line": tear,
		"tears a later line":   func(m *machine) Known { m.write(auditrecord.KindUse); return tear(m) },
		"compresses":           func(m *machine) Known { m.rotate(); m.must(m.log.Compress()); return tear(m) },
		"empties the log":      func(m *machine) Known { m.write(auditrecord.KindUse); return m.expireAll() },
	} {
		for stops, stop := range []func(*machine){func(m *machine) { m.must(m.log.Close()) }, (*machine).kill} {
			runMachine(t, fmt.Sprint(name, " after ", stops, " kills"), func(m *machine) {
				m.write(auditrecord.KindAdmin)
				stopped := time.Now()
				m.must(os.Chtimes(m.log.runningPath(), stopped, stopped))
				stop(m)
				time.Sleep(time.Hour)
				var known Known
				m.runOlderVersion(func() { known = work(m) })
				m.start(m.log.Dir)
				m.write(auditrecord.KindAdmin)
				m.wantDamaged(Filter{Upstream: "crm"}, false)
				v, err := Verify(m.log.Dir, func(string) (Known, bool) { return known, true })
				if err != nil || len(v.UncleanStops) != stops || (stops > 0 && !v.UncleanStops[0].MissingSince.Equal(stopped)) {
					m.Errorf("Verify = %+v, %v, want no break, and %d unclean stops at %v", v, err, stops, stopped)
				}
			})
		}
	}
}

func TestAuditLoggingContinuesIfTheFileWithTheInitialHashIsCorrupt(t *testing.T) {
	for name, content := range map[string]string{"empty": "", "bad hash": `{"chain":"x","node":"n1"}`} {
		runMachine(t, name, func(m *machine) {
			m.write(auditrecord.KindAdmin)
			known := m.expireAll()
			verify := func() (Verified, error) { return Verify(m.log.Dir, func(string) (Known, bool) { return known, true }) }
			m.must(errors.Join(m.log.Close(), os.WriteFile(filepath.Join(m.log.Dir, startFile), []byte(content), 0o600)))
			m.start(m.log.Dir)
			m.write(auditrecord.KindUse)
			m.write(auditrecord.KindAdmin)
			for head, want := range map[Chain]bool{known.Head: true, {1}: false} {
				if found, err := m.log.Has(m.Context(), head); found != want || err != nil {
					m.Errorf("Has(%v) = %t, %v, want %t", head, found, err, want)
				}
			}
			m.rewrite(m.log.file.Name(), func(b []byte) []byte { return bytes.Replace(b, []byte("admin"), []byte("login"), 1) })
			if v, err := verify(); len(v.Breaks) != 2 || !strings.Contains(v.Breaks[0], startFile) || !strings.Contains(v.Breaks[1], ":2)") {
				m.Errorf("Verify = %v, want breaks in %s and in line 2", err, startFile)
			}

			var start Start
			for range 3 {
				time.Sleep(25 * time.Hour)
				m.write(auditrecord.KindUse)
				var err error
				start, _, err = m.log.Outdated(48 * time.Hour)
				m.must(err)
			}
			m.must(m.log.Drop(start))
			m.anchor()
			known = Known{Head: m.anchored, Start: start.Chain}
			if _, err := verify(); err != nil {
				m.Errorf("after retention, Verify = %v, want no error", err)
			}
		})
	}
}
