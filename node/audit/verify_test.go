package audit

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// writtenAudit writes an audit log of three files with five records each. It returns the directory and the last
// hash of the log's hash chain.
func writtenAudit(t *testing.T) (dir string, head Chain) {
	t.Helper()
	dir = t.TempDir()
	for segment := range 3 {
		l := open(t, dir)
		if segment > 0 {
			l.markSegmentFull()
		}
		for i := range 5 {
			l.mustAppend(t, Record{ID: fmt.Sprint(segment, ".", i), Kind: auditrecord.KindUse, Agent: "A", Item: "chain\",\"chain\":\""})
		}
		var err error
		if head, err = l.Head(); err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return dir, head
}

func TestVerifyDetectsTampering(t *testing.T) {
	lines := func(change func([][]byte) [][]byte) func([]byte) []byte {
		return func(text []byte) []byte {
			return bytes.Join(change(slices.Collect(bytes.Lines(text))), nil)
		}
	}
	for name, c := range map[string]struct {
		segment int
		change  func([]byte) []byte // The function change tampers with the content of one log file. If it is nil, the file is deleted.
		says    string
	}{
		"as written":       {1, func(b []byte) []byte { return b }, ""},
		"a flipped bit":    {1, func(b []byte) []byte { b[len(b)/2] ^= 1; return b }, "0 does not follow"},
		"a record less":    {0, lines(func(l [][]byte) [][]byte { return slices.Delete(l, 2, 3) }), "0.3 does not follow"},
		"the first gone":   {0, lines(func(l [][]byte) [][]byte { return l[1:] }), "0.1 does not follow"},
		"two swapped":      {2, lines(func(l [][]byte) [][]byte { l[1], l[2] = l[2], l[1]; return l }), "2.2 does not follow"},
		"a record twice":   {2, lines(func(l [][]byte) [][]byte { return slices.Insert(l, 2, l[1]) }), "2.1 does not follow"},
		"the end cut off":  {2, lines(func(l [][]byte) [][]byte { return l[:4] }), "reported to the cluster is missing"},
		"a segment less":   {1, nil, "2.0 does not follow"},
		"the last is gone": {2, nil, "reported to the cluster is missing"},
	} {
		dir, head := writtenAudit(t)
		names, _ := filepath.Glob(filepath.Join(dir, "*.jsonl"))
		if c.change == nil {
			if err := os.Remove(names[c.segment]); err != nil {
				t.Fatal(err)
			}
		} else {
			text, err := os.ReadFile(names[c.segment])
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(names[c.segment], c.change(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		v, err := Verify(dir, func(node string) (Known, bool) { return Known{Head: head}, node == "n1" })
		if c.says == "" {
			if err != nil || v.Records != 15 || v.Proven != 15 || v.Node != "n1" || v.Cut != 0 {
				t.Errorf("%s: Verify = %+v, %v; want 15 proven records of n1", name, v, err)
			}
			continue
		}
		if !errors.Is(err, ErrTampered) || !strings.Contains(err.Error(), strings.TrimPrefix(c.says, "0 ")) {
			t.Errorf("%s: %+v, %v, want %q", name, v, err, c.says)
		}
	}
}

// An intruder with access to a node's disk can replace its audit log with a forgery that has a consistent hash chain. Verify must detect
// that from the hash that the cluster has stored.
func TestVerifyDetectsARewrittenLog(t *testing.T) {
	_, head := writtenAudit(t)
	forged := t.TempDir()
	l := open(t, forged)
	for i := range 15 {
		l.mustAppend(t, Record{ID: fmt.Sprint(i), Kind: auditrecord.KindUse, Agent: "B"})
	}
	if _, err := Verify(forged, func(string) (Known, bool) { return Known{Head: head}, true }); !errors.Is(err, ErrTampered) {
		t.Errorf("Verify of a forged log = %v, want ErrTampered", err)
	}
	if _, err := Verify(forged, func(string) (Known, bool) { return Known{}, false }); !errors.Is(err, ErrTampered) {
		t.Errorf("Verify of an unknown node's log = %v, want ErrTampered", err)
	}
}

func TestVerifyAcceptsAnEmptyAuditLogOnlyFromANewNode(t *testing.T) {
	const segment, signed = "20260101T000000.000000000.jsonl", `{"chain":"%s","node":"%s"}`
	first, other := firstChain("n1"), Chain{1}
	fresh := fmt.Sprintf(signed, first, "n1")
	type files map[string]string
	for name, c := range map[string]struct {
		files  files
		told   Chain
		says   string // The field says is part of the expected error message, or empty if Verify must succeed.
		tamper bool
	}{
		"a fresh node":              {files{segment: "", startFile: fresh}, first, "", false},
		"one that has crashed":      {files{segment: `{"time":"20`, startFile: fresh}, first, "", false},
		"records were removed":      {files{segment: "", startFile: fresh}, other, "reported to the cluster is missing", true},
		"and the beginning changed": {files{segment: "", startFile: fmt.Sprintf(signed, other, "n1")}, other, "the beginning is missing", true},
		"an unknown node":           {files{segment: "", startFile: fmt.Sprintf(signed, other, "n2")}, first, "never reported", true},
		"no segments":               {files{startFile: fresh}, first, "all segments (*.jsonl) are missing", true},
		"of an older version":       {files{segment: ""}, first, "does not name its node", false},
		"an empty directory":        {nil, first, "is empty", false},
		"another directory":         {files{"node.key": "x"}, first, "is not an audit log", false},
		"lines of something else":   {files{segment: "{}\n"}, first, "no line in its segments is a record", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range c.files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			v, err := Verify(dir, func(node string) (Known, bool) { return Known{Head: c.told}, node == "n1" })
			if c.says == "" {
				if err != nil || v.Node != "n1" || v.Records != 0 {
					t.Errorf("Verify = %+v, %v; want no records of n1", v, err)
				}
			} else if err == nil || !strings.Contains(err.Error(), c.says) || errors.Is(err, ErrTampered) != c.tamper {
				t.Errorf("err = %v, want it to contain %q", err, c.says)
			}
		})
	}
}

func TestAuditRecordsCountAsVerifiedOnlyOnceTheClusterHasTheirHash(t *testing.T) {
	dir, _ := writtenAudit(t)
	v, err := Verify(dir, func(string) (Known, bool) { return Known{Head: firstChain("n1")}, true })
	if err != nil || v.Records != 15 || v.Proven != 0 {
		t.Errorf("Verify = %+v, %v; want 15 records, none proven", v, err)
	}
}

// A crash can cut off the last audit record at any byte. After a restart and another append, Verify must not report that as tampering.
func TestVerifyDoesNotReportATruncatedLastRecordAsTampering(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir)
	l.mustAppend(t, Record{ID: "1"})
	whole := l.size
	l.mustAppend(t, Record{ID: "2"})
	full, path := l.size, l.file.Name()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for at := whole; at < full; at++ {
		if err := errors.Join(os.WriteFile(path, text[:at], 0o600), os.Remove(l.runningPath())); err != nil {
			t.Fatal(err)
		}
		again := open(t, dir)
		again.mustAppend(t, Record{ID: "3"})
		head, err := again.Head()
		if err != nil {
			t.Fatal(err)
		}
		cut := 1
		if at == whole {
			cut = 0
		}
		if v, err := Verify(dir, func(string) (Known, bool) { return Known{Head: head}, true }); err != nil || v.Records != 2 || v.Proven != 2 ||
			v.Cut != cut {
			t.Fatalf("truncated at byte %d of %d: Verify = %+v, %v, want 2 proven records and Cut = %v", at, full, v, err, cut)
		}
	}
}

// After an intruder has rewritten a node's audit log, the node reports the forged log's latest hash to the cluster. Verify must still
// detect the forgery, because the hashes that the node reported earlier are missing from the log.
func TestVerifyUsesEarlierHashesToDetectARewrittenAuditLog(t *testing.T) {
	_, told := writtenAudit(t)
	anew, head := writtenAudit(t)
	// This is the hash that a node reports while its audit log is still empty. No record has it, but Verify must accept it.
	empty := firstChain("n1")
	known := Known{Head: head, Past: map[Chain]time.Time{empty: time.Unix(1_700_000_000, 0)}}
	if _, err := Verify(anew, func(string) (Known, bool) { return known, true }); err != nil {
		t.Errorf("Verify against the head of the then empty log failed: %v", err)
	}
	known.Past[told] = time.Unix(1_800_000_000, 0)
	if _, err := Verify(anew, func(string) (Known, bool) { return known, true }); !errors.Is(err, ErrTampered) ||
		!strings.Contains(err.Error(), "2027-01-15") {
		t.Errorf("Verify = %v, want tampering reported at 2027-01-15", err)
	}
	l := open(t, anew)
	for chain, want := range map[Chain]bool{head: true, empty: true, told: false} {
		if found, err := l.Has(t.Context(), chain); found != want || err != nil {
			t.Errorf("Has = %v, %v, want %v", found, err, want)
		}
	}
}

func TestVerifyDetectsAnEmptiedLog(t *testing.T) {
	dir, head := writtenAudit(t)
	names, _ := filepath.Glob(filepath.Join(dir, "*.jsonl"))
	for _, name := range names {
		if err := os.Truncate(name, 0); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Verify(dir, func(string) (Known, bool) { return Known{Head: head}, true }); !errors.Is(err, ErrTampered) {
		t.Errorf("Verify = %v, want ErrTampered", err)
	}
}

// After the clock is set back, a new audit log file must still sort last. Otherwise Compress would take it for an old file while
// it is still being written.
func TestAuditRecordsStayInWriteOrderAfterTheClockIsSetBack(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir)
	l.mustAppend(t, Record{ID: "1"})
	l.now = func() time.Time { return time.Now().Add(-48 * time.Hour) }
	l.markSegmentFull()
	l.mustAppend(t, Record{ID: "2"})
	if err := l.Compress(); err != nil {
		t.Fatal(err)
	}
	l.mustAppend(t, Record{ID: "3"})
	if got := fmt.Sprint(ids(t, l, Filter{})); got != "[1 2 3]" {
		t.Errorf("records = %s, want [1 2 3]", got)
	}
}

func TestVerifyDetectsTamperingDisguisedAsRetention(t *testing.T) {
	_, lost := writtenAudit(t)
	dir, head := writtenAudit(t)
	now, day := time.Now(), 24*time.Hour
	deletedUpTo := func(d time.Duration) auditrecord.Deletion { return auditrecord.Deletion{Time: now, Before: now.Add(d)} }
	for name, c := range map[string]struct {
		known Known
		want  string
	}{
		"older hash":              {Known{Deleted: map[Chain]time.Time{lost: time.Unix(1, 0)}}, ""},
		"hash of the log's time":  {Known{Deleted: map[Chain]time.Time{lost: now.Add(time.Hour)}}, "rewritten"},
		"deletion after a day":    {Known{YoungestDeletion: deletedUpTo(-day + time.Minute)}, ""},
		"deletion after 23 hours": {Known{YoungestDeletion: deletedUpTo(-day + time.Hour)}, "deleted before their time"},
	} {
		c.known.Head = head
		_, err := Verify(dir, func(string) (Known, bool) { return c.known, true })
		if (err == nil) != (c.want == "") || (err != nil && (!errors.Is(err, ErrTampered) || !strings.Contains(err.Error(), c.want))) {
			t.Errorf("%s: Verify = %v, want %q", name, err, c.want)
		}
	}
}

func TestVerifyContinuesAfterAReadError(t *testing.T) {
	// The cases name files by number: 0 to 2 are the audit log files, and 3 is the file that records where the hash chain starts.
	const start = 3
	changed := func(text []byte) []byte { return bytes.Replace(text, []byte(`"2.2"`), []byte(`"2.x"`), 1) }
	truncated := func(text []byte) []byte { return bytes.Join(slices.Collect(bytes.Lines(text))[:4], nil) }
	// Make a file unreadable by replacing it with a symlink loop or a directory. File permissions would have no
	// effect if the test runs as root.
	for fault, replace := range map[string]func(path string) error{
		"open": func(path string) error { return os.Symlink(path, path) },
		"read": func(path string) error { return os.Mkdir(path, 0o700) },
	} {
		for name, c := range map[string]struct {
			unread          []int
			changeLast      func([]byte) []byte
			changeKnown     func(k *Known, chains []Chain)
			records, proven int
			wantBreak       string
		}{
			"the first":       {unread: []int{0}, records: 10, proven: 9},
			"the second":      {unread: []int{1}, records: 10, proven: 4},
			"the last":        {unread: []int{2}, records: 10},
			"all":             {unread: []int{0, 1, 2}},
			"the start file":  {unread: []int{start}, records: 15, proven: 14},
			"a later change":  {unread: []int{0}, changeLast: changed, records: 10, proven: 2, wantBreak: "2.x does not follow"},
			"a truncated end": {unread: []int{0}, changeLast: truncated, records: 9, wantBreak: "the log was truncated"},
			"a later rewrite": {
				unread: []int{0}, records: 10, proven: 9, wantBreak: "the log was rewritten",
				changeKnown: func(k *Known, _ []Chain) { k.Past[firstChain("gone")] = time.Unix(9, 0) },
			},
			"an unread start": {
				unread: []int{0}, records: 10, proven: 9, changeKnown: func(k *Known, chains []Chain) { k.Start = chains[0] },
			},
			"a missing start": {
				unread: []int{1}, records: 10, proven: 4, wantBreak: "the beginning is missing",
				changeKnown: func(k *Known, _ []Chain) { k.Start = firstChain("gone") },
			},
		} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				dir, head := writtenAudit(t)
				paths, _ := filepath.Glob(filepath.Join(dir, "*.jsonl"))
				var chains []Chain
				for i, path := range paths {
					text, err := os.ReadFile(path)
					succeeds(t, err)
					for line := range bytes.Lines(text) {
						chain, _ := lastOf(line)
						chains = append(chains, chain)
					}
					if i == 2 && c.changeLast != nil {
						succeeds(t, os.WriteFile(path, c.changeLast(text), 0o600))
					}
				}
				known := Known{Head: head, Past: map[Chain]time.Time{}}
				for _, i := range []int64{2, 7, 11} {
					known.Past[chains[i]] = time.Unix(i, 0)
				}
				if c.changeKnown != nil {
					c.changeKnown(&known, chains)
				}
				paths = append(paths, filepath.Join(dir, startFile))
				for _, i := range c.unread {
					succeeds(t, errors.Join(os.Remove(paths[i]), replace(paths[i])))
				}
				v, err := Verify(dir, func(string) (Known, bool) { return known, true })
				for _, i := range c.unread {
					if err == nil || !strings.Contains(err.Error(), filepath.Base(paths[i])) {
						t.Fatalf("Verify = %v, want an error that names %s", err, paths[i])
					}
				}
				if errors.Is(err, ErrTampered) != (c.wantBreak != "") || len(v.Breaks) > 1 || !strings.Contains(err.Error(), c.wantBreak) {
					t.Errorf("Verify = %v, want only the break %q", err, c.wantBreak)
				}
				if v.Records != c.records || v.Proven != c.proven {
					t.Errorf("Verify proved %d of %d records, want %d of %d", v.Proven, v.Records, c.proven, c.records)
				}
			})
		}
	}
}
