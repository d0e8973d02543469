package storage

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOpenDataDirRefusesDirectoriesOfOtherProgramsNodesOrVersions(t *testing.T) {
	foreign := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreign, "holiday.jpg"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	damaged := t.TempDir()
	later := t.TempDir()
	for path, text := range map[string]string{damaged: "{", later: `{"format":9,"node":"n1"}`} {
		if err := os.WriteFile(filepath.Join(path, markerFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mine := t.TempDir()
	d := openDir(t, mine)
	if d.Node != "n1" {
		t.Fatalf("the directory's node = %q, want n1", d.Node)
	}
	if err := d.Joined("c"); err != nil {
		t.Fatal(err)
	}
	closeDir(t, d)
	// This data directory belongs to a node that never joined a cluster, so it may be reopened with another node ID.
	refused := t.TempDir()
	closeDir(t, openDir(t, refused))
	for _, c := range []struct{ path, id, want string }{
		{foreign, "", "holiday.jpg"},
		{damaged, "", "was not written by sallyport"},
		{later, "", "format 9"},
		{mine, "n2", `belongs to node "n1"`},
		{mine, "n1", ""},
		{refused, "n2", ""},
	} {
		d, err := OpenDataDir(c.path, c.id, "x")
		if err == nil {
			closeDir(t, d)
		}
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("open %s as %q: %v, want %q", c.path, c.id, err, c.want)
		}
	}
}

func TestDataDirCannotBeOpenedWhileItIsInUse(t *testing.T) {
	d := openDir(t, t.TempDir())
	if _, err := OpenDataDir(d.Path, "", "n2"); err == nil || !strings.Contains(err.Error(), "another sallyport process") ||
		!strings.Contains(err.Error(), d.Path) {
		t.Fatalf("opening a directory that is in use = %v, want a report of another sallyport process", err)
	}
	closeDir(t, d)
	closeDir(t, openDir(t, d.Path))
}

func TestDataDirCanBeOpenedDuringACheckOfWhetherItIsInUse(t *testing.T) {
	dir := t.TempDir()
	if id, runs := Owner(dir); id != "" || runs {
		t.Errorf("Owner of an empty directory = %q, %v, want none", id, runs)
	}
	closeDir(t, openDir(t, dir))
	asked, stop := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(asked)
		for {
			select {
			case <-stop:
				return
			default:
				Owner(dir)
			}
		}
	}()
	for range 100 {
		d := openDir(t, dir)
		if id, runs := Owner(dir); id != "n1" || !runs {
			t.Errorf("Owner while the node runs = %q, %v, want n1, true", id, runs)
		}
		closeDir(t, d)
	}
	close(stop)
	<-asked
	if id, runs := Owner(dir); id != "n1" || runs {
		t.Errorf("Owner after the node stopped = %q, %v, want n1, false", id, runs)
	}
}

func TestUnreadableDataDirIsAssumedToBelongToANode(t *testing.T) {
	dir := t.TempDir()
	if HasNode(dir) {
		t.Error("HasNode is true for an empty directory")
	}
	// Make the file that identifies the directory's node unreadable, even for root, by creating it as a symlink to itself.
	if err := os.Symlink(markerFile, filepath.Join(dir, markerFile)); err != nil {
		t.Fatal(err)
	}
	if !HasNode(dir) {
		t.Error("HasNode is false for a directory with an unreadable marker")
	}
}

// A data directory must count as empty if it has only lost+found, or a temporary file from an interrupted first start.
func TestOpenDataDirIgnoresLostAndFoundAndAHalfWrittenMarker(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, markerFile+".new"), []byte(`{"for`), 0o600); err != nil {
		t.Fatal(err)
	}
	if d := openDir(t, dir); d.Node != "n1" {
		t.Fatalf("the directory's node = %q, want n1", d.Node)
	}
}
