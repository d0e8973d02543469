package main

import (
	"archive/zip"
	"io"
	"slices"
	"strings"
)

// writeZip writes the archive for Windows. It has no top directory, because Explorer and Expand-Archive create one.
func (r release) writeZip(w io.Writer, contents []content) error {
	archive := zip.NewWriter(w)
	for _, c := range contents {
		name := c.archived
		if dir, _, _ := strings.Cut(name, "/"); slices.Contains([]string{"man", "completions", "deploy"}, dir) {
			continue // these serve Unix shells and nodes
		}
		if c.installed == binaryPath {
			name += ".exe"
		}
		header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: r.date}
		header.SetMode(c.mode())
		file, err := archive.CreateHeader(header)
		if err != nil {
			return err
		}
		if _, err := file.Write(c.data); err != nil {
			return err
		}
	}
	return archive.Close()
}
