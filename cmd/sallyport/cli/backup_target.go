package cli

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// isMissingDirectory reports whether the target of --keep is not a directory, but was probably meant as one. Schedules may also name each
// file themselves, so a name counts as a file's if it has an archive's extension, or if it is new and has a number, as in a date.
func isMissingDirectory(target string) bool {
	_, name := filepath.Split(target)
	if name == "" || slices.Contains([]string{".gz", ".tgz", ".tar", ".age"}, filepath.Ext(name)) {
		return false // store reports a missing directory that ends in a slash
	}
	info, err := os.Stat(target)
	if err != nil {
		return errors.Is(err, os.ErrNotExist) && !regexp.MustCompile(`\d\d`).MatchString(name)
	}
	return !info.IsDir()
}

func isKeyFile(path string) bool {
	text, err := readSmallFile(path)
	return err == nil && crypto.IsKEKText(string(text))
}

// choosePath returns the archive's path. In a directory, it reserves a name until release is called, because the schedules of several
// voters or clusters fire in the same second.
func (s *backupSaver) choosePath(target string, now time.Time) (path string, release func()) {
	if info, err := os.Stat(target); target == "-" || err != nil || !info.IsDir() {
		return target, func() {}
	}
	for ; ; now = now.Add(time.Second) {
		name := "sallyport-" + now.UTC().Format("20060102T150405Z") + ".tar.gz"
		if len(s.recipients) > 0 {
			name += ".age"
		}
		reservation := filepath.Join(target, "."+name+".tmp") // removePartialArchives deletes one that is abandoned
		if err := os.Mkdir(reservation, 0o700); errors.Is(err, os.ErrExist) {
			continue // any other error is reported when the archive is written
		}
		path, release = filepath.Join(target, name), func() { _ = os.Remove(reservation) }
		if _, err := os.Lstat(path); err != nil {
			return path, release
		}
		release()
	}
}
