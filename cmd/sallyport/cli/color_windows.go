package cli

import (
	"os"

	"golang.org/x/sys/windows"
)

// supportsColour enables escape sequences on a Windows console, where they are off by default, and reports whether that worked.
func supportsColour(console *os.File) bool {
	var mode uint32
	handle := windows.Handle(console.Fd())
	return windows.GetConsoleMode(handle, &mode) == nil &&
		windows.SetConsoleMode(handle, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil
}
