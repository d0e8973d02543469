package cli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// archiveListFile lists the archives that `backup save --keep` has written to a directory. Neither a file's name nor its content could tell
// them from an archive that an operator has put there to stay.
const (
	archiveListFile   = ".sallyport-backups.json"
	archiveListFormat = 1
)

type archiveList struct {
	Format   int             `json:"format"`
	Archives []listedArchive `json:"archives"` // newest first, whatever the clocks said
}

type listedArchive struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
	SHA256  string `json:"sha256"`
}

// pruneArchives adds the verified archive at path to its directory's list, and deletes all but the newest keep intact archives of its
// cluster. Other clusters' archives stay: after a disaster, the backups of a new, empty cluster must not displace them.
func pruneArchives(ctx context.Context, path, cluster string, keep int, report func(line string)) error {
	dir := filepath.Dir(path)
	listPath := filepath.Join(dir, archiveListFile)
	unlock, err := lockArchiveList(ctx, listPath+".lock")
	if err != nil {
		return err
	}
	defer unlock()
	removePartialArchives(dir, report)
	older, err := readArchiveList(listPath)
	if err != nil {
		return err
	}
	newest := listedArchive{Name: filepath.Base(path), Cluster: cluster}
	newest.SHA256, err = hashRegularFile(path)
	if err != nil {
		return err
	}
	remaining, intact := []listedArchive{newest}, 1
	var failures []error
	for _, a := range older {
		if strings.EqualFold(a.Name, newest.Name) { // overwritten; some file systems ignore case
			if keep > 1 {
				report("warning: " + path + " has replaced an earlier archive of that name: to keep several, save to a directory")
			}
			continue
		}
		if a.Cluster != cluster {
			remaining = append(remaining, a)
			continue
		}
		file := filepath.Join(dir, a.Name)
		sum, err := hashRegularFile(file)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
		case sum != a.SHA256:
			report("warning: " + file + " has changed since it was saved, so it is neither counted nor ever deleted")
			continue
		case intact < keep:
			intact++
		default:
			if err = os.Remove(file); err == nil {
				report("deleted " + file)
				continue
			}
		}
		remaining = append(remaining, a)
		failures = append(failures, err)
	}
	err = durable.Replace(listPath, func(f *os.File) error { return jsonv2.MarshalWrite(f, archiveList{archiveListFormat, remaining}) })
	return errors.Join(append(failures, err)...)
}

// lockArchiveList waits until no other command prunes the directory. The lock is a file, because voters may share a network file system.
// If it is taken over too early, an archive may go unlisted, and then stays for good.
func lockArchiveList(ctx context.Context, path string) (unlock func(), err error) {
	const abandonedAfter = 10 * time.Minute
	unlock = func() { _ = os.Remove(path) }
	for range retry.Poll(ctx, 100*time.Millisecond) {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		switch {
		case err == nil:
			return unlock, f.Close()
		case !errors.Is(err, fs.ErrExist):
			return nil, err
		case isUntouchedFor(path, abandonedAfter):
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
	}
	return nil, context.Cause(ctx)
}

// removePartialArchives deletes the temporary files of saves to a directory that were killed.
func removePartialArchives(dir string, report func(line string)) {
	names, _ := fs.Glob(os.DirFS(dir), ".sallyport-*.tar.gz*.tmp") // the pattern is valid
	for _, name := range names {
		if file := filepath.Join(dir, name); isUntouchedFor(file, 12*time.Hour) && os.Remove(file) == nil {
			report("deleted the incomplete " + file)
		}
	}
}

func isUntouchedFor(path string, d time.Duration) bool {
	info, err := os.Lstat(path)
	return err == nil && time.Since(info.ModTime()).Abs() > d
}

func readArchiveList(path string) ([]listedArchive, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	archives, err := parseArchiveList(text)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; if you delete that file, the present archives stay for good", path, err)
	}
	return archives, nil
}

func parseArchiveList(text []byte) ([]listedArchive, error) {
	var list archiveList
	if err := jsonv2.Unmarshal(text, &list); err != nil {
		return nil, err
	}
	if err := format.Check("the list of archives", list.Format, archiveListFormat); err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, a := range list.Archives {
		if !filepath.IsLocal(a.Name) || filepath.Base(a.Name) != a.Name || seen[a.Name] {
			return nil, fmt.Errorf("%.80q is not a file name, or is listed twice", a.Name)
		}
		seen[a.Name] = true
	}
	return list.Archives, nil
}

// hashRegularFile returns a file's SHA-256, or a text that matches no hash if the file is a link or anything else.
func hashRegularFile(path string) (string, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "not a regular file", nil
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return hex.EncodeToString(sum.Sum(nil)), err
}
