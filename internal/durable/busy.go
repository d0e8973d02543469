package durable

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"time"
)

// Windows cannot replace a file while another process, such as a virus scanner, has it open, and cannot open a file while it is being
// replaced. Both last only a moment.
const (
	busyTimeout      = 2 * time.Second
	busyPause        = 5 * time.Millisecond
	sharingViolation = syscall.Errno(32) // ERROR_SHARING_VIOLATION
)

// Open opens a file for reading that another process may be replacing.
func Open(path string) (f *os.File, err error) {
	err = retryWhileBusy(func() error {
		f, err = os.Open(path)
		return err
	})
	return f, err
}

func rename(from, to string) error {
	return retryWhileBusy(func() error { return os.Rename(from, to) })
}

func retryWhileBusy(try func() error) error {
	for start := time.Now(); ; time.Sleep(busyPause) {
		err := try()
		isBusy := runtime.GOOS == "windows" && (errors.Is(err, sharingViolation) || errors.Is(err, fs.ErrPermission))
		if !isBusy || time.Since(start) > busyTimeout {
			return err
		}
	}
}
