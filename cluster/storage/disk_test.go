package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestWritesAreRetriedOnAFullDisk(t *testing.T) {
	room := &Reserve{path: filepath.Join(t.TempDir(), "reserve")}
	if err := room.fill(); err != nil {
		t.Fatal(err)
	}
	r := &Retrier{log: slog.New(slog.DiscardHandler), stop: make(chan struct{}), release: room.release}
	calls := 0
	err := r.do("test", func() error {
		if calls++; calls < 3 {
			return &os.PathError{Op: "write", Err: syscall.ENOSPC}
		}
		return nil
	})
	if err != nil || calls != 3 {
		t.Fatalf("the operation ran %d times (err %v), want 3 and success", calls, err)
	}
	if again, err := room.release(); again || err != nil {
		t.Fatalf("second release = %v, %v, want false, nil because the reserve is already released", again, err)
	}
	// The node has freed its emergency reserve file to get a write through. Until that file is refilled, the disk must count as low on space,
	// even if the file system reports plenty.
	disk := &Disk{dir: filepath.Dir(room.path), Stat: func(string) (uint64, uint64, error) { return 1 << 39, 1 << 40, nil }}
	if !disk.Low() {
		t.Error("Low is false after the reserve was released")
	}
	if err := room.fill(); err != nil || disk.Low() {
		t.Errorf("Low is still true after the reserve was refilled (err %v)", err)
	}
	other := errors.New("other")
	if err := r.do("test", func() error { return other }); !errors.Is(err, other) {
		t.Fatalf("err = %v, want the operation's own error", err)
	}
}

func TestAwaitDiskSpaceFreesTheReserveFileAndRetriesTheWrite(t *testing.T) {
	dir, calls := t.TempDir(), 0
	if err := NewReserve(dir).fill(); err != nil {
		t.Fatal(err)
	}
	err := AwaitDiskSpace(t.Context(), dir, slog.New(slog.DiscardHandler), func() error {
		if calls++; calls < 3 {
			return fmt.Errorf("open the Raft log: %w", &os.PathError{Op: "write", Err: syscall.ENOSPC})
		}
		return nil
	})
	if err != nil || calls != 3 {
		t.Errorf("the operation ran %d times (err %v), want 3 and success", calls, err)
	}
	if !NewReserve(dir).released() {
		t.Error("starting on a full disk did not release the reserve")
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := AwaitDiskSpace(stopped, dir, slog.New(slog.DiscardHandler), func() error { return syscall.ENOSPC }); !errors.Is(err,
		syscall.ENOSPC) {
		t.Errorf("interrupted AwaitDiskSpace = %v, want ENOSPC", err)
	}
}

func TestUnwritableDiskIsReportedAsLowOnSpace(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	disk := &Disk{Stat: func(string) (uint64, uint64, error) { return 1 << 39, 1 << 40, nil }}
	if disk.Probe(dir); !strings.Contains(disk.Shortage(), dir) {
		t.Errorf("Shortage = %q, want the error of the failed write", disk.Shortage())
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	disk.Probe(dir)
	if left, _ := os.ReadDir(dir); disk.Low() || len(left) > 0 {
		t.Errorf("after a write that worked, Shortage = %q and the directory holds %v, want neither", disk.Shortage(), left)
	}
}
