package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// enterMountNamespace reports whether the test may mount file systems. It gives this goroutine's thread and its child processes a mount
// namespace, so that the kernel removes the mounts however the test ends.
func enterMountNamespace(t *testing.T) (ok bool) {
	t.Helper()
	// The mount namespace belongs to this OS thread. The thread is never unlocked, so Go discards it when the test ends.
	runtime.LockOSThread()
	if err := syscall.Unshare(syscall.CLONE_NEWNS); err != nil {
		t.Logf("no mount namespace (%v): what disks do is left to the tests of cluster and audit", err)
		return false
	}
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		t.Logf("no private mounts (%v): what disks do is left to the tests of cluster and audit", err)
		return false
	}
	return true
}

// smallDisk mounts a tmpfs of 48 MiB, which a test can fill quickly. ok is false if the test is not allowed to mount file systems.
func smallDisk(t *testing.T) (dir string, ok bool) {
	t.Helper()
	dir = t.TempDir()
	if !enterMountNamespace(t) {
		return "", false
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=48m"); err != nil {
		t.Logf("no file system (%v): what a full disk does is left to the tests of cluster and audit", err)
		return "", false
	}
	unmounted(t, dir)
	return dir, true
}

// imageDisk mounts an image file with a file system of the given type. It skips the test if the tools or loop devices are missing.
func imageDisk(t *testing.T, kind string) (dir string) {
	t.Helper()
	if _, err := exec.LookPath("mkfs." + kind); err != nil {
		t.Skip(err)
	}
	dir = t.TempDir()
	if !enterMountNamespace(t) {
		t.Skip("no mounts")
	}
	image := filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, 400<<20); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mkfs."+kind, image).CombinedOutput(); err != nil {
		t.Fatalf("mkfs failed: %v: %s", err, out)
	}
	if out, err := exec.Command("mount", "-o", "loop", image, dir).CombinedOutput(); err != nil {
		t.Skipf("%v: %s", err, out)
	}
	unmounted(t, dir)
	return dir
}

func unmounted(t *testing.T, dir string) {
	t.Helper()
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// fillDisk fills the file system with one large file, and returns its path. The parameter leave is the number of bytes to leave free.
func fillDisk(t *testing.T, dir string, leave uint64) (path string) {
	t.Helper()
	path = filepath.Join(dir, "ballast")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 64<<10); len(block) > 0; {
		var st syscall.Statfs_t
		if err := syscall.Statfs(dir, &st); err != nil {
			t.Fatal(err)
		}
		free := st.Bavail * uint64(st.Bsize)
		if free <= leave {
			return path
		}
		_, err := f.Write(block[:min(uint64(len(block)), free-leave)])
		if errors.Is(err, syscall.ENOSPC) {
			block = block[:len(block)/2]
		} else if err != nil {
			t.Fatal(err)
		}
	}
	return path
}

// waitForReadiness waits until the node's readiness endpoint has the wanted status.
func (n *node) waitForReadiness(rt http.RoundTripper, want int) (body string) {
	n.t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(n.t); ; {
		r, err := http.NewRequestWithContext(limit, http.MethodGet, n.url+"/readyz", nil)
		if err != nil {
			n.t.Fatal(err)
		}
		resp, err := rt.RoundTrip(r)
		if err != nil {
			n.t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil {
			n.t.Fatal(err)
		}
		if resp.StatusCode == want {
			return string(text)
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			n.t.Fatalf("timed out waiting for /readyz to change from %d: %s", resp.StatusCode, text)
		}
	}
}

// waitForDiskReserve waits until the node has created its 20 MiB reserve file, which it frees when the disk is full. A test that filled
// the disk sooner would leave the node without that reserve.
func (n *node) waitForDiskReserve() {
	n.t.Helper()
	const whole = 20 << 20
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(n.t); ; {
		if st, err := os.Stat(filepath.Join(n.dir, "reserve")); err == nil && st.Size() >= whole {
			return
		}
		select {
		case <-tick.C:
		case <-limit.Done():
			n.t.Fatal("timed out waiting for the node to reserve disk space")
		}
	}
}

func (n *node) expectCallResult(t *testing.T, rt http.RoundTripper, token, want string) {
	t.Helper()
	status, body, err := exchange(rt, n.newRequest(t, token, "tools/call", "echo", `{"n":"1"}`))
	if err != nil || !strings.Contains(body, want) {
		t.Errorf("a call is answered with status %d, %v: %s; want %s", status, err, body, want)
	}
}

func TestNodeSurvivesAFullDiskAndEnforcesRevocations(t *testing.T) {
	t.Parallel()
	disk, ok := smallDisk(t)
	if !ok {
		return
	}
	s := newServer(t)
	n := newNode(t)
	n.dir = filepath.Join(disk, "data")
	n.start()
	first := n.addUpstream(s)
	second := n.issueToken("A")
	third := n.issueToken("A")
	rt, admin := n.newTransport(), n.admin()
	n.expectCallResult(t, rt, first, `"done"`)
	before := len(s.counts())
	n.waitForDiskReserve()

	// With only 1 MiB free, the node must refuse tool calls and configuration changes, but still accept revocations.
	ballast := fillDisk(t, disk, 1<<20)
	if body := n.waitForReadiness(rt, http.StatusServiceUnavailable); !strings.Contains(body, "disk") {
		t.Errorf("/readyz does not mention the disk: %s", body)
	}
	n.expectCallResult(t, rt, first, "cannot be recorded")
	var refused *wire.Error
	if _, err := admin.Put(timeoutContext(t), agent("B", "r"), client.PutOptions{}); !errors.As(err, &refused) ||
		(refused.Status != http.StatusInsufficientStorage && refused.Status != http.StatusServiceUnavailable) {
		t.Errorf("change on a full disk = %v, want 507 or 503", err)
	}
	if _, err := admin.Revoke(timeoutContext(t), wire.RevocationRequest{Kind: "token", ID: second.ID}); err != nil {
		t.Errorf("a revocation on a nearly full disk failed: %v", err)
	}
	if status, _, err := exchange(rt, n.newRequest(t, second.Text, "tools/call", "echo", `{}`)); err != nil ||
		status != http.StatusUnauthorized {
		t.Errorf("call with a revoked token = %d, %v, want 401", status, err)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	n.waitForReadiness(rt, http.StatusOK)
	n.expectCallResult(t, rt, first, `"done"`)
	n.put(agent("B", "r"))

	// Now the disk is filled completely. The node must stay up, and finish its pending writes when space is freed.
	ballast = fillDisk(t, disk, 0)
	n.waitForReadiness(rt, http.StatusServiceUnavailable)
	n.expectCallResult(t, rt, first, `"error"`)
	full := n.watchStderr("the disk is full")
	waiting := make(chan error, 1)
	go func() {
		nobody := wire.RevocationRequest{Kind: "agent", ID: "nobody", Reason: strings.Repeat("x", 250)}
		for {
			// Each revocation grows the Raft log, until one of them has to wait for disk space.
			if _, err := admin.Revoke(timeoutContext(t), nobody); !client.IsNotFound(err) {
				waiting <- err
				return
			}
			select {
			case <-full:
				waiting <- nil
				return
			default:
			}
		}
	}()
	n.waitForStderr("the disk is full")
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	n.waitForStderr("there is room on the disk again")
	if err := <-waiting; err != nil && (!errors.As(err, &refused) || refused.Status != http.StatusServiceUnavailable) {
		t.Errorf("revocation on a full disk = %v, want success or 503", err)
	}
	n.waitForReadiness(rt, http.StatusOK)
	n.expectCallResult(t, rt, first, `"done"`)
	if _, err := admin.Revoke(timeoutContext(t), wire.RevocationRequest{Kind: "token", ID: third.ID}); err != nil {
		t.Errorf("a revocation failed after disk space was freed: %v", err)
	}
	if status, _, err := exchange(rt, n.newRequest(t, third.Text, "tools/call", "echo", `{}`)); err != nil ||
		status != http.StatusUnauthorized {
		t.Errorf("call with a revoked token = %d, %v, want 401", status, err)
	}
	if seen := s.counts()[`{"n":"1"}`]; seen != before+2 {
		t.Errorf("the upstream received %d calls, want only the %d that were not refused", seen, before+2)
	}
	n.stop()
	n.start()
	n.stop()
}

// The test runs on three file systems, because different writes fail when they are full. For example, btrfs needs free space even to
// overwrite a block, and XFS needs it for each new file.
func TestNodeStartsOnAFullDiskAndAcceptsRevocations_Long(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"btrfs", "xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			disk := imageDisk(t, kind)
			n := newNode(t)
			n.dir = filepath.Join(disk, "data")
			n.start()
			n.put(agent("A", "r"))
			token := n.issueToken("A")
			n.waitForDiskReserve()
			n.stop()
			ballast := fillDisk(t, disk, 0)

			n.start()
			rt, admin := n.newTransport(), n.admin()
			if body := n.waitForReadiness(rt, http.StatusServiceUnavailable); !strings.Contains(body, "disk") {
				t.Errorf("/readyz does not mention the disk: %s", body)
			}
			if _, err := admin.Put(timeoutContext(t), agent("B", "r"), client.PutOptions{}); err == nil {
				t.Error("a change was accepted into the disk space that is reserved for revocations")
			}
			if _, err := admin.Revoke(timeoutContext(t), wire.RevocationRequest{Kind: "token", ID: token.ID}); err != nil {
				t.Errorf("a revocation on a full disk failed: %v", err)
			}
			if err := os.Remove(ballast); err != nil {
				t.Fatal(err)
			}
			n.waitForReadiness(rt, http.StatusOK)
			n.put(agent("B", "r"))
			n.stop()
		})
	}
}

func TestNodeExitsWhenItsDiskTurnsReadOnly_Long(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*node){
		"idle": func(*node) {},
		// This case writes to the Raft log on the read-only disk. It uses a revocation, because the node attempts that even
		// when it cannot write its audit log.
		"revoking": func(n *node) {
			answered := make(chan struct{})
			asked, cancel := context.WithCancel(timeoutContext(n.t))
			admin := n.admin()
			go func() {
				defer close(answered)
				if _, err := admin.Revoke(asked, wire.RevocationRequest{Kind: "agent", ID: "A"}); err == nil {
					n.t.Error("a revocation was acknowledged although the disk is read-only")
				}
			}()
			n.waitForExit()
			cancel()
			<-answered
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := imageDisk(t, "ext4")
			n := newNode(t)
			n.dir = filepath.Join(disk, "data")
			n.start()
			n.put(agent("A", "r"))
			// The option "abort" makes the file system refuse all writes, as the kernel does after a disk error.
			if out, err := exec.Command("mount", "-o", "remount,abort", disk).CombinedOutput(); err != nil {
				t.Fatalf("remount failed: %v: %s", err, out)
			}
			use(n)
			status, says := n.waitForExit(), []string{n.dir, "read-only file system", "start the node again"}
			for _, text := range says {
				if status != 1 || !strings.Contains(n.lastLine(), text) {
					t.Errorf("exit status %d, want 1 and %q in the last line:\n%s", status, text, n.errOut)
				}
			}
			expectRefusal(t, 1, startArgs(n.dir), says...)
		})
	}
}

// The test fills two disks: one for the Raft log and one for the audit log. With a single disk, the node would free its reserved space, and
// audit writes could succeed again.
func TestRevokeDeleteAndBackupWorkOnFullDisks_Long(t *testing.T) {
	t.Parallel()
	disk, ok := smallDisk(t)
	if !ok {
		return
	}
	n := newNode(t)
	n.dir = filepath.Join(disk, "data")
	n.start()
	n.put(agent("A", "r"))
	n.put(agent("B", "r"))
	n.put(upstream("crm", "https://crm.example/mcp"))
	token, records := n.issueToken("A"), filepath.Join(n.dir, "audit")
	n.waitForDiskReserve()
	n.stop()
	if err := syscall.Mount("tmpfs", records, "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	ballast := []string{fillDisk(t, records, 0)}
	n.start()
	ballast = append(ballast, fillDisk(t, disk, 0))
	n.waitForReadiness(n.newTransport(), http.StatusServiceUnavailable)

	n.mustRun("revoke", "token", token.ID)
	n.mustRun("delete", "agent", "B")
	n.mustRun("delete", "upstream", "crm")
	n.mustRun("backup", "save", filepath.Join(t.TempDir(), "backup"))

	n.kill()
	remove(t, ballast[0])
	remove(t, ballast[1])
	n.start()
	for _, subject := range []string{"token/" + token.ID, "agent/B", "upstream/crm", "backup/state"} {
		for limit := timeoutContext(t); !strings.Contains(n.mustRun("audit", "search", "-o", "json"), subject); {
			if limit.Err() != nil {
				t.Fatalf("the audit log has no record of %s", subject)
			}
		}
	}
}

func TestRestoreWithTooLittleDiskSpaceChangesNothing_Long(t *testing.T) {
	t.Parallel()
	disk, ok := smallDisk(t)
	if !ok {
		return
	}
	n := newNode(t)
	n.dir = filepath.Join(disk, "data")
	n.start()
	token, archive := n.addUpstream(newServer(t)), filepath.Join(t.TempDir(), "backup")
	// These 30 large policies and their history make the state several megabytes, too much to restore on the nearly full disk. The backup
	// archive stays small, because they compress well.
	for i := range 30 {
		n.put(policy(fmt.Sprint("p", i), `permit (principal == Agent::"`+strings.Repeat("x", 50_000)+`", action, resource);`))
	}
	n.mustRun("backup", "save", archive)
	n.waitForDiskReserve()
	fillDisk(t, disk, 4<<20)
	if status, _, says := n.runCommand("backup", "restore", archive, "--yes"); status != 1 ||
		!strings.Contains(says, "too little free space") {
		t.Errorf("restore: exit status %d, want 1 and a report of the missing space: %s", status, says)
	}
	if left, err := os.ReadDir(filepath.Join(n.dir, "raft", "snapshots")); err != nil || len(left) > 0 {
		t.Errorf("the restore left %v behind (err %v)", left, err)
	}
	n.expectCallResult(t, n.newTransport(), token, `"done"`)
	n.put(agent("B", "r"))
}

func TestNodeStartsWithoutFreeInodesAndAcceptsRevocations_Long(t *testing.T) {
	t.Parallel()
	disk, ok := smallDisk(t)
	if !ok {
		return
	}
	if err := syscall.Mount("", disk, "", syscall.MS_REMOUNT, "nr_inodes=200"); err != nil {
		t.Fatal(err)
	}
	n := newNode(t)
	n.dir = filepath.Join(disk, "data")
	n.start()
	n.put(agent("A", "r"))
	token := n.issueToken("A")
	n.waitForDiskReserve()
	n.stop()
	for i := 0; os.WriteFile(filepath.Join(disk, fmt.Sprint(i)), nil, 0o600) == nil; i++ { // Create empty files until no inode is left.
	}
	n.start()
	n.waitForReadiness(n.newTransport(), http.StatusServiceUnavailable)
	n.mustRun("revoke", "token", token.ID)
}
