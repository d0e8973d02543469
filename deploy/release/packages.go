package main

import (
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

const description = summary + `
Sallyport authenticates agents, decides by policy which tools they may call,
and adds the credentials of MCP servers, which agents never see.`

func (r release) writeDeb(w io.Writer, arch string, contents []content) error {
	contents, err := r.debianContents(contents)
	if err != nil {
		return err
	}
	info, err := r.packageInfo(arch, contents)
	if err != nil {
		return err
	}
	info.Depends = []string{"passwd"}
	return deb.Default.Package(info, w)
}

// debianContents adapts the files to Debian's policy.
func (r release) debianContents(contents []content) ([]content, error) {
	const changelog = docDir + "/changelog.gz"
	contents = slices.Clone(contents)
	for i, c := range contents {
		switch c.installed {
		case zshPath: // Debian's zsh does not search this directory
			contents[i].installed = "/usr/share/zsh/vendor-completions/_sallyport"
		case docDir + "/CHANGELOG.md":
			contents[i].installed = changelog
		}
	}
	contents = adaptLinks(contents, installedPath)
	for i, c := range contents {
		if c.installed == changelog {
			contents[i].data = compress(c.data)
		}
	}
	changes := fmt.Appendf(nil, "sallyport (%s-1) stable; urgency=medium\n\n  * See changelog.gz.\n\n -- %s  %s\n",
		packageVersion(r.version, r.date), maintainer, r.date.Format(time.RFC1123Z))
	overrides, err := os.ReadFile(filepath.Join(r.source, "deploy", "release", "lintian-overrides"))
	return append(contents,
		content{installed: docDir + "/changelog.Debian.gz", data: compress(changes)},
		content{installed: "/usr/share/lintian/overrides/sallyport", data: overrides},
	), err
}

func (r release) writeRPM(w io.Writer, arch string, contents []content) error {
	info, err := r.packageInfo(arch, adaptLinks(contents, installedPath))
	if err != nil {
		return err
	}
	info.Depends = []string{"/bin/sh", "/usr/sbin/useradd"} // by path, because distributions name the package differently
	info.RPM.BuildHost = "localhost"
	for _, c := range info.Contents {
		switch {
		case c.Type == files.TypeDir: // it must stay a directory
		case c.Destination == licensePath:
			c.Type = files.TypeRPMLicense
		case strings.HasPrefix(c.Destination, docDir+"/"), strings.HasPrefix(c.Destination, manDir):
			c.Type = files.TypeRPMDoc
		}
	}
	return rpm.DefaultRPM.Package(info, w)
}

// packageInfo returns the metadata that .deb and .rpm share. It writes the contents to temporary files, because nfpm reads only from disk.
func (r release) packageInfo(arch string, contents []content) (*nfpm.Info, error) {
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "sallyport", Arch: arch, Version: packageVersion(r.version, r.date), VersionSchema: "none", Release: "1",
		Section: "net", Priority: "optional", Description: description, Homepage: homepage, License: license,
		Maintainer: maintainer, MTime: r.date, DisableGlobbing: true,
	})
	info.Recommends = []string{"ca-certificates"}
	script := func(name string) string { return filepath.Join(r.source, "deploy", "release", "scripts", name+".sh") }
	info.Scripts = nfpm.Scripts{PostInstall: script("postinstall"), PreRemove: script("preremove"), PostRemove: script("postremove")}
	for _, dir := range ownDirectories(contents) {
		info.Contents = append(info.Contents, &files.Content{Destination: dir, Type: files.TypeDir})
	}
	for i, c := range contents {
		file := &files.Content{
			Source: filepath.Join(r.work, strconv.Itoa(i)), Destination: c.installed,
			FileInfo: &files.ContentFileInfo{Mode: c.mode(), MTime: r.date},
		}
		if c.installed == configPath {
			file.Type = files.TypeConfigNoReplace
		}
		if err := os.WriteFile(file.Source, c.data, 0o600); err != nil {
			return nil, err
		}
		info.Contents = append(info.Contents, file)
	}
	return info, nil
}

// ownDirectories returns the directories of the configuration and the manual, because rpm removes only those that a package lists.
func ownDirectories(contents []content) []string {
	dirs := []string{path.Dir(configPath)}
	for _, c := range contents {
		for dir := path.Dir(c.installed); strings.HasPrefix(dir, docDir); dir = path.Dir(dir) {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}
