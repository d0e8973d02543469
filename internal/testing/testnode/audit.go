package testnode

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ReadAuditLog returns the text of the audit log in a data directory, oldest line first. The node may be running or killed, so a line can
// be incomplete.
func ReadAuditLog(dataDir string) (text []byte, _ error) {
	plain, _ := filepath.Glob(filepath.Join(dataDir, "audit", "*.jsonl"))
	compressed, _ := filepath.Glob(filepath.Join(dataDir, "audit", "*.jsonl.gz"))
	paths := plain
	for _, path := range compressed {
		paths = append(paths, strings.TrimSuffix(path, ".gz"))
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s holds no audit log", dataDir)
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		segment, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			segment, err = readCompressed(path + ".gz")
		}
		if err != nil {
			return nil, err
		}
		text = append(text, segment...)
	}
	return text, nil
}

func readCompressed(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(text)
}
