package cli

import (
	"os"
	"runtime"

	"github.com/spf13/cobra"
)

// isAttended reports whether a person can answer a question. Some CI systems give their jobs a terminal.
func isAttended(c *cobra.Command) bool {
	_, isTerminal := terminal(c)
	return isTerminal && os.Getenv("CI") == ""
}

// reopenTerminal lets a command ask questions after documents or keys have used up its standard input. It does nothing
// unless the question would appear at a terminal.
func reopenTerminal(c *cobra.Command) (restore func()) {
	if !isTerminal(c.ErrOrStderr()) {
		return func() {}
	}
	device := "/dev/tty"
	if runtime.GOOS == "windows" {
		device = "CONIN$"
	}
	keyboard, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return func() {} // the process has no controlling terminal
	}
	before := c.InOrStdin()
	c.SetIn(keyboard)
	return func() {
		c.SetIn(before)
		_ = keyboard.Close()
	}
}
