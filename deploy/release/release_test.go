package main

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"debug/buildinfo"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// buildStandIn builds a release in which a small stub program replaces sallyport. It builds from a temporary source
// tree, whose files have the given mode.
func buildStandIn(t *testing.T, platforms string, mode fs.FileMode) release {
	r := release{source: t.TempDir(), out: t.TempDir(), version: "1.2.3-rc.1", date: time.Unix(1700000000, 0).UTC()}
	copies := map[string]string{mainPackage: "testdata/standin", "deploy": "..", "docs": "../../docs"}
	for to, from := range copies {
		check(t, os.CopyFS(filepath.Join(r.source, to), os.DirFS(from)))
	}
	texts := map[string]string{"go.mod": "module standin\ngo 1.26\n", "LICENSE": "l"}
	for _, name := range []string{"README.md", "CHANGELOG.md", "SECURITY.md"} {
		texts[name] = string(read(t, "../..", name))
	}
	for name, text := range texts {
		check(t, os.WriteFile(filepath.Join(r.source, name), []byte(text), mode))
	}
	var err error
	r.platforms, err = parsePlatforms(platforms)
	check(t, err)
	check(t, r.build())
	return r
}

func archivedProgram(t *testing.T, dir, name string, p platform) []byte {
	if p.os != "windows" {
		binary, err := untar(t, gunzip(t, bytes.NewReader(read(t, dir, name+".tar.gz")))).ReadFile(name + "/sallyport")
		check(t, err)
		return binary
	}
	archive, err := zip.OpenReader(filepath.Join(dir, name+".zip"))
	check(t, err)
	defer archive.Close()
	names, err := fs.Glob(archive, "*")
	check(t, err)
	const want = "CHANGELOG.md LICENSE README.md SECURITY.md docs sallyport.exe sallyport.schema.json"
	if got := strings.Join(names, " "); got != want {
		t.Errorf("the archive has %s, want %s", got, want)
	}
	binary, err := fs.ReadFile(archive, "sallyport.exe")
	check(t, err)
	return binary
}

func TestReleaseBuildsAllArtifactsReproducibly(t *testing.T) {
	t.Parallel()
	r := buildStandIn(t, allPlatforms, 0o644)
	sums := string(read(t, r.out, "SHA256SUMS"))

	for _, p := range r.platforms {
		t.Run(p.String(), func(t *testing.T) {
			name := "sallyport_1.2.3-rc.1_" + p.os + "_" + p.arch
			binary := archivedProgram(t, r.out, name, p)
			info, err := buildinfo.Read(bytes.NewReader(binary))
			check(t, err)
			wantText(t, info.String(), "GOOS="+p.os, "GOARCH="+p.arch, "CGO_ENABLED=0")
			wantText(t, string(read(t, r.out, name+".cdx.json")), fmt.Sprintf("%x", sha256.Sum256(binary)), "pkg:golang/stdlib@1.")
			if p.os != "linux" {
				return
			}
			control, deb := openDeb(t, filepath.Join(r.out, name+".deb"))
			wantText(t, string(control["control"].Data), "Architecture: "+p.arch, "Version: 1.2.3~rc.1-1")
			wantText(t, string(control["conffiles"].Data), "/etc/sallyport/node.yaml")
			// An RPM's header is uncompressed and lists the SHA-256 of each file, so a text search shows whether the RPM has the right binary.
			rpmArch := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[p.arch]
			wantText(t, string(read(t, r.out, name+".rpm")), rpmArch, fmt.Sprintf("%x", sha256.Sum256(binary)))
			tag, config, image := openImage(t, filepath.Join(r.out, "sallyport_1.2.3-rc.1_image.oci.tar"), p.arch)
			if tag != "ghcr.io/sallyport-gateway/sallyport:1.2.3-rc.1" || config.Architecture != p.arch {
				t.Errorf("the image is %s for %s, want the release's tag and %s", tag, config.Architecture, p.arch)
			}
			if !bytes.Equal(deb["usr/bin/sallyport"].Data, binary) || !bytes.Equal(image["usr/bin/sallyport"].Data, binary) {
				t.Error("archive, .deb and image have different binaries")
			}
		})
	}
	t.Run("deployment files", func(t *testing.T) {
		file := func(name string) []byte { return read(t, r.out, "sallyport_1.2.3-rc.1_"+name) }
		chart := untar(t, gunzip(t, bytes.NewReader(file("chart.tgz"))))
		wantText(t, string(chart["sallyport/Chart.yaml"].Data), "\nversion: 1.2.3-rc.1\n", `appVersion: "1.2.3-rc.1"`)
		wantText(t, string(chart["sallyport/templates/_flags.tpl"].Data), "data-dir")
		wantText(t, string(file("compose.yaml")), imageName+":1.2.3-rc.1}")
		wantText(t, string(file("alerts.yaml")), "alert:")
		wantText(t, string(file("dashboard.json")), `"panels"`)
	})
	t.Run("manual", func(t *testing.T) { wantWholeManual(t, r) })
	t.Run("checksums", func(t *testing.T) {
		names, err := fs.Glob(os.DirFS(r.out), "sallyport*")
		check(t, err)
		if len(names) != 20 || strings.Count(sums, "\n") != 20 {
			t.Errorf("want 5 archives, 5 SBOMs, 4 packages, an image, the schema and 4 deployment files, got %q and:\n%s", names, sums)
		}
		for _, name := range names {
			wantText(t, sums, fmt.Sprintf("%x  %s\n", sha256.Sum256(read(t, r.out, name)), name))
		}
	})
	t.Run("reproducible", func(t *testing.T) {
		again := buildStandIn(t, "windows/amd64,linux/arm64,darwin/arm64,linux/amd64,darwin/amd64,linux/arm64", 0o600)
		if other := string(read(t, again.out, "SHA256SUMS")); other != sums {
			t.Errorf("two builds differ:\n%s\n%s", sums, other)
		}
	})
	t.Run("leftovers", func(t *testing.T) { wantText(t, fmt.Sprint(r.build()), "is not empty") })
	t.Run("without linux", func(t *testing.T) {
		if sums := read(t, buildStandIn(t, "darwin/arm64", 0o644).out, "SHA256SUMS"); bytes.Count(sums, []byte("\n")) != 7 {
			t.Errorf("want an archive, its SBOM, the schema and 4 deployment files, got:\n%s", sums)
		}
	})
}

func TestReleaseDoesNotDependOnTheBuildersEnvironment(t *testing.T) {
	want := read(t, buildStandIn(t, "linux/amd64", 0o644).out, "SHA256SUMS")
	t.Setenv("GOAMD64", "v3")
	if got := read(t, buildStandIn(t, "linux/amd64", 0o644).out, "SHA256SUMS"); !bytes.Equal(got, want) {
		t.Errorf("GOAMD64 changes the build:\n%s\n%s", want, got)
	}
}

func TestImageForOnePlatformIsAlsoADockerArchive(t *testing.T) {
	t.Parallel()
	r := buildStandIn(t, "linux/amd64", 0o644)
	image, err := tarball.ImageFromPath(filepath.Join(r.out, "sallyport_1.2.3-rc.1_image.oci.tar"), nil)
	check(t, err)
	check(t, validate.Image(image))
}

func TestReleaseBuildRefusesUnknownPlatforms(t *testing.T) {
	for _, list := range []string{"", "linux", "linux/amd64 plan9/386"} {
		_, err := parsePlatforms(list)
		wantText(t, fmt.Sprint(err), "choose from linux/amd64")
	}
}
