package export

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
)

// file is a sink that reopens its path for every batch, so that the file can be rotated at any time.
type file struct {
	acknowledged
	path string
}

func newFile(u *url.URL) (sink, error) {
	if !filepath.IsAbs(u.Path) {
		return nil, errors.New("give an absolute path, such as file:///var/log/sallyport.jsonl")
	}
	return file{path: u.Path}, nil
}

func (f file) send(_ context.Context, lines [][]byte) ([]rejection, error) {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := out.Stat()
	isRegular := err == nil && info.Mode().IsRegular() // a pipe, such as /dev/stdout, can be neither read back nor synced
	text := append(bytes.Join(lines, []byte("\n")), '\n')
	if isRegular && f.endsInTornLine(info.Size()) {
		text = append([]byte("\n"), text...)
	}
	_, err = out.Write(text)
	if err == nil && isRegular {
		err = out.Sync()
	}
	return nil, errors.Join(err, out.Close())
}

// endsInTornLine reports whether a crash or a full disk has left a partial line, which would spoil the next record. It opens the file
// separately, because the node may be allowed only to write it.
func (f file) endsInTornLine(size int64) bool {
	in, err := os.Open(f.path)
	if err != nil {
		return false
	}
	defer in.Close()
	var last [1]byte
	_, err = in.ReadAt(last[:], size-1)
	return err == nil && last[0] != '\n'
}

func (file) close() {}
