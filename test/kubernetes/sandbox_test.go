//go:build kubernetes && linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	// The user ids 0 to 65535 in the test's user namespace map to this range of unprivileged ids on the host.
	firstID, idCount = 1_000_000, 1 << 16

	kit = "/kit" // kit is the directory inside the sandbox that has the Kubernetes binaries and Sallyport's release files.

	// The test binary is re-executed with one of these names in os.Args[0], which tells TestMain what to do.
	asSetup = "sandbox-setup"
	asTest  = kit + "/test"
	asPause = "/pause"
)

func TestMain(m *testing.M) {
	var err error
	switch os.Args[0] {
	case asSetup:
		err = enterRoot()
	case asTest:
		m.Run()
	case asPause: // The test binary also serves as the "pause" container of every pod, which only waits for SIGTERM.
		ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
		<-ctx.Done()
		stop()
	default:
		err = runSandbox()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runSandbox runs the tests in new Linux namespaces. When the first process in them exits, the kernel kills all the
// others and removes their mounts.
func runSandbox() error {
	if os.Geteuid() != 0 {
		return errors.New("this test needs root, to give its user namespace a range of user ids")
	}
	debian, err := os.Open(os.Getenv("KUBE_ROOT"))
	if err != nil {
		return fmt.Errorf("open KUBE_ROOT, which make test-kubernetes sets: %w", err)
	}
	defer debian.Close()
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGINT, unix.SIGTERM)
	defer stop()
	root, err := os.MkdirTemp("", "sallyport-kubernetes-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(root)
	if err := errors.Join(copyKit(root), os.Chown(root, firstID, firstID)); err != nil {
		return err
	}

	runtime.LockOSThread() // The kernel sends Pdeathsig when the parent thread exits, so this thread must stay alive.
	ids := []syscall.SysProcIDMap{{HostID: firstID, Size: idCount}}
	cmd := exec.CommandContext(ctx, root+asTest, os.Args[1:]...)
	cmd.Args[0] = asSetup
	cmd.Dir = root
	cmd.Stdin = debian
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.Env = []string{"PATH=" + kit + ":/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "KUBECONFIG=" + adminConfig}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS,
		UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true, Credential: &syscall.Credential{}, Pdeathsig: unix.SIGKILL,
	}
	if err := cmd.Run(); err != nil {
		if os.Rename(root+"/var/log", root+"-logs") == nil {
			return fmt.Errorf("%w; the logs of Kubernetes and the pods are in %s-logs", err, root)
		}
		return fmt.Errorf("run the sandbox: %w", err)
	}
	return nil
}

// copyKit copies the Kubernetes binaries and Sallyport's release files into the sandbox's root directory, because the sandbox's users may
// be unable to read the originals.
func copyKit(root string) error {
	files := map[string]string{"test": "/proc/self/exe"}
	for _, name := range []string{
		"etcd", "coredns", "helm", "kubeadm", "kubectl", "kubelet", "kube-apiserver", "kube-controller-manager", "kube-proxy", "kube-scheduler",
	} {
		files[name] = filepath.Join(os.Getenv("KUBE_BIN"), name)
	}
	for _, suffix := range []string{"chart.tgz", "image.oci.tar", "linux_" + runtime.GOARCH + ".tar.gz"} {
		found, _ := filepath.Glob("../../bin/dist/sallyport_*_" + suffix)
		if len(found) != 1 {
			return fmt.Errorf("bin/dist has %d files that end with %s, want one: run make dist", len(found), suffix)
		}
		files[suffix] = found[0]
	}
	unix.Umask(0o022)
	if err := os.Mkdir(root+kit, 0o755); err != nil {
		return err
	}
	for name, source := range files {
		if err := copyProgram(filepath.Join(root, kit, name), source); err != nil {
			return err
		}
	}
	return nil
}

func copyProgram(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// setupScript unpacks the archive on stdin into the working directory, makes that the root, and runs its arguments there. The shell stays
// as process 1, to reap the orphans of containerd.
const setupScript = `set -e
tar -x --numeric-owner --exclude './dev/*'
mount --make-rprivate /
mount --bind "$PWD" "$PWD"
cd "$PWD"
mount -t proc proc proc
mount -t sysfs sys sys
mount --rbind /sys/fs/cgroup sys/fs/cgroup # the kubelet reads it, and has no right to write
mount -t tmpfs -o mode=755 run run
mount -t tmpfs -o mode=755 dev dev
for device in null zero full random urandom tty; do
	touch dev/$device
	mount --bind /dev/$device dev/$device
done
mkdir dev/shm machine
ln -s /proc/self/fd dev/fd
pivot_root . machine
cd /
exec /bin/bash -ec 'umount --lazy /machine; mount --make-rshared /; "$@" </dev/null; exit' bash "$@"`

func enterRoot() error {
	return syscall.Exec("/bin/sh", append([]string{"sh", "-c", setupScript, "sh", asTest}, os.Args[1:]...), os.Environ())
}
