package main

import (
	"fmt"
	"slices"
	"strings"
)

const allPlatforms = "linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64"

type platform struct{ os, arch string }

func (p platform) String() string { return p.os + "/" + p.arch }

// parsePlatforms validates a list of platforms. It sorts them, so that their order does not change the image's digest.
func parsePlatforms(list string) ([]platform, error) {
	names := strings.Fields(strings.ReplaceAll(list, ",", " "))
	if len(names) == 0 {
		return nil, fmt.Errorf("PLATFORMS is empty: choose from %s", allPlatforms)
	}
	slices.Sort(names)
	var platforms []platform
	for _, name := range slices.Compact(names) {
		if !slices.Contains(strings.Fields(allPlatforms), name) {
			return nil, fmt.Errorf("the platform %q is not supported: choose from %s", name, allPlatforms)
		}
		os, arch, _ := strings.Cut(name, "/")
		platforms = append(platforms, platform{os, arch})
	}
	return platforms, nil
}
