package outbox

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
)

var errCrashed = errors.New("the machine is gone")

// mortal is an in-memory disk that crashes at a chosen operation. File contents survive a crash as soon as they are written. The creation,
// renaming or removal of a file is certain to survive only after the directory is synced.
type mortal struct {
	stepsLeft int // the number of disk operations that succeed before the crash
	durable   map[string]*inode
	now       map[string]*inode
	pending   []func(map[string]*inode) // creations, renamings and removals of files since the directory was last synced
	// The function torn applies only the given number of bytes of the write that the crash interrupted, and returns that write's full length.
	// It is nil if the crash interrupted no write.
	torn func(part int) (whole int)
}

type inode struct{ data []byte }

func newMortal(steps int) *mortal {
	return &mortal{
		stepsLeft: steps,
		durable:   map[string]*inode{claimName: {}},
		now:       map[string]*inode{claimName: {}},
	}
}

// step counts one disk operation, and returns errCrashed once stepsLeft has run out. At the crash, it saves the function torn, so that the
// test can later apply a part of the interrupted write.
func (d *mortal) step(torn func(part int) int) error {
	switch d.stepsLeft {
	case -1:
		return errCrashed
	case 0:
		d.torn = torn
		d.stepsLeft = -1
		return errCrashed
	}
	d.stepsLeft--
	return nil
}

func (d *mortal) name(change func(map[string]*inode)) {
	change(d.now)
	d.pending = append(d.pending, change)
}

func (d *mortal) write(name string, data []byte) error {
	file := &inode{}
	err := d.step(func(part int) int {
		file.data = data[:min(part, len(data))]
		return len(data)
	})
	d.name(func(m map[string]*inode) { m[name] = file })
	if err == nil {
		file.data = data
	}
	return err
}

func (d *mortal) extend(name string, at int64, tail []byte) error {
	file := d.now[name]
	before := bytes.Clone(file.data[:at])
	err := d.step(func(part int) int {
		file.data = append(bytes.Clone(before), tail[:min(part, len(tail))]...)
		return len(tail)
	})
	if err == nil {
		file.data = append(before, tail...)
	}
	return err
}

func (d *mortal) rename(from, to string) error {
	if err := d.step(nil); err != nil {
		return err
	}
	d.name(func(m map[string]*inode) {
		if file, there := m[from]; there {
			delete(m, from)
			m[to] = file
		}
	})
	return nil
}

func (d *mortal) remove(name string) error {
	if err := d.step(nil); err != nil {
		return err
	}
	d.name(func(m map[string]*inode) { delete(m, name) })
	return nil
}

func (d *mortal) sync() error {
	if err := d.step(nil); err != nil {
		return err
	}
	d.durable = maps.Clone(d.now)
	d.pending = nil
	return nil
}

// remains yields every state that the disk may have after a power loss: any subset of the unsynced directory changes, combined with any
// part of the interrupted write. This includes the state after a mere kill of the process, in which nothing is lost.
func (d *mortal) remains(yield func(map[string]*inode)) {
	for chosen := range 1 << len(d.pending) {
		m := maps.Clone(d.durable)
		for i, change := range d.pending {
			if chosen>>i&1 == 1 {
				change(m)
			}
		}
		if d.torn == nil {
			yield(m)
			continue
		}
		whole := d.torn(0)
		for _, part := range []int{0, 1, 20, whole / 2, whole - 1, whole} {
			d.torn(part)
			yield(m)
		}
	}
}

// promises records, for one outbox entry, which operations the test has started, and which of them the outbox has reported as successful.
type promises struct {
	asked, confirmed struct{ mark, answer, drop bool }
}

// live takes two interleaved outbox entries through Mark, Answer and Drop until the disk crashes. It returns which operations succeeded.
func live(b *Box) [2]promises {
	var p [2]promises
	do := func(asked, confirmed *bool, operation func() error) {
		*asked = true
		*confirmed = operation() == nil
	}
	mark := func(n int) { do(&p[n].asked.mark, &p[n].confirmed.mark, func() error { return b.Mark(markOf(n)) }) }
	answer := func(n int) {
		do(&p[n].asked.answer, &p[n].confirmed.answer, func() error { return b.Answer(idOf(n), 1, answerOf(n)) })
	}
	drop := func(n int) { do(&p[n].asked.drop, &p[n].confirmed.drop, func() error { return b.Drop(idOf(n)) }) }
	for _, operation := range []func(){
		func() { mark(0) },
		func() { mark(1) },
		func() { answer(0) },
		func() { drop(0) },
		func() { answer(1) },
		func() { drop(1) },
	} {
		if operation(); b.disk.(*mortal).stepsLeft < 0 {
			break
		}
	}
	return p
}

func TestOutboxRecoversFromACrashAtEveryStep(t *testing.T) {
	states := 0
	for steps := 0; ; steps++ {
		b := open(t, t.TempDir())
		d := newMortal(steps)
		b.disk = d
		p := live(b)
		d.remains(func(left map[string]*inode) {
			states++
			checkRemains(t, fmt.Sprintf("crash after step %d", steps), left, p)
		})
		if p[1].confirmed.drop {
			break
		}
		if steps > 100 {
			t.Fatal("the operations did not finish within 100 steps")
		}
	}
	if states < 40 {
		t.Errorf("%d crash states were checked, want at least 40", states)
	}
}

func checkRemains(t *testing.T, when string, left map[string]*inode, all [2]promises) {
	t.Helper()
	dir := t.TempDir()
	for name, file := range left {
		ok(t, os.WriteFile(filepath.Join(dir, name), file.data, 0o600))
	}
	b := open(t, dir)
	defer b.Close()
	for n, p := range all {
		checkPromises(t, fmt.Sprintf("%s: attempt %d, %+v", when, n, p), b, n, p)
	}
	if names := namesIn(t, dir); len(names) != len(b.Entries()) {
		t.Errorf("%s: %d entries for the files %q, want one file each", when, len(b.Entries()), names)
	}
}

func checkPromises(t *testing.T, when string, b *Box, n int, p promises) {
	t.Helper()
	e, there := b.Get(idOf(n))
	switch {
	case e.Damaged:
		t.Errorf("%s: a crash left the entry corrupt", when)
	case there && !p.asked.mark:
		t.Errorf("%s: the entry exists although it was never marked", when)
	case there && p.confirmed.drop:
		t.Errorf("%s: the entry reappeared after a confirmed Drop", when)
	case !there && p.confirmed.mark && !p.asked.drop:
		t.Errorf("%s: a confirmed mark was lost", when)
	case there && e.Mark != markOf(n):
		t.Errorf("%s: the entry has a different mark: %+v", when, e)
	case e.Answered && !p.asked.answer:
		t.Errorf("%s: the entry has a response although none was stored", when)
	case !e.Answered && p.confirmed.answer && !p.asked.drop:
		t.Errorf("%s: a confirmed response was lost", when)
	}
	if e.Answered {
		sealed, err := b.Sealed(idOf(n))
		if err != nil || !bytes.Equal(sealed, answerOf(n)) {
			t.Errorf("%s: the stored response differs (err %v)", when, err)
		}
	}
}

// failing is a disk on which one chosen operation fails and all others succeed.
type failing struct {
	disk
	stepsLeft int
}

func (f *failing) step(do func() error) error {
	f.stepsLeft--
	if f.stepsLeft == -1 {
		return errCrashed
	}
	return do()
}

func (f *failing) write(name string, data []byte) error {
	return f.step(func() error { return f.disk.write(name, data) })
}

func (f *failing) extend(name string, at int64, tail []byte) error {
	return f.step(func() error { return f.disk.extend(name, at, tail) })
}

func (f *failing) rename(from, to string) error {
	return f.step(func() error { return f.disk.rename(from, to) })
}

func (f *failing) remove(name string) error {
	return f.step(func() error { return f.disk.remove(name) })
}

func (f *failing) sync() error { return f.step(f.disk.sync) }

func TestOutboxWriteReportsADiskErrorAndCanBeRetried(t *testing.T) {
	// Fail each of the six disk operations in turn: three in Box.Mark (write, rename, sync), one in Box.Answer, and two in Box.Drop (remove,
	// sync).
	for failAt := range 6 {
		t.Run(strconv.Itoa(failAt), func(t *testing.T) {
			b := open(t, t.TempDir())
			b.disk = &failing{disk: b.disk, stepsLeft: failAt}
			failures := 0
			for _, operation := range []func() error{
				func() error { return b.Mark(markOf(1)) },
				func() error { return b.Answer(idOf(1), 1, answerOf(1)) },
				func() error { return b.Drop(idOf(1)) },
			} {
				if err := operation(); err != nil {
					wantError(t, err, errCrashed)
					failures++
					ok(t, operation())
				}
			}
			if failures != 1 {
				t.Errorf("%d operations failed, want 1", failures)
			}
			if b = reopen(t, b); len(b.Entries()) != 0 || b.bytes != 0 {
				t.Errorf("entries = %+v, want none", b.Entries())
			}
		})
	}
}

// The test checks only the running process. If the final fsync fails, the attempt's file may reappear after a restart, which is harmless.
func TestFailureToRecordARefreshAttemptLeavesTheOutboxEmpty(t *testing.T) {
	for failAt := range 3 {
		b := open(t, t.TempDir())
		b.disk = &failing{disk: b.disk, stepsLeft: failAt}
		wantError(t, b.Mark(markOf(1)), errCrashed)
		wantError(t, b.Answer(idOf(1), 1, answerOf(1)), ErrUnknown)
		if b.bytes != 0 || len(b.Entries()) != 0 || len(namesIn(t, b.files.root.Name())) != 0 {
			t.Errorf("after a failure at step %d: %d bytes in the files %q, want an empty outbox", failAt, b.bytes, namesIn(t, b.files.root.Name()))
		}
	}
}

// halting is a disk that appends to a file successfully, but then returns an error as if the write had failed.
type halting struct{ disk }

func (h halting) extend(name string, at int64, tail []byte) error {
	return errors.Join(h.disk.extend(name, at, tail), errCrashed)
}

func TestResponseCanBeStoredAfterAFailedWrite(t *testing.T) {
	b := open(t, t.TempDir())
	ok(t, b.Mark(markOf(1)))
	real := b.disk
	b.disk = halting{real}
	wantError(t, b.Answer(idOf(1), 9, answerOf(1)), errCrashed)
	if e, _ := b.Get(idOf(1)); e.Answered {
		t.Errorf("entry after a failed write = %+v, want it without a response", e)
	}
	b.disk = real
	// The failed write has left a longer response in the file. Storing a shorter one must leave none of those bytes behind.
	ok(t, b.Answer(idOf(1), 8, answerOf(2)[:20]))
	if e, _ := reopen(t, b).Get(idOf(1)); !e.Answered || e.KeyID != 8 || e.Bytes != 20 {
		t.Errorf("got the entry %+v, want a response of 20 bytes under key 8", e)
	}
}

const killedDir = "SALLYPORT_TEST_OUTBOX"

// The test kills a process that uses an outbox, and checks that every write which the process confirmed is on disk.
func TestConfirmedWritesSurviveAKill(t *testing.T) {
	if dir := os.Getenv(killedDir); dir != "" {
		useUntilKilled(dir)
	}
	for round := range 3 {
		dir := t.TempDir()
		child := exec.Command(os.Args[0], "-test.run=^TestConfirmedWritesSurviveAKill$")
		child.Env = append(os.Environ(), killedDir+"="+dir)
		child.Stderr = os.Stderr
		out, err := child.StdoutPipe()
		ok(t, err)
		ok(t, child.Start())
		said := map[int]*promises{}
		lines := bufio.NewScanner(out)
		for n := 0; lines.Scan(); n++ {
			recordLine(t, said, lines.Text())
			if n == 100+77*round {
				ok(t, child.Process.Kill())
			}
		}
		if err := child.Wait(); err == nil {
			t.Fatal("the child process exited normally, want it killed")
		}
		b := open(t, dir)
		for n, p := range said {
			checkPromises(t, fmt.Sprintf("attempt %d, %+v", n, *p), b, n, *p)
		}
		for _, e := range b.Entries() {
			if e.Damaged {
				t.Errorf("the kill left a corrupt entry: %+v", e)
			}
		}
		t.Logf("%d attempts, %d entries", len(said), len(b.Entries()))
	}
}

// recordLine parses one line of the child process's output into the map said. The child prints a line before each outbox operation, and
// another once the operation has succeeded.
func recordLine(t *testing.T, said map[int]*promises, line string) {
	what, number, _ := strings.Cut(line, " ")
	n, err := strconv.Atoi(number)
	ok(t, err)
	if said[n] == nil {
		said[n] = &promises{}
	}
	p := said[n]
	switch what {
	case "marking":
		p.asked.mark = true
	case "marked":
		p.confirmed.mark = true
	case "answering":
		p.asked.answer = true
	case "answered":
		p.confirmed.answer = true
	case "dropping":
		p.asked.drop = true
	case "dropped":
		p.confirmed.drop = true
	default:
		t.Fatalf("unexpected line from the child process: %q", line)
	}
}

func useUntilKilled(dir string) {
	b, err := Open(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		panic(err)
	}
	var all sync.WaitGroup
	say := func(before, after string, n int, operation func() error) {
		fmt.Printf("%s %d\n", before, n)
		if err := operation(); err != nil {
			panic(err)
		}
		fmt.Printf("%s %d\n", after, n)
	}
	for w := range 8 {
		all.Go(func() {
			for n := w; ; n += 8 {
				say("marking", "marked", n, func() error { return b.Mark(markOf(n)) })
				say("answering", "answered", n, func() error { return b.Answer(idOf(n), 1, answerOf(n)) })
				if n%3 > 0 {
					say("dropping", "dropped", n, func() error { return b.Drop(idOf(n)) })
				}
			}
		})
	}
	all.Wait()
}
