package raftfsm

import (
	"regexp"
	"strings"
)

const maxVaultPath = 512

var vaultPathSegment = regexp.MustCompile(`^[A-Za-z0-9_.@=-]+$`)

// ValidVaultPath reports whether path is an API path that no server or proxy can resolve to another one.
func ValidVaultPath(path string) bool {
	for segment := range strings.SplitSeq(path, "/") {
		if !vaultPathSegment.MatchString(segment) || segment == "." || segment == ".." {
			return false
		}
	}
	return len(path) <= maxVaultPath
}
