//go:build unix

package signin

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// isFreeInput reports whether reading from in would take nothing from another program. Input that waits before the link is shown cannot
// be the address: it is the rest of a script, or the list of a loop around the command.
func isFreeInput(in *os.File) bool {
	fd := int(in.Fd())
	if term.IsTerminal(fd) && isBackgroundJob(fd) {
		return false // the read would stop the process with SIGTTIN
	}
	events := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(events, 0); !errors.Is(err, unix.EINTR) {
			return err == nil && events[0].Revents&(unix.POLLIN|unix.POLLHUP) == 0
		}
	}
}

func isBackgroundJob(terminal int) bool {
	foreground, err := unix.IoctlGetInt(terminal, unix.TIOCGPGRP)
	return err == nil && foreground != unix.Getpgrp()
}
