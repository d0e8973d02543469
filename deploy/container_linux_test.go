package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// These values must match those of the released container image.
const (
	entrypoint = "/usr/bin/sallyport"
	dataDir    = "/var/lib/sallyport"
	imageUser  = 65532
)

// container simulates a container: it runs sallyport in a read-only root directory that has only the executable and the mounts.
type container struct {
	Root     string
	Hostname string
	UID, GID int
	Groups   []int
	Env      []string
	Mounts   []mount

	*endpoint `json:"-"`
	t         *testing.T
}

type mount struct {
	Source, Target string
	ReadOnly       bool
}

// newContainer prepares a container with a new IP address. The text in resolver is added to the container's /etc/resolv.conf.
func (n *network) newContainer(hostname, resolver string, aliases ...string) *container {
	program, err := filepath.Abs("../bin/sallyport")
	check(n.t, err)
	if _, err := os.Stat(program); err != nil {
		n.t.Fatalf("%v: run make build", err)
	}
	c := &container{
		t: n.t, endpoint: n.attach(), Root: n.t.TempDir(), Hostname: hostname, UID: mapped(imageUser), GID: mapped(imageUser),
		Env:    []string{"HOME=" + dataDir, "SALLYPORT_DATA_DIR=" + dataDir},
		Mounts: []mount{{program, entrypoint, true}, {"/proc", "/proc", false}},
	}
	c.write(entrypoint, "")
	check(n.t, os.Mkdir(filepath.Join(c.Root, "proc"), 0o755))
	c.write("/etc/resolv.conf", fmt.Sprintf("nameserver %s\n%s\n", n.host, resolver))
	c.write("/etc/hosts", fmt.Sprintf("127.0.0.1 localhost\n%s %s %s\n", c.addr, strings.Join(aliases, " "), hostname))
	return c
}

func (c *container) write(name, content string) {
	writeFile(c.t, filepath.Join(c.Root, name), content, 0o644)
}

func writeFile(t *testing.T, name, content string, mode fs.FileMode) {
	check(t, os.MkdirAll(filepath.Dir(name), 0o755))
	check(t, os.WriteFile(name, []byte(content), mode))
}

func (c *container) mount(dir, target string, readOnly bool) {
	check(c.t, os.MkdirAll(filepath.Join(c.Root, target), 0o755))
	c.Mounts = append(c.Mounts, mount{dir, target, readOnly})
}

func (c *container) command(ctx context.Context, args []string) *exec.Cmd {
	spec, err := json.Marshal(c)
	check(c.t, err)
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args = append([]string{asContainer, string(spec)}, args...)
	cmd.ExtraFiles = []*os.File{c.netns}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWUTS}
	return cmd
}

// enterContainer runs in a child process of the test. It enters the container that the JSON in spec describes, and replaces the process
// with sallyport. It returns only if it fails.
func enterContainer(spec string) error {
	var c container
	if err := json.Unmarshal([]byte(spec), &c); err != nil {
		return err
	}
	runtime.LockOSThread() // Setns changes the network namespace of one thread only, so this goroutine must stay on its thread.
	const netns = 3
	if err := errors.Join(unix.Setns(netns, unix.CLONE_NEWNET), unix.Close(netns), unix.Sethostname([]byte(c.Hostname))); err != nil {
		return fmt.Errorf("enter the namespaces: %w", err)
	}
	for _, m := range append([]mount{{c.Root, "/", true}}, c.Mounts...) {
		target := filepath.Join(c.Root, m.Target)
		err := unix.Mount(m.Source, target, "", unix.MS_BIND|unix.MS_REC, "")
		if err == nil && m.ReadOnly {
			err = unix.MountSetattr(unix.AT_FDCWD, target, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
	}
	if err := errors.Join(unix.Chroot(c.Root), unix.Chdir("/")); err != nil {
		return fmt.Errorf("change the root: %w", err)
	}
	if c.UID != 0 {
		if err := errors.Join(syscall.Setgroups(c.Groups), syscall.Setgid(c.GID), syscall.Setuid(c.UID)); err != nil {
			return fmt.Errorf("change the user: %w", err)
		}
	}
	return unix.Exec(entrypoint, append([]string{entrypoint}, os.Args[2:]...), c.Env)
}

// exec runs a sallyport command in the container, waits for it to exit, and returns its standard output.
func (c *container) exec(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	var stderr strings.Builder
	cmd := c.command(ctx, args)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w: %s%s", c.Hostname, strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (c *container) mustExec(args ...string) string {
	c.t.Helper()
	out, err := c.exec(args...)
	check(c.t, err)
	return out
}

// process is the main process of a container.
type process struct {
	cmd      *exec.Cmd
	log      string
	stopping atomic.Bool
	done     chan struct{}
}

// start runs sallyport in the container in the background. If the process exits unexpectedly, the test fails. It is not restarted as a
// real container would be, because that would hide a crash.
func (c *container) start(args []string) *process {
	log, err := os.Create(filepath.Join(c.t.TempDir(), "log"))
	check(c.t, err)
	defer log.Close()
	p := &process{cmd: c.command(context.Background(), args), log: log.Name(), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = log, log
	check(c.t, p.cmd.Start())
	go func() {
		defer close(p.done)
		if err := p.cmd.Wait(); !p.stopping.Load() {
			c.t.Errorf("%s exited unexpectedly: %v", c.Hostname, err)
		}
	}()
	c.t.Cleanup(func() {
		p.kill()
		if c.t.Failed() {
			text := p.output()
			c.t.Logf("end of the log of %s at %s:\n%s", c.Hostname, c.addr, text[max(0, len(text)-4000):])
		}
	})
	return p
}

func (p *process) output() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

func (p *process) kill() {
	p.stopping.Store(true)
	_ = p.cmd.Process.Kill() // The error is ignored, because the process may have exited already.
	<-p.done
}

// terminate sends SIGTERM and expects a clean exit within the grace period.
func (p *process) terminate(grace time.Duration) error {
	p.stopping.Store(true)
	if err := p.cmd.Process.Signal(unix.SIGTERM); err != nil {
		return err
	}
	defer time.AfterFunc(grace, p.kill).Stop()
	<-p.done
	if !p.cmd.ProcessState.Success() {
		return fmt.Errorf("after SIGTERM: %s", p.cmd.ProcessState)
	}
	return nil
}
