//go:build faults

package faults

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// insideVariable names the environment variable that tells the re-executed test binary that it runs in its own Linux namespaces.
const insideVariable = "FAULTS_INSIDE"

func insideNamespaces() bool { return os.Getenv(insideVariable) != "" }

// runInside runs this test binary again in new network, mount and PID namespaces, and waits for it. If this process dies, so does the
// child, with all its processes, mounts and network settings.
func runInside() (status int, err error) {
	if err := needIP(); err != nil {
		return 0, err
	}
	// The kernel sends Pdeathsig to the child when the thread that started it exits, so this thread must stay alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.Env = append(os.Environ(), insideVariable+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL,
	}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getegid(), Size: 1}}
	}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("make namespaces: %w", err)
	}
	var exit *exec.ExitError
	if err := cmd.Wait(); err != nil && !errors.As(err, &exit) {
		return 0, err
	}
	if cmd.ProcessState.ExitCode() == statusUnsettled {
		return 0, errors.New("this user may make namespaces, but not set them up")
	}
	return cmd.ProcessState.ExitCode(), nil
}

// settle prepares the new namespaces: mounts become private, /proc shows this PID namespace, and loopback works.
func settle() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("keep mounts inside: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	return ip("link set lo up")
}

// needIP installs ip(8) if it is missing and that is possible.
func needIP() error {
	if _, err := exec.LookPath("ip"); err == nil {
		return nil
	}
	install := exec.Command("apt-get", "install", "-y", "--no-install-recommends", "iproute2")
	install.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive")
	if out, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("ip(8) of iproute2 is missing and cannot be installed: %w: %s", err, lastLine(out))
	}
	return nil
}
