//go:build !unix

package signin

import (
	"os"

	"golang.org/x/term"
)

// isFreeInput reports whether reading from in would take nothing from another program. A pipe or a file may hold the rest of a script.
func isFreeInput(in *os.File) bool { return term.IsTerminal(int(in.Fd())) }
