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
	for _, file := range []string{addressFile, listenFile} {
		text, err := readSmallFile(filepath.Join(dir, file))
		if err == nil && (p.Addr() == "" || isSameOrigin(p.Addr(), strings.TrimSpace(string(text)))) {
			return dir
		}
	}
	return ""
}

// isSameOrigin takes localhost for 127.0.0.1, because a node changes to that name when it begins to listen on all interfaces.
func isSameOrigin(a, b string) bool {
	origin := func(address string) string {
		found, _ := profile.Origin(address) // an invalid address matches no node
		return strings.Replace(found, "//localhost:", "//127.0.0.1:", 1)
	}
	return origin(a) != "" && origin(a) == origin(b)
}
