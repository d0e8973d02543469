//go:build faults

package faults

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// requireNamespaces skips the test unless the process runs in its own namespaces.
func requireNamespaces(t *testing.T) {
	t.Helper()
	if !insideNamespaces() {
		t.Skip("not in namespaces of its own")
	}
}

// Cutting the power loses what was not synced, and keeps what was.
func TestPowerLossDiscardsOnlyUnsyncedWrites(t *testing.T) {
	requireNamespaces(t)
	disks, err := newLoopDisks(t.TempDir(), 2)
	if err != nil {
		t.Skip("no loop devices:", err)
	}
	defer func() {
		if err := disks.Close(); err != nil {
			t.Error(err)
		}
	}()
	const node, other = 0, 1
	if err := os.Mkdir(disks.Dir(node), 0o700); err != nil {
		t.Fatal(err)
	}
	synced := open(t, filepath.Join(disks.Dir(node), "synced"))
	write(t, synced, "kept")
	fsync(t, synced)
	dir, err := os.Open(disks.Dir(node))
	if err != nil {
		t.Fatal(err)
	}
	fsync(t, dir)
	write(t, synced, "lost")
	unsynced := open(t, filepath.Join(disks.Dir(node), "unsynced"))
	write(t, unsynced, "lost")
	renamed := open(t, filepath.Join(disks.Dir(node), "renamed"))
	write(t, renamed, "lost")
	if err := os.Rename(renamed.Name(), filepath.Join(disks.Dir(node), "synced2")); err != nil {
		t.Fatal(err)
	}
	if err := disks.Cut(node); err != nil {
		t.Fatal(err)
	}
	if _, err := unsynced.Write([]byte("x")); err == nil {
		t.Error("a write succeeded after the power loss")
	}
	for _, f := range []*os.File{synced, unsynced, renamed, dir} {
		_ = f.Close()
	}
	if err := disks.Restore(node); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(synced.Name()); err != nil || !bytes.Equal(content, []byte("kept")) {
		t.Errorf("the synced file has %q (err %v), want \"kept\"", content, err)
	}
	left, err := os.ReadDir(disks.Dir(node))
	if err != nil || len(left) != 1 {
		t.Errorf("files after the power loss = %v (err %v), want 1", left, err)
	}
	if err := os.WriteFile(filepath.Join(disks.Dir(other)+"x"), nil, 0o600); err != nil {
		t.Errorf("the other disk has lost its power too: %v", err)
	}
}

func open(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func write(t *testing.T, f *os.File, text string) {
	t.Helper()
	if _, err := f.WriteString(text); err != nil {
		t.Fatal(err)
	}
}

func fsync(t *testing.T, f *os.File) {
	t.Helper()
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
}

func TestNetworkNamespacesCanBlockAndRestoreTrafficBetweenNodes(t *testing.T) {
	requireNamespaces(t)
	n, err := newNamespaces(2)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}()
	const hub = -1
	sockets := map[int]*net.UDPConn{hub: peer(t, n.Host()+":7000")}
	for node := range 2 {
		if err := n.within(node, func() error {
			sockets[node] = peer(t, n.hostOf(node)+":7000")
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	want := func(what string, from, to int, arrives bool) {
		t.Helper()
		ok := false
		// The packet is sent repeatedly, because a new network link takes a moment to come up.
		for deadline := time.Now().Add(time.Minute); ; {
			send(t, sockets[from], what, sockets[to].LocalAddr().String())
			if _, ok = receivePacket(t, sockets[to], "", false); ok == arrives || time.Now().After(deadline) {
				break
			}
		}
		if ok != arrives {
			t.Errorf("%s: traffic arrives = %v, want %v", what, ok, arrives)
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	want("to another node", 0, 1, true)
	want("from a node to this process", 0, hub, true)
	want("from this process to a node", hub, 0, true)
	must(n.Block(0, []int{1}, true))
	want("blocked", 0, 1, false)
	want("the other way", 1, 0, true)
	want("from a blocked node to this process", 0, hub, true)
	must(n.Block(0, []int{1}, false))
	want("healed", 0, 1, true)
	must(n.Plug(0, false))
	want("from this process to a node that is unplugged", hub, 0, false)
	want("to a node that is unplugged", 1, 0, false)
	must(n.Plug(0, true))
	want("plugged in again", 1, 0, true)
	want("and the other way", 0, hub, true)
}
