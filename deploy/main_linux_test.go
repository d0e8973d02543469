package deploy

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The test binary runs itself as a child process with one of these names as os.Args[0], from which TestMain chooses the child's role.
const (
	asSandbox   = "deploy-sandbox"
	asContainer = "deploy-container"
)

func TestMain(m *testing.M) {
	var err error
	switch os.Args[0] {
	case asContainer:
		err = enterContainer(os.Args[1])
	case asSandbox:
		if err = prepareSandbox(); err == nil {
			m.Run()
		}
	default:
		err = runSandbox()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runSandbox runs the tests in new Linux namespaces, so that they cannot reach the real network, and leave no process,
// mount or network interface behind.
func runSandbox() error {
	// The thread must stay alive, because Linux kills the child (Pdeathsig) as soon as the thread that started it exits.
	runtime.LockOSThread()
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0] = asSandbox
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID, Pdeathsig: unix.SIGKILL}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
		cmd.Env = append(os.Environ(), rootlessVariable+"=1")
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("create namespaces, which needs root or unprivileged user namespaces: %w", err)
	}
	return cmd.Wait()
}

func prepareSandbox() error {
	unix.Umask(0o022)
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	return errors.Join(unix.Mount("proc", "/proc", "proc", 0, ""), linkUp("lo"))
}

const rootlessVariable = "DEPLOY_TEST_ROOTLESS"

// mapped translates a container's user or group id to one that exists in the tests' namespaces. If the tests do not run
// as root, only the id 0 exists there.
func mapped(id int64) int {
	if os.Getenv(rootlessVariable) != "" {
		return 0
	}
	return int(id)
}

// eventually calls the function try until it returns nil, and fails the test after two minutes.
func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for err := try(); err != nil; err = try() {
		if t.Failed() || time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s: %v", what, err)
		}
		time.Sleep(250 * time.Millisecond)
	}
}

// step logs the name and time of the test's next step, so that it can be matched with the nodes' logs.
func step(t *testing.T, what string) {
	t.Helper()
	t.Log(time.Now().UTC().Format(time.TimeOnly), what)
}
