//go:build !unix

package host

import (
	"errors"
	"os/exec"
)

type processGroup struct{}

func startInGroup(*exec.Cmd) (*processGroup, error) {
	return nil, errors.New("the host needs Linux or macOS, where it can end a server's descendants")
}

func (*processGroup) terminate() {}

func (*processGroup) kill() {}
