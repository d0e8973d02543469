//go:build unix

package durable

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestUpdatingAFileKeepsItsModeOwnerAndSymlink(t *testing.T) {
	file, link := filepath.Join(t.TempDir(), "file"), filepath.Join(t.TempDir(), "link")
	uid, gid := os.Getuid(), os.Getgid()
	if uid == 0 {
		uid, gid = 1, 2
	}
	err := errors.Join(Update(file, []byte("old")), os.Chmod(file, 0o640), os.Chown(file, uid, gid), os.Symlink(file, link))
	if err = errors.Join(err, Update(link, []byte("new"))); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(file); string(text) != "new" {
		t.Fatalf("the link's target has %q (err %v), want the new content", text, err)
	}
	info, _ := os.Stat(file)
	if stat := info.Sys().(*syscall.Stat_t); info.Mode() != 0o640 || int(stat.Uid) != uid || int(stat.Gid) != gid {
		t.Errorf("the file has mode %v and owner %d:%d, want 0640 and %d:%d", info.Mode(), stat.Uid, stat.Gid, uid, gid)
	}
}
