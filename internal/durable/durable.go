// Package durable replaces files atomically: after a crash, a power failure or a full disk, a file has either its old or its new content.
package durable

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// Suffix marks a temporary file. A crash can leave one behind, and the next write to the same path removes it.
const Suffix = ".new"

// WriteFile atomically replaces a file, with mode 0600. Callers must not write to the same path concurrently.
func WriteFile(path string, data []byte) error {
	return Write(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Write is like WriteFile, but streams the content.
func Write(path string, write func(io.Writer) error) error {
	return Create(path, func(temporary string) error {
		f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		out := bufio.NewWriter(f)
		if err = write(out); err == nil {
			err = out.Flush()
		}
		if err == nil {
			err = f.Sync()
		}
		return errors.Join(err, f.Close())
	})
}

// Create calls build to create and sync a file under a temporary name, and then renames that file to path.
func Create(path string, build func(temporary string) error) error {
	temporary := path + Suffix
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err := build(temporary)
	if err == nil {
		err = Rename(temporary, path)
	}
	if err != nil {
		_ = os.Remove(temporary) // build may not have created it
	}
	return err
}

// Rename renames a file within its directory, and syncs the directory.
func Rename(from, to string) error {
	if err := rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// SyncDir flushes a directory's entries to disk. Syncing a file does not make its name durable.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" { // Windows refuses to sync a directory
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Replace is like Write for directories that several processes share, or that belong to the user. Its temporary file has a random name,
// so a crash leaves that file behind for good. It does not sync the directory, which some file systems cannot do.
func Replace(path string, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.tmp") // with mode 0600
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// Update is like WriteFile for a file that another user may have to read. An existing file keeps its mode, its owner and symbolic links
// to it.
func Update(path string, data []byte) error {
	old, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return WriteFile(path, data)
	}
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return err
	}
	return Replace(path, func(f *os.File) error {
		keepOwner(f, old)
		_, err := f.Write(data)
		return errors.Join(err, f.Chmod(old.Mode().Perm()))
	})
}
