package main

import (
	"archive/zip"
	"io"
	"slices"
	"strings"
)

// writeZip writes the archive for Windows. It has no top directory, because Explorer and Expand-Archive create one.
func (r release) writeZip(w io.Writer, contents []content) error {
	contents = slices.DeleteFunc(slices.Clone(contents), func(c content) bool {
		dir, _, _ := strings.Cut(c.archived, "/")
		return slices.Contains([]string{"man", "completions", "deploy"}, dir) // these serve Unix shells and nodes
	})
	archive := zip.NewWriter(w)
	for _, c := range adaptLinks(contents, archivedPath) {
		name := c.archived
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
