package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
)

// disk is the set of operations that modify the directory. Tests replace it to inject crashes. Names are relative to the directory.
type disk interface {
	// write creates a file and returns when its content is durable. Its name is durable only after sync.
	write(name string, data []byte) error
	// extend truncates a file to at bytes, appends tail, and returns when the result is durable.
	extend(name string, at int64, tail []byte) error
	rename(from, to string) error
	// remove deletes a file. A missing file is not an error.
	remove(name string) error
	// sync makes all earlier creations, renames and removals durable.
	sync() error
}

// files implements disk on the real directory.
type files struct {
	root *os.Root
	// dir stays open so that its fsync reports every write error since the directory was opened. The kernel reports each error once per open
	// file.
	dir *os.File
}

// openFiles opens the directory, and creates it if needed.
func openFiles(path string) (*files, error) {
	if err := makeDir(path); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	dir, err := root.Open(".")
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return &files{root: root, dir: dir}, nil
}

func makeDir(path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	if st, err := os.Lstat(path); err != nil || !st.IsDir() {
		return errors.Join(err, errors.New("the path is not a directory"))
	}
	return durable.SyncDir(filepath.Dir(path))
}

// restrictToOwner makes the directory inaccessible to other users. It fails if another user owns the directory.
func (f *files) restrictToOwner() error {
	if err := f.dir.Chmod(0o700); err != nil {
		return fmt.Errorf("restrict the directory to its owner: %w", err)
	}
	return nil
}

func (f *files) close() error { return errors.Join(f.dir.Close(), f.root.Close()) }

func (f *files) write(name string, data []byte) error {
	file, err := f.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

func (f *files) extend(name string, at int64, tail []byte) error {
	file, err := f.root.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	err = file.Truncate(at)
	if err == nil {
		_, err = file.WriteAt(tail, at)
	}
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

func (f *files) rename(from, to string) error { return f.root.Rename(from, to) }

func (f *files) remove(name string) error {
	if err := f.root.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (f *files) sync() error { return f.dir.Sync() }

func (f *files) list() ([]fs.DirEntry, error) { return fs.ReadDir(f.root.FS(), ".") }

// content is the parsed file of one token request.
type content struct {
	mark     Mark
	markSize int
	size     int
	answered bool
	answer   answer
	// torn is set if the file ends in an incomplete response, as after a crash during the write.
	torn error
}

// read parses the file of one token request. It returns ErrDamaged if the file's first part (the Mark) is corrupt, and an error that wraps
// format.ErrVersion if that part or the response has another format version.
func (f *files) read(attempt string) (content, error) {
	file, err := f.root.Open(fileName(attempt))
	if err != nil {
		return content{}, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, int64(maxFile)+1))
	if err != nil {
		return content{}, err
	}
	c := content{size: len(data)}
	c.mark, c.markSize, err = decodeMark(data)
	if err == nil && c.mark.Attempt != attempt {
		err = fmt.Errorf("its mark belongs to attempt %s", c.mark.Attempt)
	}
	if err == nil && c.size > c.markSize {
		c.answer, c.torn = decodeAnswer(data, c.markSize)
		c.answered = c.torn == nil
	}
	if other := cmp.Or(err, c.torn); errors.Is(other, format.ErrVersion) {
		return content{}, other
	}
	if err != nil {
		return content{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return c, nil
}
