package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/blakesmith/ar"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, name ...string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(name...))
	check(t, err)
	return data
}

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%.4000s", part, text)
		}
	}
}

func gunzip(t *testing.T, r io.Reader) io.Reader {
	t.Helper()
	zip, err := gzip.NewReader(r)
	check(t, err)
	return zip
}

// untar reads a tar archive, and keeps the header of each file in its Sys field.
func untar(t *testing.T, r io.Reader) fstest.MapFS {
	t.Helper()
	files := fstest.MapFS{}
	for archive := tar.NewReader(r); ; {
		header, err := archive.Next()
		if err == io.EOF {
			return files
		}
		check(t, err)
		data, err := io.ReadAll(archive)
		check(t, err)
		files[path.Clean(header.Name)] = &fstest.MapFile{Data: data, Mode: header.FileInfo().Mode(), Sys: header}
	}
}

func openDeb(t *testing.T, file string) (control, data fstest.MapFS) {
	t.Helper()
	for archive := ar.NewReader(bytes.NewReader(read(t, file))); data == nil; {
		header, err := archive.Next()
		check(t, err)
		switch header.Name {
		case "control.tar.gz":
			control = untar(t, gunzip(t, archive))
		case "data.tar.gz":
			data = untar(t, gunzip(t, archive))
		}
	}
	return control, data
}

func openImage(t *testing.T, file, arch string) (name string, config *v1.ConfigFile, files fstest.MapFS) {
	t.Helper()
	dir := t.TempDir()
	check(t, os.CopyFS(dir, untar(t, bytes.NewReader(read(t, file)))))
	archive, err := layout.ImageIndexFromPath(dir)
	check(t, err)
	names, err := archive.IndexManifest()
	check(t, err)
	index, err := archive.ImageIndex(names.Manifests[0].Digest)
	check(t, err)
	images, err := index.IndexManifest()
	check(t, err)
	for _, descriptor := range images.Manifests {
		if descriptor.Platform.String() == "linux/"+arch {
			image, err := index.Image(descriptor.Digest)
			check(t, err)
			check(t, validate.Image(image))
			config, err = image.ConfigFile()
			check(t, err)
			flat := mutate.Extract(image)
			defer flat.Close()
			return names.Manifests[0].Annotations["org.opencontainers.image.ref.name"], config, untar(t, flat)
		}
	}
	t.Fatalf("%s has no image for linux/%s: add that to PLATFORMS", file, arch)
	return "", nil, nil
}
