package outbox

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

// filled returns the directory of a closed outbox, in which attempt 1 has a response and attempt 2 has none.
func filled(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "outbox")
	b := open(t, dir)
	ok(t, b.Mark(markOf(1)))
	ok(t, b.Answer(idOf(1), 5, answerOf(1)))
	ok(t, b.Mark(markOf(2)))
	ok(t, b.Close())
	return dir
}

func namesIn(t testing.TB, dir string) []string {
	t.Helper()
	list, err := os.ReadDir(dir)
	ok(t, err)
	var names []string
	for _, f := range list {
		if f.Name() != claimName {
			names = append(names, f.Name())
		}
	}
	return names
}

// Even a corrupt outbox file shows that a refresh token may have been sent. So its entry must survive restarts until it is deleted with
// Drop.
func TestRefreshAttemptWithACorruptRecordIsAssumedToHaveBeenSent(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"torn":      func(path string) error { return os.Truncate(path, 100) },
		"empty":     func(path string) error { return os.Truncate(path, 0) },
		"flipped":   flip,
		"another's": func(path string) error { return replaceBy(path, filepath.Join(filepath.Dir(path), fileName(idOf(2)))) },
		"too long":  func(path string) error { return os.Truncate(path, 1<<30) },
		"a link": func(path string) error {
			return replace(path, func() error { return os.Symlink(fileName(idOf(2)), path) })
		},
		"a pipe":       func(path string) error { return replace(path, func() error { return syscall.Mkfifo(path, 0o600) }) },
		"a directory":  func(path string) error { return replace(path, func() error { return os.Mkdir(path, 0o700) }) },
		"aside before": func(path string) error { return os.Rename(path, path+asideSuffix) },
		"aside twice":  func(path string) error { return os.WriteFile(path+asideSuffix, nil, 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filled(t)
			path := filepath.Join(dir, fileName(idOf(1)))
			ok(t, damage(path))
			if name == "aside twice" {
				ok(t, flip(path))
			}
			kept := len(namesIn(t, dir))
			b := open(t, dir)
			for range 2 {
				want := []Entry{{Mark: Mark{Attempt: idOf(1)}, Damaged: true}, {Mark: markOf(2)}}
				if !slices.Equal(b.Entries(), want) {
					t.Fatalf("entries %+v, want %+v", b.Entries(), want)
				}
				wantError(t, b.Mark(markOf(1)), ErrMarked)
				wantError(t, b.Answer(idOf(1), 1, answerOf(1)), ErrDamaged)
				_, err := b.Sealed(idOf(1))
				wantError(t, err, ErrDamaged)
				if len(answerKeys(b)) != 0 {
					t.Errorf("key ids in use = %d, want none", answerKeys(b))
				}
				if names := namesIn(t, dir); len(names) != kept || slices.Contains(names, fileName(idOf(1))) {
					t.Errorf("files = %q, want %d without the corrupt file's original name", names, kept)
				}
				b = reopen(t, b)
			}
			ok(t, b.Drop(idOf(1)))
			if names := namesIn(t, dir); !slices.Equal(names, []string{fileName(idOf(2))}) {
				t.Errorf("files after Drop = %q, want only that of attempt 2", names)
			}
		})
	}
}

func TestOutboxOfALaterFormatIsRefusedAndLeftUnchanged(t *testing.T) {
	for name, c := range map[string]struct{ old, new, says string }{
		"the format":           {"outbox 1\n", "outbox 2\n", "(format 2; this version knows 1)"},
		"a field of a mark":    {`{"attempt"`, `{"new":1,"attempt"`, "the header"},
		"a field of an answer": {`{"key"`, `{"new":1,"key"`, "the stored response"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filled(t)
			path := filepath.Join(dir, fileName(idOf(1)))
			whole, err := os.ReadFile(path)
			ok(t, err)
			// Edit the file to look like a later format. Then recompute both checksums, of the request's record and of the whole file, so that the
			// file does not count as corrupt.
			text := strings.Replace(string(whole[:len(whole)-sha256.Size]), c.old, c.new, 1)
			mark, rest, _ := strings.Cut(text, `"}`+"\n")
			mark += `"}` + "\n"
			ok(t, os.WriteFile(path, sealedWith(string(sealedWith(mark))+rest[sha256.Size:]), 0o600))
			// Add a corrupt file, which Open would normally rename. That reveals whether Open changes the directory before it refuses it.
			ok(t, os.WriteFile(filepath.Join(dir, fileName(idOf(2))), nil, 0o600))
			ok(t, os.WriteFile(filepath.Join(dir, "foreign"), nil, 0o600))
			before := namesIn(t, dir)
			_, err = Open(dir, slog.New(slog.DiscardHandler))
			wantError(t, err, format.ErrVersion)
			if !strings.Contains(err.Error(), fileName(idOf(1))) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("err = %v, want it to name the file and contain %q", err, c.says)
			}
			if after := namesIn(t, dir); !slices.Equal(after, before) {
				t.Errorf("files = %q, want them unchanged: %q", after, before)
			}
			ok(t, flip(path))
			if e, _ := open(t, dir).Get(idOf(1)); !e.Damaged {
				t.Errorf("entry of a corrupt file of a later format = %+v, want it marked as corrupt", e)
			}
		})
	}
}

func flip(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	data[len(magic)+20] ^= 1
	return os.WriteFile(path, data, 0o600)
}

func replaceBy(path, other string) error {
	data, err := os.ReadFile(other)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}

func replace(path string, by func() error) error {
	if err := os.Remove(path); err != nil {
		return err
	}
	return by()
}

func TestFileCorruptedWhileTheOutboxIsOpenIsDetected(t *testing.T) {
	dir := filled(t)
	b := open(t, dir)
	ok(t, flip(filepath.Join(dir, fileName(idOf(1)))))
	_, err := b.Sealed(idOf(1))
	wantError(t, err, ErrDamaged)
	ok(t, replaceBy(filepath.Join(dir, fileName(idOf(1))), filepath.Join(dir, fileName(idOf(2)))))
	_, err = b.Sealed(idOf(1))
	wantError(t, err, ErrDamaged)
	ok(t, os.Remove(filepath.Join(dir, fileName(idOf(1)))))
	_, err = b.Sealed(idOf(1))
	wantError(t, err, fs.ErrNotExist)
}

// A truncated or corrupt response in the outbox is discarded, but the record that its token request was sent must remain.
func TestTokenRequestWhoseStoredResponseIsCorruptStillCountsAsSent(t *testing.T) {
	for name, damage := range map[string]func(path string, size int64) error{
		"torn": func(path string, size int64) error { return os.Truncate(path, size-1) },
		"zeroed": func(path string, size int64) error {
			return errors.Join(os.Truncate(path, size-50), os.Truncate(path, size))
		},
		"longer": func(path string, size int64) error { return os.Truncate(path, size+1) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filled(t)
			path := filepath.Join(dir, fileName(idOf(1)))
			st, err := os.Stat(path)
			ok(t, err)
			ok(t, damage(path, st.Size()))
			b := open(t, dir)
			if e, _ := b.Get(idOf(1)); e != (Entry{Mark: markOf(1)}) || len(answerKeys(b)) != 0 {
				t.Fatalf("entry = %+v, want only the mark", e)
			}
			ok(t, b.Answer(idOf(1), 6, answerOf(3)))
			before := b.bytes
			b = reopen(t, b)
			if e, _ := b.Get(idOf(1)); !e.Answered || e.KeyID != 6 || b.bytes != before {
				t.Errorf("entry after a second Answer = %+v, want a response under key 6 and the same size", e)
			}
		})
	}
}

func TestOutboxPrefersARestoredFileToItsQuarantinedCorruptCopy(t *testing.T) {
	dir := filled(t)
	path := filepath.Join(dir, fileName(idOf(1)))
	good, err := os.ReadFile(path)
	ok(t, err)
	ok(t, flip(path))
	b := open(t, dir)
	ok(t, os.WriteFile(path, good, 0o600))
	b = reopen(t, b)
	if e, _ := b.Get(idOf(1)); e.Damaged || !e.Answered || e.Mark != markOf(1) {
		t.Errorf("entry = %+v, want the restored file's mark and response", e)
	}
	ok(t, b.Drop(idOf(1)))
	if names := namesIn(t, dir); !slices.Equal(names, []string{fileName(idOf(2))}) {
		t.Errorf("files after Drop = %q, want only that of attempt 2", names)
	}
}

func TestUnrecognizedFilesInTheOutboxAreQuarantined(t *testing.T) {
	dir := filled(t)
	foreign := []string{
		"notes.txt", "lost+found", idOf(3), fileName("A" + idOf(3)[1:]), fileName(idOf(3)) + ".bak", "." + fileName(idOf(3)), "x.aside.y",
	}
	for _, name := range foreign {
		ok(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600))
	}
	// The outbox renames unknown files by adding a suffix. That is impossible for a name of the maximum length, and Open must still succeed.
	long := strings.Repeat("n", 255)
	ok(t, os.WriteFile(filepath.Join(dir, long), nil, 0o600))
	b := open(t, dir)
	b = reopen(t, b)
	if list := b.Entries(); len(list) != 2 || !list[0].Answered {
		t.Errorf("entries = %+v, want 2, the first with a response", list)
	}
	for _, name := range foreign {
		if data, err := os.ReadFile(filepath.Join(dir, name+asideSuffix)); err != nil || string(data) != name {
			t.Errorf("the unrecognized file %s was not set aside intact (err %v)", name, err)
		}
	}
	if names := namesIn(t, dir); len(names) != 2+len(foreign)+1 {
		t.Errorf("files = %q, want the entries and all quarantined files", names)
	}
}

func TestOutboxIgnoresTemporaryFilesOfInterruptedWrites(t *testing.T) {
	dir := filled(t)
	// Copy valid entries to the temporary names that an interrupted write leaves. Open must ignore such files even though they are complete.
	for n, from := range map[int]int{1: 2, 3: 1} {
		data, err := os.ReadFile(filepath.Join(dir, fileName(idOf(from))))
		ok(t, err)
		ok(t, os.WriteFile(filepath.Join(dir, fileName(idOf(n))+newSuffix), data, 0o600))
	}
	b := open(t, dir)
	if list := b.Entries(); len(list) != 2 || !list[0].Answered {
		t.Errorf("entries = %+v, want 2, the first with a response", list)
	}
	if names := namesIn(t, dir); len(names) != 2 {
		t.Errorf("files = %q, want 2", names)
	}
}

func TestOutboxRecreatesAMissingMarkerFileAndKeepsItsEntries(t *testing.T) {
	dir := filled(t)
	ok(t, os.Remove(filepath.Join(dir, claimName)))
	if list := open(t, dir).Entries(); len(list) != 2 {
		t.Errorf("entries = %+v, want 2", list)
	}
	if _, err := os.Stat(filepath.Join(dir, claimName)); err != nil {
		t.Error(err)
	}
}
