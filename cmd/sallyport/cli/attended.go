package cli

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/sallyport-gateway/sallyport/crypto"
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

// askSecret reads a line from the terminal without echoing it. An interrupt ends the wait, and turns the echo on again.
func askSecret(c *cobra.Command, what string) (crypto.Secret, error) {
	in, _ := terminal(c)
	fd := int(in.Fd())
	echoing, err := term.GetState(fd)
	if err != nil {
		return crypto.Secret{}, err
	}
	fmt.Fprintf(c.ErrOrStderr(), "%s: ", escapeInvisible(what, ""))
	defer fmt.Fprintln(c.ErrOrStderr())
	var line []byte
	done := make(chan struct{})
	go func() {
		defer close(done)
		line, err = term.ReadPassword(fd)
	}()
	select {
	case <-done:
		return crypto.NewSecret(line), err
	case <-c.Context().Done():
		return crypto.Secret{}, errors.Join(c.Context().Err(), term.Restore(fd, echoing))
	}
}
