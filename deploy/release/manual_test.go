package main

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// wantWholeManual checks that the release's tar, zip and deb files contain every page and picture of the manual, with working links.
func wantWholeManual(t *testing.T, r release) {
	const linux = "sallyport_1.2.3-rc.1_linux_amd64"
	windows, err := zip.OpenReader(filepath.Join(r.out, "sallyport_1.2.3-rc.1_windows_amd64.zip"))
	check(t, err)
	defer windows.Close()
	_, deb := openDeb(t, filepath.Join(r.out, linux+".deb"))

	for _, c := range []struct {
		name, docs string
		files      fs.FS
		// alerts is the expected target of the manual's link to the Prometheus alert rules, which depends on the package format.
		alerts string
	}{
		{"tar", linux + "/docs", untar(t, gunzip(t, bytes.NewReader(read(t, r.out, linux+".tar.gz")))), "../../" + alertsFile},
		{"zip", "docs", windows, homepage + "/blob/HEAD/" + alertsFile},
		{"deb", "usr/share/doc/sallyport", deb, "../alerts.yaml"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for name, original := range readTree(t, os.DirFS("../../docs")) {
				shipped, err := fs.ReadFile(c.files, path.Join(c.docs, name))
				check(t, err)
				if path.Ext(name) != ".md" && string(shipped) != original {
					t.Errorf("%s differs from the repository's file", name)
				}
			}
			tree := readTree(t, c.files)
			wantText(t, tree[c.docs+"/operate/monitor.md"], "]("+c.alerts+")")
			wantText(t, tree[c.docs+"/operate/backup.md"], "](recover.md#after-losing-all-nodes)")
			wantLinksToResolve(t, tree)
		})
	}
}

func readTree(t *testing.T, root fs.FS) map[string]string {
	tree := map[string]string{}
	check(t, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(root, name)
		tree[name] = string(data)
		return err
	}))
	return tree
}

func wantLinksToResolve(t *testing.T, tree map[string]string) {
	links := regexp.MustCompile(`\]\(([^)#\s]+)`)
	for name, text := range tree {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, link := range links.FindAllStringSubmatch(text, -1) {
			if _, ok := tree[path.Join(path.Dir(name), link[1])]; !ok && !strings.Contains(link[1], ":") {
				t.Errorf("%s links to %s, which is missing", name, link[1])
			}
		}
	}
}
