package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestBackupPruningDeletesOnlyTheOldestBackupsOfTheSameCluster(t *testing.T) {
	// Each case lists its steps and the files that must remain. The step "save:a" saves a backup as the file "a" with --keep 2. The step
	// "other:a" does the same for a second cluster.
	for name, c := range map[string]struct{ steps, want string }{
		"the oldest goes, whatever its name": {"save:c save:b save:a", "a b"},
		"a stranger's file":                  {"write:a save:b save:c save:d", "a c d"},
		"a replaced archive":                 {"save:a save:b write:a save:c save:d", "a c d"},
		"a damaged one does not count":       {"save:a save:b write:b save:c", "a b c"},
		"a missing one does not count":       {"save:a save:b remove:b save:c", "a c"},
		"one name":                           {"save:a save:a save:a", "a"},
		"a name used again":                  {"save:a save:b save:a save:c", "a c"},
		"a new cluster":                      {"save:a other:b other:c other:d", "a c d"},
		"a lost list":                        {"save:a save:b remove:" + archiveListFile + " save:c", "a b c"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for step := range strings.FieldsSeq(c.steps) {
				verb, file, _ := strings.Cut(step, ":")
				path := filepath.Join(dir, file)
				err := os.WriteFile(path, []byte(step), 0o600)
				switch verb {
				case "remove":
					err = errors.Join(err, os.Remove(path))
				case "save", "other":
					err = errors.Join(err, pruneArchives(t.Context(), path, verb, 2, func(string) {}))
				}
				if err != nil {
					t.Fatalf("%s: %v", step, err)
				}
			}
			if got, err := fs.Glob(os.DirFS(dir), "?"); strings.Join(got, " ") != c.want {
				t.Errorf("the directory has %q (err %v), want %s", got, err, c.want)
			}
		})
	}
}

func TestConcurrentPruningKeepsExactlyTheRequestedNumberOfBackups(t *testing.T) {
	dir := t.TempDir()
	var saves sync.WaitGroup
	for _, name := range strings.Split("abcdefgh", "") {
		saves.Go(func() {
			path := filepath.Join(dir, name)
			err := os.WriteFile(path, make([]byte, 1<<20), 0o600)
			if err = errors.Join(err, pruneArchives(t.Context(), path, "c", 2, func(string) {})); err != nil {
				t.Error(err)
			}
		})
	}
	saves.Wait()
	if got, _ := fs.Glob(os.DirFS(dir), "?"); len(got) != 2 {
		t.Errorf("the directory has %q, want two archives", got)
	}
}

func TestBackupPruningRemovesTemporaryFilesOfAnInterruptedBackup(t *testing.T) {
	dir := t.TempDir()
	const running, day = ".sallyport-2.tar.gz.7.tmp", 24 * time.Hour
	for name, age := range map[string]time.Duration{"a": 0, running: 0, ".sallyport-1.tar.gz.7.tmp": day, archiveListFile + ".lock": day} {
		path, at := filepath.Join(dir, name), time.Now().Add(-age)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	err := pruneArchives(t.Context(), filepath.Join(dir, "a"), "c", 1, func(string) {})
	want := running + " " + archiveListFile + " a"
	if got, _ := fs.Glob(os.DirFS(dir), "*"); err != nil || strings.Join(got, " ") != want {
		t.Errorf("the directory has %q (err %v), want %s", got, err, want)
	}
}

func FuzzArchiveList(f *testing.F) {
	for _, name := range []string{"a", "../a", "/a", "b/../a", "..", ""} {
		f.Add([]byte(`{"format":1,"archives":[{"name":"` + name + `"}]}`))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		archives, _ := parseArchiveList(text)
		for _, a := range archives {
			if strings.Contains(a.Name, "/") || a.Name == ".." || a.Name == "" {
				t.Errorf("the list names %q, want only files of its own directory", a.Name)
			}
		}
	})
}
