package revocation

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fakeEvent returns a well-formed revocation of the token "token-N", with a dummy signature.
func fakeEvent(n int) Event {
	return Event{
		Revocation: raftfsm.Revocation{
			ID: fmt.Sprint("rv-", n), Kind: raftfsm.RevokeToken, Subject: fmt.Sprint("token-", n), Origin: "a", OriginIndex: 1,
		},
		Time: int64(n) + 1, Chain: [][]byte{{1}}, Signature: []byte{2},
	}
}

func ofKind(e Event, kind raftfsm.SubjectKind, subject string) Event {
	e.Revocation.Kind, e.Revocation.Subject = kind, subject
	return e
}

func open(t testing.TB, dir string) *Pending {
	t.Helper()
	p, err := Open(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func add(t testing.TB, p *Pending, e Event) {
	t.Helper()
	if added, err := p.Add(e); !added || err != nil {
		t.Fatalf("Add(%v) = %v, %v, want true, nil", e.Revocation.ID, added, err)
	}
}

func blocksSubject(p *Pending, kind raftfsm.SubjectKind, id string) bool {
	_, ok := (*p.PendingSubjects())[raftfsm.Subject{Kind: kind, ID: id}]
	return ok
}

// blocksToken reports whether the revocation of a token or its agent is pending.
func blocksToken(p *Pending, token, agent string) bool {
	return blocksSubject(p, raftfsm.RevokeToken, token) || blocksSubject(p, raftfsm.RevokeAgent, agent)
}

func TestPendingRevocationsBlockTheirSubjectsAcrossRestarts(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "revocations")
	p := open(t, dir)
	add(t, p, ofKind(fakeEvent(1), raftfsm.RevokeToken, "t1"))
	add(t, p, ofKind(fakeEvent(2), raftfsm.RevokeAgent, "a1"))
	add(t, p, ofKind(fakeEvent(3), raftfsm.RevokeCredential, "crm:gateway"))
	for range 2 {
		for _, test := range []struct {
			what      string
			got, want bool
		}{
			{"a revoked token", blocksToken(p, "t1", "a2"), true},
			{"a token of a revoked agent", blocksToken(p, "t2", "a1"), true},
			{"another token", blocksToken(p, "t2", "a2"), false},
			{"an agent named like a token", blocksToken(p, "a1", "t1"), false},
			{"an admin token", blocksToken(p, "t1", ""), true},
			{"another admin token", blocksToken(p, "t2", ""), false},
			{"a revoked credential", blocksSubject(p, raftfsm.RevokeCredential, "crm:gateway"), true},
			{"another credential", blocksSubject(p, raftfsm.RevokeCredential, "t1"), false},
		} {
			if test.got != test.want {
				t.Errorf("%s: refused %v, want %v", test.what, test.got, test.want)
			}
		}
		p = open(t, dir) // Reopen the directory, so that the second iteration checks the revocations as loaded from disk.
	}
	if got := p.List(); len(got) != 3 || got[0].Time != 2 || got[2].Time != 4 ||
		!reflect.DeepEqual(got[0], ofKind(fakeEvent(1), raftfsm.RevokeToken, "t1")) {
		t.Errorf("list after a restart, want the three events unchanged, oldest first: %+v", got)
	}
}

func TestTokenIsUnblockedOnlyWhenAllItsPendingRevocationsAreDropped(t *testing.T) {
	dir := t.TempDir()
	p := open(t, dir)
	add(t, p, fakeEvent(1))
	second := ofKind(fakeEvent(2), raftfsm.RevokeToken, "token-1")
	add(t, p, second)
	changed := p.Changed()
	if err := p.Drop("rv-1"); err != nil {
		t.Fatal(err)
	}
	select {
	case <-changed:
	default:
		t.Error("Changed did not fire after Drop")
	}
	if !blocksToken(p, "token-1", "") {
		t.Error("the subject was unblocked although another of its revocations is pending")
	}
	for range 2 { // Drop the same revocation twice, to check that the second call is harmless.
		if err := p.Drop("rv-2"); err != nil {
			t.Fatal(err)
		}
	}
	if blocksToken(p, "token-1", "") || len(p.List()) != 0 {
		t.Error("the subject is still blocked or listed after all its revocations were dropped")
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 0 {
		t.Errorf("remaining files = %v (err %v), want none", files, err)
	}
	add(t, p, fakeEvent(1)) // A revocation that was dropped must be stored on disk again when it is added again.
	if !blocksToken(open(t, dir), "token-1", "") {
		t.Error("a revocation that was added again did not survive a restart")
	}
}

func TestAddingAPendingRevocationIsIdempotent(t *testing.T) {
	p := open(t, t.TempDir())
	var told []string
	stop := p.Added(func(r raftfsm.Revocation) {
		if !blocksToken(p, r.Subject, "") {
			t.Error("the watcher was called before the revocation took effect")
		}
		told = append(told, r.ID)
	})
	add(t, p, fakeEvent(1))
	changed := p.Changed()
	if added, err := p.Add(fakeEvent(1)); added || err != nil {
		t.Errorf("adding the same event again = %v, %v, want false, nil", added, err)
	}
	relayed := fakeEvent(1)
	// The same revocation may arrive from another node with a different certificate chain. It must still count as a duplicate.
	relayed.Chain = [][]byte{{1}, {2}}
	if added, err := p.Add(relayed); added || err != nil {
		t.Errorf("adding the same event from another relay = %v, %v, want false, nil", added, err)
	}
	select {
	case <-changed:
		t.Error("Changed fired although nothing changed")
	default:
	}
	if _, err := p.Add(ofKind(fakeEvent(1), raftfsm.RevokeAgent, "a1")); !errors.Is(err, ErrConflict) {
		t.Errorf("another revocation of that id: %v, want ErrConflict", err)
	}
	if blocksToken(p, "", "a1") {
		t.Error("the conflicting revocation is in force")
	}
	stop()
	add(t, p, fakeEvent(2))
	if !reflect.DeepEqual(told, []string{"rv-1"}) {
		t.Errorf("the watcher was called for %v, want rv-1 once", told)
	}
	bad := fakeEvent(3)
	bad.Revocation.ID = "../../etc/passwd"
	if _, err := p.Add(bad); err == nil {
		t.Error("Add accepted an id that is a path")
	}
}

func TestAddRefusesNewRevocationsAtThePendingLimit(t *testing.T) {
	dir := t.TempDir()
	p := open(t, dir)
	var all sync.WaitGroup
	for part := range 20 {
		all.Go(func() {
			for n := part; n < maxPending; n += 20 {
				if added, err := p.Add(fakeEvent(n)); !added || err != nil {
					t.Errorf("Add(%v) = %v, %v, want true, nil", n, added, err)
				}
			}
		})
	}
	all.Wait()
	_, err := p.Add(fakeEvent(maxPending))
	if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "quorum") {
		t.Errorf("got %v, want ErrFull that says what to do", err)
	}
	if blocksToken(p, fmt.Sprint("token-", maxPending), "") {
		t.Error("a revocation that was refused at the limit is enforced")
	}
	if added, err := p.Add(fakeEvent(7)); added || err != nil {
		t.Errorf("adding a known event at the limit = %v, %v, want false, nil", added, err)
	}
	p = open(t, dir)
	if n := len(p.List()); n != maxPending {
		t.Errorf("%d revocations are pending after a restart, want %d", n, maxPending)
	}
	if err := p.Drop("rv-0"); err != nil {
		t.Fatal(err)
	}
	add(t, p, fakeEvent(maxPending))
}

func TestCorruptPendingRevocationFilesAreReportedAndSetAside(t *testing.T) {
	dir := t.TempDir()
	p := open(t, dir)
	for n := range 8 {
		add(t, p, fakeEvent(n))
	}
	file := func(n int) string { return filepath.Join(dir, fmt.Sprintf("rv-%d.revocation", n)) }
	whole, err := os.ReadFile(file(0))
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(whole)
	flipped[len(flipped)/3] ^= 4
	for path, data := range map[string][]byte{
		file(1):                                 nil,
		file(2):                                 whole[:len(whole)-1],
		file(3):                                 whole[:10],
		file(4):                                 flipped,
		file(5):                                 whole, // The content is intact, but does not match the revocation ID in the file name.
		file(6):                                 bytes.Repeat([]byte{7}, 1<<20),
		file(9) + ".new":                        whole[:20], // This imitates the temporary file of a write that a crash interrupted.
		filepath.Join(dir, "notes.txt"):         []byte("not ours"),
		filepath.Join(dir, "rv-8.revocation.x"): []byte("not ours"),
	} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(file(8), 0o700); err != nil {
		t.Fatal(err)
	}

	var report bytes.Buffer
	p, err = Open(dir, slog.New(slog.NewTextHandler(&report, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if got := p.List(); len(got) != 2 || got[0].Revocation.ID != "rv-0" || got[1].Revocation.ID != "rv-7" {
		t.Errorf("read %+v, want rv-0 and rv-7", got)
	}
	for n := 1; n < 9; n++ {
		if n == 7 {
			continue
		}
		if _, err := os.Stat(file(n) + damagedSuffix); err != nil {
			t.Errorf("the corrupt file was not renamed: %v", err)
		}
		if id := fmt.Sprint("revocation=rv-", n); !strings.Contains(report.String(), id) {
			t.Errorf("the log does not report the corrupt file of %s", id)
		}
	}
	if _, err := os.Stat(file(9) + durable.Suffix); err == nil {
		t.Error("the half-written file was not removed")
	}
	// A revocation whose file was corrupt must be stored again when another node resends it.
	add(t, p, fakeEvent(1))
	if !blocksToken(open(t, dir), "token-1", "") {
		t.Error("a revocation that was added again did not survive a restart")
	}
}

func TestOpeningPendingRevocationsFailsIfThePathIsNotADirectory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "revocations")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("got %v, want an error that names %s", err, path)
	}
}

// Several goroutines add the same revocation, and only one writes its file. None may return before that file is on disk.
func TestAddingARevocationConcurrentlyReturnsOnlyOnceItIsOnDisk(t *testing.T) {
	dir := t.TempDir()
	p := open(t, dir)
	var all sync.WaitGroup
	for n := range 20 {
		for range 4 {
			all.Go(func() {
				if _, err := p.Add(fakeEvent(n)); err != nil {
					t.Error(err)
				}
				if _, err := read(filepath.Join(dir, fmt.Sprintf("rv-%d.revocation", n))); err != nil {
					t.Errorf("confirmed, but not on disk: %v", err)
				}
			})
		}
	}
	all.Wait()
}

// However concurrent calls to Add and Drop interleave, a revocation must have a file on disk exactly when it is pending in memory.
func TestConcurrentChangesToPendingRevocationsKeepMemoryAndDiskConsistent(t *testing.T) {
	dir := t.TempDir()
	p := open(t, dir)
	for range 100 {
		var all sync.WaitGroup
		for range 2 {
			all.Go(func() {
				if _, err := p.Add(fakeEvent(1)); err != nil {
					t.Error(err)
				}
			})
			all.Go(func() {
				if err := p.Drop("rv-1"); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if here, kept := len(p.List()), len(open(t, dir).List()); here != kept {
			t.Fatalf("%d revocations are in memory and %d on disk, want the same number", here, kept)
		}
	}
}

// A committed revocation enters the replicated state and leaves the pending list. A concurrent request must always find it in one of them,
// or the revoked token would be accepted.
func TestTokenStaysRefusedWhileItsRevocationGoesFromPendingToCommitted(t *testing.T) {
	w := newWorld(t)
	m := w.nodes["b"]
	stop := make(chan struct{})
	var readers sync.WaitGroup
	refused := make(chan struct{})
	for range 2 {
		readers.Go(func() {
			<-refused
			for {
				if !m.refusesToken(theToken, theAgent) {
					t.Error("the revoked token was accepted while the commit was applied")
					return
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	e := w.nodes["a"].sign(raftfsm.RevokeToken, theToken)
	if err := m.sender.Receive(e, m.verify); err != nil {
		t.Fatal(err)
	}
	close(refused)
	if res := w.commit(&raftfsm.Revoke{Time: e.Time, Revocation: e.Revocation}, raftfsm.RequestID{}); res.Err != nil {
		t.Fatal(res.Err)
	}
	changed := m.pending.Changed()
	w.replicate()
	if len(m.pending.List()) > 0 {
		<-changed
	}
	close(stop)
	readers.Wait()
}

func BenchmarkToken(b *testing.B) {
	p := open(b, b.TempDir())
	for n := range 100 {
		add(b, p, fakeEvent(n))
	}
	b.ReportAllocs()
	for b.Loop() {
		if blocksToken(p, "another", theAgent) {
			b.Fatal("a token without a revocation was refused")
		}
	}
}
