package main

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

var (
	validVersion = regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z.-]{0,127}$`)
	// taggedVersion matches git describe's output for a tag: the release, a pre-release, and commits or local changes since the tag.
	taggedVersion = regexp.MustCompile(`^v?(\d+\.\d+\.\d+)(?:-(.+?))??(?:-(\d+-g[0-9a-f]+(?:-dirty)?|dirty))?$`)
	// untaggedVersion matches the version of a clone without tags: the release that the source names, and the commit.
	untaggedVersion = regexp.MustCompile(`^(\d+\.\d+\.\d+)-(g[0-9a-f]+(?:-dirty)?)$`)
)

// parseVersion returns the version as it appears in file names and in the tag of the image.
func parseVersion(version string) (string, error) {
	if !validVersion.MatchString(version) {
		return "", fmt.Errorf("VERSION %q is not valid in packages and tags: use letters, digits, dots and hyphens (v1.2.3)", version)
	}
	if taggedVersion.MatchString(version) {
		version = strings.TrimPrefix(version, "v")
	}
	return version, nil
}

// packageVersion converts a version to one that dpkg and rpm accept and sort chronologically.
func packageVersion(version string, date time.Time) string {
	dated := func(release, commit string) string { // a commit hash does not sort, so prefix the date
		return release + "+" + date.Format("20060102150405") + "." + strings.ReplaceAll(commit, "-", ".")
	}
	if parts := untaggedVersion.FindStringSubmatch(version); parts != nil {
		return dated(parts[1], parts[2])
	}
	parts := taggedVersion.FindStringSubmatch(version)
	if parts == nil {
		return dated("0.0.0", version)
	}
	version = parts[1]
	if parts[2] != "" {
		version += "~" + parts[2]
	}
	if parts[3] == "dirty" {
		parts[3] = "0-dirty"
	}
	if parts[3] != "" {
		version += "+" + parts[3]
	}
	return strings.ReplaceAll(version, "-", ".")
}
