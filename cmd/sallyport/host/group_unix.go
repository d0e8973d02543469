//go:build unix

package host

import (
	"errors"
	"io/fs"
	"os/exec"
	"syscall"
)

// watchdogScript kills its own process group when its input ends, which happens however the host dies. Unlike Linux's parent-death signal,
// this also reaches the descendants that launchers such as npx start.
const watchdogScript = `trap '' TERM INT HUP; read -r _; kill -s KILL 0`

// processGroup is a server's process and its descendants.
type processGroup struct {
	id       int
	watchdog *exec.Cmd // nil in an image without a shell, whose processes end with the container
}

// startInGroup starts cmd in a new process group. The watchdog leads the group, so the group's id is not reused before kill.
func startInGroup(cmd *exec.Cmd) (*processGroup, error) {
	g, watchdog := &processGroup{}, exec.Command("/bin/sh", "-c", watchdogScript)
	watchdog.Env, watchdog.SysProcAttr = []string{}, &syscall.SysProcAttr{Setpgid: true}
	if _, err := watchdog.StdinPipe(); err != nil { // watchdog holds the pipe open until Wait
		return nil, err
	}
	if err := watchdog.Start(); err == nil {
		g.id, g.watchdog = watchdog.Process.Pid, watchdog
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: g.id}
	if err := cmd.Start(); err != nil {
		g.kill()
		return nil, err
	}
	if g.watchdog == nil {
		g.id = cmd.Process.Pid
	}
	return g, nil
}

func (g *processGroup) terminate() { g.signal(syscall.SIGTERM) }

func (g *processGroup) kill() {
	if g.signal(syscall.SIGKILL); g.watchdog != nil {
		_ = g.watchdog.Wait() // it was killed
	}
}

func (g *processGroup) signal(s syscall.Signal) {
	if g.id > 0 {
		_ = syscall.Kill(-g.id, s) // the group may be empty
	}
}
