package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
)

// entry is a member of a tar file. The name of a directory ends with a slash.
type entry struct {
	name  string
	mode  int64
	owner int
	data  []byte
}

func (r release) writeArchive(w io.Writer, dir string, target platform, contents []content) error {
	contents = slices.DeleteFunc(slices.Clone(contents), func(c content) bool {
		return target.os != "linux" && strings.HasPrefix(c.archived, "deploy/systemd/")
	})
	var entries []entry
	for _, c := range adaptLinks(contents, archivedPath) {
		entries = append(entries, entry{name: path.Join(dir, c.archived), mode: int64(c.mode()), data: c.data})
	}
	zip := gzip.NewWriter(w)
	return errors.Join(r.writeTar(zip, entries), zip.Close())
}

func (r release) writeTar(w io.Writer, entries []entry) error {
	archive := tar.NewWriter(w)
	for _, e := range withParents(entries) {
		header := &tar.Header{Name: e.name, Mode: e.mode, Uid: e.owner, Gid: e.owner, Size: int64(len(e.data)), ModTime: r.date}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(e.data); err != nil {
			return err
		}
	}
	return archive.Close()
}

// compress returns what gzip -9n would, as Debian requires for documentation.
func compress(data []byte) []byte {
	var out bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&out, gzip.BestCompression) // neither this nor writing to memory can fail
	_, _ = zip.Write(data)
	_ = zip.Close()
	return out.Bytes()
}

// withParents adds entries for missing parent directories. Otherwise the tool that unpacks the archive would choose their modes.
func withParents(entries []entry) []entry {
	var all []entry
	seen := map[string]bool{}
	for _, e := range entries {
		seen[e.name] = true
		for i, c := range e.name {
			if dir := e.name[:i+1]; c == '/' && !seen[dir] {
				seen[dir] = true
				all = append(all, entry{name: dir, mode: 0o755})
			}
		}
		all = append(all, e)
	}
	return all
}
