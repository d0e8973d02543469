//go:build !linux

package host

import (
	"os"
	"os/exec"
)

func landlockVersion() int { return 0 }

func confine(*exec.Cmd, *grants) error { return nil }

// LaunchIfAsked does nothing, because only Linux confines servers.
func LaunchIfAsked() {}

func syncFiles(dir *os.File) error { return dir.Sync() }
