package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// files expands one -f argument into the files to read.
func (d *documents) files(path string) ([]string, error) {
	if path == "-" {
		return []string{path}, nil
	}
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("cannot read %s (no such file or directory): check the path", path)
	}
	if err != nil {
		return nil, fmt.Errorf("read documents: %w", err)
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	files, below, err := d.documentFiles(path, []os.FileInfo{info})
	switch {
	case err != nil:
		return nil, fmt.Errorf("read documents: %w", err)
	case d.recursive:
		files = append(files, below...)
	default:
		d.skipped = append(d.skipped, below...)
	}
	if len(files) == 0 {
		advice := ""
		if len(below) > 0 {
			advice = ", only in its subdirectories: add -R"
		}
		return nil, fmt.Errorf("there is no .yaml, .yml or .json file in the directory %s%s", path, advice)
	}
	return files, nil
}

// documentFiles lists the document files in dir and, separately, those in its subdirectories. above holds dir and its ancestors, to detect
// symlink cycles.
func (d *documents) documentFiles(dir string, above []os.FileInfo) (files, below []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		named := slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(path))) && !isMetadataFile(e.Name())
		info, err := os.Stat(path) // unlike the directory entry, Stat follows symlinks
		switch {
		case err != nil && named:
			return nil, nil, err
		case err != nil:
		case !info.IsDir() && named:
			files = append(files, path)
		case !info.IsDir(), strings.HasPrefix(e.Name(), ".."): // Kubernetes volumes keep a second copy of each file in ..data
		case strings.HasPrefix(e.Name(), "."):
			if e.IsDir() { // skip symlinks to hidden directories, which could form a cycle
				d.hidden = append(d.hidden, path)
			}
		case !slices.ContainsFunc(above, func(parent os.FileInfo) bool { return os.SameFile(parent, info) }):
			inside, further, err := d.documentFiles(path, append(slices.Clip(above), info))
			if err != nil {
				return nil, nil, err
			}
			below = slices.Concat(below, inside, further)
		}
	}
	return files, below, nil
}

// firstUnread returns a document file in a subdirectory that was not read, or "".
func (d *documents) firstUnread() string {
	for _, file := range d.skipped {
		if !d.seen[filepath.Clean(file)] {
			return file
		}
	}
	return ""
}

// checkAllRead returns an error if the directories contain documents that were not read, because --prune would delete their resources.
func (d *documents) checkAllRead() error {
	if file := d.firstUnread(); file != "" {
		return usagef("--prune would delete the resources in %s, which is not read: add -R, or name the files", file)
	}
	for i := 0; i < len(d.hidden); i++ { // documentFiles appends nested hidden directories
		files, below, err := d.documentFiles(d.hidden[i], nil)
		if err != nil {
			return fmt.Errorf("look for documents that --prune would delete: %w", err)
		}
		for _, file := range append(files, below...) {
			text, _ := textfile.ReadFile(file, manifest.MaxFile) // a file that is unreadable or binary is not a document
			if bytes.Contains(text, []byte(manifest.APIVersion)) && !d.seen[filepath.Clean(file)] {
				return usagef("--prune would delete the resources in %s, because hidden directories are not read: name it with -f", file)
			}
		}
	}
	return nil
}

// isMetadataFile reports whether name is an Emacs lock file or a macOS AppleDouble file.
func isMetadataFile(name string) bool {
	return strings.HasPrefix(name, ".#") || strings.HasPrefix(name, "._")
}
