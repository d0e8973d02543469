package durable

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/windows"
)

func TestFileOperationsWaitALimitedTimeForABusyFile(t *testing.T) {
	for name, use := range map[string]func(path string) error{
		"WriteFile": func(path string) error { return WriteFile(path, nil) },
		"Replace":   func(path string) error { return Replace(path, func(*os.File) error { return nil }) },
		"Open": func(path string) error {
			f, err := Open(path)
			if err == nil {
				err = f.Close()
			}
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "f")
			held, err := windows.CreateFile(windows.StringToUTF16Ptr(path), windows.GENERIC_READ, 0, nil, windows.CREATE_NEW, 0, 0)
			if err != nil {
				t.Fatal(err)
			}
			if err := use(path); err == nil {
				t.Errorf("%s succeeded on a file that stays busy, want an error", name)
			}
			time.AfterFunc(time.Second, func() { _ = windows.CloseHandle(held) })
			if err := use(path); err != nil {
				t.Errorf("%s failed on a file that was busy for a second: %v", name, err)
			}
		})
	}
}
