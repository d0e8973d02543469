package profile

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// readFile reads at most limit bytes of a file, if its mode has none of the forbidden bits.
func readFile(path string, limit int, forbidden fs.FileMode) ([]byte, error) {
	file, err := durable.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	// Check the open file, not the path, so that it cannot be swapped before the read.
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	// Windows uses ACLs, which the mode bits do not reflect.
	if runtime.GOOS != "windows" && info.Mode().Perm()&forbidden != 0 {
		return nil, fmt.Errorf("%s can be used by other users (mode %04o); run: chmod 600 %s", path, info.Mode().Perm(), path)
	}
	content, err := textfile.Read(file, limit)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return content, nil
}

// write atomically replaces a file in the profile's directory. Only the owner can read the new file.
func (p Profile) write(name string, content []byte) error {
	path := filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.Replace(path, func(file *os.File) error {
		_, err := file.Write(content)
		return err
	})
}
