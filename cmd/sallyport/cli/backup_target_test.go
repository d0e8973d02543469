package cli

import (
	"os"
	"testing"
	"time"
)

func TestBackupsSavedInTheSameSecondGetDifferentNames(t *testing.T) {
	var s backupSaver
	dir, now := t.TempDir(), time.Now()
	finished, release := s.choosePath(dir, now)
	if err := os.WriteFile(finished, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	release()
	running, releaseRunning := s.choosePath(dir, now)
	next, release := s.choosePath(dir, now)
	releaseRunning()
	release()
	if left, _ := os.ReadDir(dir); finished >= running || running >= next || len(left) != 1 {
		t.Errorf("got %s, %s and %s, and the files %v; want ascending names and only the finished archive", finished, running, next, left)
	}
}
