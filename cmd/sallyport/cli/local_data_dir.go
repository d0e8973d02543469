package cli

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
)

// userDataDir returns the data directory of a node that this user starts at a terminal, or "" if they have no home directory. A separate
// profile has its own, so that a script or test with such a profile never reaches the user's node.
func userDataDir() string {
	if dir := os.Getenv("SALLYPORT_CONFIG_DIR"); dir != "" {
		return filepath.Join(dir, "data")
	}
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "sallyport")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, ".local", "state", "sallyport")
}

// findUserNode returns userDataDir if a node has been started there, and otherwise "". It also returns "" if the profile names another
// node: after a logout from that one, a revocation must fail, and not succeed at a forgotten trial.
func findUserNode(p profile.Profile) string {
	dir := userDataDir()
	if dir == "" {
		return ""
	}
	chosen, _ := profile.Origin(p.Addr()) // an invalid address matches no node
	for _, file := range []string{addressFile, listenFile} {
		text, err := readSmallFile(filepath.Join(dir, file))
		if err != nil {
			continue
		}
		if origin, err := profile.Origin(strings.TrimSpace(string(text))); err == nil && (p.Addr() == "" || origin == chosen) {
			return dir
		}
	}
	return ""
}
