package main

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	imageName = "ghcr.io/sallyport-gateway/sallyport"
	imageUser = 65532
	dataDir   = "/var/lib/sallyport"
)

// writeImage writes a multi-platform OCI archive, with one image for each program.
func (r release) writeImage(w io.Writer, programs []program) error {
	var index v1.ImageIndex = empty.Index
	var images []v1.Image
	for _, p := range programs {
		image, err := r.image(p)
		if err != nil {
			return err
		}
		images = append(images, image)
		descriptor := v1.Descriptor{Platform: &v1.Platform{OS: p.os, Architecture: p.arch}}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: descriptor})
	}
	dir, err := layout.Write(filepath.Join(r.work, "oci"), empty.Index)
	if err != nil {
		return err
	}
	// Podman and skopeo read the first name, containerd the second.
	name := imageName + ":" + r.version
	names := map[string]string{"org.opencontainers.image.ref.name": name, "io.containerd.image.name": name}
	if err := dir.AppendIndex(index, layout.WithAnnotations(names)); err != nil {
		return err
	}
	if len(images) == 1 {
		if err := writeDockerManifest(dir, name, images[0]); err != nil {
			return err
		}
	}
	var entries []entry
	files := os.DirFS(string(dir))
	err = fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(files, name)
		entries = append(entries, entry{name: name, mode: 0o644, data: data})
		return err
	})
	if err != nil {
		return err
	}
	return r.writeTar(w, entries)
}

// writeDockerManifest adds the file without which Docker's classic image store cannot load the archive. That format has no way to give the
// images of several platforms one name.
func writeDockerManifest(dir layout.Path, name string, image v1.Image) error {
	manifest, err := image.Manifest()
	if err != nil {
		return err
	}
	blob := func(d v1.Descriptor) string { return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex) }
	described := tarball.Descriptor{Config: blob(manifest.Config), RepoTags: []string{name}}
	for _, layer := range manifest.Layers {
		described.Layers = append(described.Layers, blob(layer))
	}
	text, err := json.Marshal(tarball.Manifest{described})
	if err != nil {
		return err
	}
	return dir.WriteFile("manifest.json", text, 0o644)
}

func (r release) image(p program) (v1.Image, error) {
	layer, err := r.layer(p)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: r.date}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{
		OS: p.os, Architecture: p.arch, Created: created, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint:   []string{binaryPath},
			Cmd:          []string{"node", "start"},
			User:         fmt.Sprintf("%d:%[1]d", imageUser), // numeric, so that Kubernetes can verify runAsNonRoot
			Env:          []string{"PATH=/usr/bin", "SALLYPORT_DATA_DIR=" + dataDir},
			WorkingDir:   "/",
			ExposedPorts: map[string]struct{}{"8443/tcp": {}, "8443/udp": {}},
			Labels: map[string]string{
				"org.opencontainers.image.title":       "Sallyport",
				"org.opencontainers.image.description": summary,
				"org.opencontainers.image.source":      homepage,
				"org.opencontainers.image.licenses":    license,
				"org.opencontainers.image.version":     r.version,
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make dist"}})
}

func (r release) layer(p program) (v1.Layer, error) {
	const passwd = "root:x:0:0::/:/sbin/nologin\nsallyport:x:%d:%[1]d::%s:/sbin/nologin\n"
	entries := []entry{
		{name: "etc/passwd", mode: 0o644, data: fmt.Appendf(nil, passwd, imageUser, dataDir)},
		{name: "etc/group", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:\nsallyport:x:%d:\n", imageUser)},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: caCertificates()},
		{name: "tmp/", mode: 0o1777},
		{name: dataDir[1:] + "/", mode: 0o700, owner: imageUser},
	}
	for _, c := range p.contents() {
		entries = append(entries, entry{name: c.installed[1:], mode: int64(c.mode()), data: c.data})
	}
	var compressed bytes.Buffer
	zip := gzip.NewWriter(&compressed)
	if err := errors.Join(r.writeTar(zip, entries), zip.Close()); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(compressed.Bytes())), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
}

// caCertificates returns Mozilla's root certificates at the version in go.mod. The build machine's own roots may include private CAs. Roots
// that are distrusted after a date are omitted, because PEM cannot express that.
func caCertificates() []byte {
	var all []byte
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}
