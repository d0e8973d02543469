package audit

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/testing/seedtest"
)

// machine subjects an audit log to simulated kills and power cuts, and tracks which records the log must still contain.
type machine struct {
	*testing.T
	*rand.Rand
	log *Log

	records  []modelRecord
	stops    []time.Time // stops has one entry for each kill or power cut: the time of the last record that survived it.
	anchored Chain       // anchored is the latest hash of the audit log's hash chain that was reported to the cluster.
	onDisk   Position    // onDisk is the end of the log at the last fsync.
	// The file "running" records how much of the audit log is safely on disk. This field lists what it may contain after a power cut.
	running [][]byte
}

type modelRecord struct {
	Record
	end Position
}

func newMachine(t *testing.T, seed uint64) *machine {
	m := &machine{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), anchored: firstChain("n1")}
	m.start(t.TempDir())
	return m
}

func (m *machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *machine) read(path string) []byte {
	text, err := os.ReadFile(path)
	m.must(err)
	return text
}

func (m *machine) start(dir string) {
	m.log = open(m.T, dir)
	m.onDisk, m.running = m.log.End(), [][]byte{m.read(m.log.runningPath())}
	m.log.syncFile = func(f *os.File) error {
		st, err := f.Stat()
		if err == nil {
			m.onDisk = Position{segment{path: f.Name()}.name(), st.Size()}
		}
		return err
	}
}

func (m *machine) write(kind auditrecord.Kind) {
	time.Sleep(time.Second)
	r := Record{Time: time.Now().UTC(), ID: fmt.Sprint(m.Uint32()), Kind: kind, Reason: strings.Repeat("x", m.IntN(300))}
	m.log.mustAppend(m.T, r)
	m.records = append(m.records, modelRecord{r, m.log.End()})
	m.running = append(m.running, m.read(m.log.runningPath()))
}

func (m *machine) anchor() {
	head, err := m.log.Head()
	m.must(err)
	m.anchored = head
}

func (m *machine) rotate() {
	m.log.markSegmentFull()
	m.write(auditrecord.KindUse)
}

func (m *machine) kill() { m.must(errors.Join(m.log.file.Close(), m.log.running.Close())) }

// cutPower simulates a power cut: of the bytes written to the audit log since the last fsync, a random part is lost or zeroed.
func (m *machine) cutPower() {
	m.kill()
	text, lost := m.read(m.log.file.Name()), Position{Segment: m.log.End().Segment}
	if m.onDisk.Segment == lost.Segment {
		lost = m.onDisk
	}
	lost.Offset += m.Int64N(int64(len(text)) - lost.Offset + 1)
	if rest := text[lost.Offset:]; len(rest) > 0 && m.IntN(2) == 0 {
		clear(rest[:1+m.IntN(len(rest))])
	} else {
		zeros := []int{0, 0, 0, 4096, 4*maxLine - m.IntN(600), 7 * maxLine}[m.IntN(6)]
		text = append(text[:lost.Offset], make([]byte, zeros)...)
	}
	m.must(os.WriteFile(m.log.file.Name(), text, 0o600))
	m.must(os.WriteFile(m.log.runningPath(), m.running[m.IntN(len(m.running))], 0o600))
	m.records = slices.DeleteFunc(m.records, func(r modelRecord) bool { return r.Kind == auditrecord.KindUse && lost.Before(r.end) })
}

func (m *machine) startUnclean() {
	var since time.Time
	if len(m.records) > 0 {
		since = m.records[len(m.records)-1].Time
	}
	m.stops = append(m.stops, since)
	m.start(m.log.Dir)
	m.records = append(m.records, modelRecord{Record{Time: time.Now(), Kind: auditrecord.KindNode}, m.log.End()})
}

func (m *machine) step() {
	switch m.IntN(16) {
	case 0:
		m.write(auditrecord.KindAdmin)
	case 1:
		m.anchor()
	case 2:
		m.rotate()
	case 3:
		m.must(m.log.Close())
		m.start(m.log.Dir)
	case 4:
		m.kill()
		m.startUnclean()
	case 5, 6:
		m.cutPower()
		m.startUnclean()
	default:
		m.write(auditrecord.KindUse)
	}
}

func (m *machine) verify() (Verified, error) {
	return Verify(m.log.Dir, func(node string) (Known, bool) { return Known{Head: m.anchored}, node == "n1" })
}

// wantFound searches the audit log with and without a result limit. Each search must report exactly the given files as damaged, and find
// every record in the other files.
func (m *machine) wantFound(damaged ...string) {
	for _, limit := range []int{0, 1000} {
		found := map[string]bool{}
		err := m.log.Search(m.Context(), Filter{Limit: limit}, func(r Record) bool { found[r.ID] = true; return true })
		if named, _ := errors.AsType[DamagedError](err); !slices.Equal(named, damaged) {
			m.Errorf("Search = %v, want the damaged files %q", err, damaged)
		}
		for _, r := range m.records {
			if r.ID != "" && !found[r.ID] && !strings.Contains(fmt.Sprint(damaged), r.end.Segment) {
				m.Errorf("the search with limit %d lacks the %s record that ends at %v", limit, r.Kind, r.end)
			}
		}
	}
}

func (m *machine) wantIntact() {
	m.wantFound()
	v, err := m.verify()
	isSame := func(s UncleanStop, since time.Time) bool { return s.MissingSince.Equal(since) }
	if err != nil || v.Records != len(m.records) || !slices.EqualFunc(v.UncleanStops, m.stops, isSame) {
		m.Fatalf("Verify = %+v, %v, want %d records and unclean stops after %v", v, err, len(m.records), m.stops)
	}
}

// fakePowerCut acts as an intruder who deletes an audit record and disguises that as a power cut. Verify must report tampering, because
// either the file "running" or the hash stored in the cluster proves that the record was already on disk.
func (m *machine) fakePowerCut() {
	before := m.log.End().Offset
	m.write(auditrecord.KindAdmin)
	after := m.log.End().Offset
	if m.IntN(2) == 0 {
		m.anchor()
		m.must(os.WriteFile(m.log.runningPath(), m.running[0], 0o600))
	}
	m.write(auditrecord.KindUse)
	m.write(auditrecord.KindUse)
	m.kill()
	text := m.read(m.log.file.Name())
	if from := before + m.Int64N(after-before); m.IntN(2) == 0 {
		clear(text[from:after])
	} else {
		text = text[:from]
	}
	m.must(os.WriteFile(m.log.file.Name(), text, 0o600))
	m.startUnclean()
	if v, err := m.verify(); !errors.Is(err, ErrTampered) {
		m.Errorf("after the loss of a synced record, Verify = %+v, %v, want ErrTampered", v, err)
	}
}

// damageFiles corrupts an old, compressed audit log file and then the newest file, and checks that the damage is reported.
func (m *machine) damageFiles() {
	m.rotate()
	m.write(auditrecord.KindUse)
	m.anchor()
	m.must(errors.Join(m.log.Compress(), m.log.Close()))
	segments, err := segmentsIn(m.log.Dir)
	m.must(err)
	old, newest := segments[m.IntN(len(segments)-1)], segments[len(segments)-1]
	text := m.read(old.path)
	if m.IntN(2) == 0 {
		text = text[:m.IntN(2)*m.IntN(len(text))]
	} else {
		text[len(text)/2] ^= 0xff
	}
	m.must(os.WriteFile(old.path, text, 0o600))
	if m.IntN(2) == 0 {
		m.must(os.Remove(old.indexPath()))
	}
	m.must(os.WriteFile(newest.path, bytes.Replace(m.read(newest.path), []byte(`"id"`), []byte("\x00id\""), 1), 0o600))
	m.start(m.log.Dir)
	m.wantFound(filepath.Base(old.path), filepath.Base(newest.path))
	_, err = m.verify()
	if !errors.Is(err, ErrTampered) || !strings.Contains(err.Error(), old.name()) || !strings.Contains(err.Error(), newest.name()) {
		m.Errorf("Verify = %v, want breaks in %s and %s", err, old.name(), newest.name())
	}
	if found, err := m.log.Has(m.Context(), Chain{1}); found || err != nil {
		m.Errorf("Has of a lost head = %t, %v, want false without an error", found, err)
	}
	_, err = m.log.Latest(m.Context(), "ada")
	m.must(err)

	var start Start
	for range 3 {
		time.Sleep(25 * time.Hour)
		m.write(auditrecord.KindUse)
		m.must(m.log.Compress())
		start, _, err = m.log.Outdated(48 * time.Hour)
		m.must(err)
	}
	m.must(m.log.Drop(start))
	if left, _ := filepath.Glob(filepath.Join(m.log.Dir, "20000101*")); len(left) > 0 {
		m.Errorf("retention has left %d files, such as %s", len(left), left[0])
	}
}

func TestVerifyToleratesPowerCutsButReportsOtherDataLoss(t *testing.T) { playLosses(t, 0, 10) }

func TestVerifyToleratesPowerCutsButReportsOtherDataLossWithMoreSeeds_Long(t *testing.T) {
	playLosses(t, 10, 90)
}

func playLosses(t *testing.T, firstSeed, count uint64) {
	for seed := range seedtest.From(t, firstSeed, count) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMachine(t, seed)
				m.write(auditrecord.KindUse)
				for range 30 {
					m.step()
				}
				m.wantIntact()
				if seed%2 == 0 {
					m.fakePowerCut()
				} else {
					m.damageFiles()
				}
			})
		})
	}
}

func TestVerifyReportsConsecutiveMissingHashesAsOneBreakInTheAuditChain(t *testing.T) {
	dir, head := writtenAudit(t)
	known := Known{Head: head, Past: map[Chain]time.Time{}}
	for i, chain := range []Chain{{1}, {2}, head, {3}} {
		known.Past[chain] = time.Date(2026, 1, 1+i, 0, 0, 0, 0, time.UTC)
	}
	v, _ := Verify(dir, func(string) (Known, bool) { return known, true })
	if len(v.Breaks) != 2 || !strings.Contains(v.Breaks[0], "2026-01-02") || !strings.Contains(v.Breaks[1], "2026-01-04") {
		t.Errorf("the breaks are %q, want one up to January 2 and one on January 4", v.Breaks)
	}
}

func FuzzParseSyncPoint(f *testing.F) {
	f.Add(append(syncPoint{Position{"20260101T000000.000000000", 7}, Chain{1}}.encode(), "rest\n"...))
	f.Fuzz(func(t *testing.T, content []byte) {
		if p, ok := parseSyncPoint(content); ok {
			if again, _ := parseSyncPoint(p.encode()); again != p {
				t.Errorf("%+v is read back as %+v", p, again)
			}
		}
	})
}
