//go:build !windows

package cli

import "os"

// supportsColour reports whether a terminal understands escape sequences.
func supportsColour(*os.File) bool { return true }
