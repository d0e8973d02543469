package cluster

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testContext returns a context that expires after a minute, so that a test fails instead of hanging.
func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// tempDir returns a temporary directory, in /dev/shm if that has enough room, because these tests call fsync often and a disk is slow.
func tempDir(t testing.TB) string {
	t.Helper()
	// Require 1 GiB of free space, which rules out the default 64 MB /dev/shm of a container.
	const memory, needed = "/dev/shm", 1 << 30
	if usable, err := storage.NewDisk(memory).Usable(); err != nil || usable < needed {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "sallyport-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func testKEK(t testing.TB) *crypto.KEK {
	t.Helper()
	path := filepath.Join(tempDir(t), "kek")
	if err := crypto.CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	kek, err := crypto.OpenKEK(context.Background(), path)
	if err != nil {
		t.Fatal(err)
	}
	return kek
}

func openDir(t testing.TB, path string) *DataDir {
	t.Helper()
	return openDirOf(t, path, "n1")
}

func openDirOf(t testing.TB, path, id string) *DataDir {
	t.Helper()
	d, err := storage.OpenDataDir(path, "", id)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() }) // The error is ignored because the test may have closed the directory.
	return d
}

func closeDir(t testing.TB, d *DataDir) {
	t.Helper()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

// loopback opens a real UDP socket, so it must not be used in a synctest bubble.
func loopback(t testing.TB) net.PacketConn {
	t.Helper()
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// singleNodeFixture starts single-node clusters. It keeps the same key-encryption key across restarts.
type singleNodeFixture struct {
	kek *crypto.KEK
	t   testing.TB
}

func newSingleNodeFixture(t testing.TB) singleNodeFixture {
	return singleNodeFixture{testKEK(t), t}
}

func (a singleNodeFixture) config(d *DataDir) Config {
	a.t.Helper()
	conn := loopback(a.t)
	return Config{
		DataDir: d, KEK: a.kek, Conn: conn, Bootstrap: true, Logger: slog.New(slog.DiscardHandler),
		Self: Self{Region: "eu", ClusterAddr: conn.LocalAddr().String(), URL: "https://localhost:8443", Version: "test"},
	}
}

// start runs a node that creates a cluster, or rejoins the one that its directory belongs to.
func (a singleNodeFixture) start(d *DataDir, duties ...LeaderTask) *Node {
	a.t.Helper()
	n, err := Open(a.config(d))
	if err != nil {
		a.t.Fatal(err)
	}
	n.Start(duties...)
	return n
}

// refused expects Open to fail on the data directory, and returns its error. The optional function change adjusts the configuration first.
func (a singleNodeFixture) refused(d *DataDir, change func(*Config)) error {
	a.t.Helper()
	cfg := a.config(d)
	if change != nil {
		change(&cfg)
	}
	n, err := Open(cfg)
	if err == nil {
		mustShutDown(a.t, n)
		a.t.Fatal("the node started, want a refusal")
	}
	if cfg.Conn.SetDeadline(time.Time{}) == nil {
		a.t.Error("the socket was left open")
	}
	return err
}

// waitUntilLeading waits until the node leads and has caught up.
func waitUntilLeading(ctx context.Context, t testing.TB, n *Node) {
	t.Helper()
	if err := n.WaitEstablished(ctx); err != nil {
		t.Fatal(err)
	}
}

func mustShutDown(t testing.TB, n *Node) {
	t.Helper()
	if err := n.Shutdown(); err != nil {
		t.Fatal(err)
	}
}
