package main

import (
	"archive/tar"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"
)

const (
	isolatedVariable = "DIST_TEST_ISOLATED"
	systemPath       = "/usr/sbin:/usr/bin:/sbin:/bin"
)

// rootless reports whether the tests were started without root. They then run in a user namespace with a single user
// id, so every process owns every file.
func rootless() bool { return os.Getenv(isolatedVariable) == "rootless" }

// isolated reruns the calling test in a child process with its own Linux namespaces. There the ports that the manual uses are free, only
// loopback is reachable, and no process outlives the test. It returns true in the child, and false in the parent.
func isolated(t *testing.T) bool {
	if os.Getenv(isolatedVariable) != "" {
		check(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
		check(t, unix.Mount("proc", "/proc", "proc", 0, ""))
		socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
		check(t, err)
		defer unix.Close(socket)
		loopback, err := unix.NewIfreq("lo")
		check(t, err)
		loopback.SetUint16(unix.IFF_UP)
		check(t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback))
		unix.Umask(0o022)
		return true
	}
	t.Parallel()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=4m", "-test.v")
	cmd.Env = append(os.Environ(), isolatedVariable+"=root", "PATH="+systemPath+":"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID, Pdeathsig: unix.SIGKILL}
	if os.Geteuid() != 0 {
		cmd.Env = append(cmd.Env, isolatedVariable+"=rootless")
		user{}.inNamespace(cmd.SysProcAttr)
	}
	out, err := cmd.CombinedOutput()
	if cmd.Process == nil {
		t.Fatalf("cannot create namespaces (%v): run this as root, or allow unprivileged user namespaces", err)
	}
	t.Logf("\n%s", out)
	check(t, err)
	return false
}

type user struct{ uid, gid int }

func (u user) inNamespace(attr *syscall.SysProcAttr) {
	attr.Cloneflags |= unix.CLONE_NEWUSER
	attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: u.uid, HostID: os.Geteuid(), Size: 1}}
	attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: u.gid, HostID: os.Getegid(), Size: 1}}
}

// root is the path of a directory that the test's processes use as their root file system, through chroot.
type root string

// newRoot creates a root directory with only the files that every system and container runtime provides.
func newRoot(t *testing.T) root {
	r := root(t.TempDir())
	r.write(t, "/etc/hosts", []byte("127.0.0.1 localhost\n"), 0o644)
	r.write(t, "/dev/null", nil, 0o666)
	check(t, unix.Mount("/dev/null", r.path("/dev/null"), "", unix.MS_BIND, ""))
	t.Cleanup(func() { check(t, unix.Unmount(r.path("/dev/null"), unix.MNT_DETACH)) })
	return r
}

func (r root) path(name string) string { return filepath.Join(string(r), name) }

func (r root) write(t *testing.T, name string, data []byte, mode os.FileMode) {
	check(t, os.MkdirAll(filepath.Dir(r.path(name)), 0o755))
	check(t, os.WriteFile(r.path(name), data, mode))
}

func (r root) own(t *testing.T, name string, u user) {
	if !rootless() {
		check(t, os.Chown(r.path(name), u.uid, u.gid))
	}
}

func (r root) unpack(t *testing.T, files fstest.MapFS) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file := files[name]
		if file.Mode.IsDir() {
			check(t, os.MkdirAll(r.path(name), 0o700))
		} else {
			r.write(t, name, file.Data, 0o600)
		}
		header := file.Sys.(*tar.Header)
		r.own(t, name, user{header.Uid, header.Gid})
		check(t, os.Chmod(r.path(name), file.Mode))
	}
}

// borrow copies programs and their libraries from this machine into the chroot, so that the test need not download a base system.
func (r root) borrow(t *testing.T, programs ...string) {
	for _, name := range programs {
		file, err := exec.LookPath(name)
		if err != nil {
			t.Fatalf("the package's scripts need %s: install it on this machine (%v)", name, err)
		}
		r.write(t, "/bin/"+name, read(t, file), 0o755)
		libraries, _ := exec.Command("ldd", file).Output() // ldd fails for a static program, which needs no libraries.
		for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
			r.write(t, library, read(t, library), 0o755)
		}
	}
}

func (r root) command(u user, env []string, args ...string) *exec.Cmd {
	attr := &syscall.SysProcAttr{Chroot: string(r)}
	if rootless() {
		u.inNamespace(attr)
	} else {
		attr.Credential = &syscall.Credential{Uid: uint32(u.uid), Gid: uint32(u.gid)}
	}
	return &exec.Cmd{Path: args[0], Args: args, Env: append([]string{"PATH=" + systemPath}, env...), Dir: "/", SysProcAttr: attr}
}

func (r root) shell(script string) *exec.Cmd {
	return r.command(user{}, []string{"HOME=/root"}, "/bin/sh", "-ec", script)
}
