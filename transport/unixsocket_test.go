package transport

import (
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

func TestLocalSocketSupportsLongPathsAndReplacesStaleFiles(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("who calls, and long paths, are known on Linux alone")
	}
	for name, below := range map[string]string{
		"short":                    "",
		"longer than an address":   strings.Repeat("directory/", 20),
		"as long as an address is": strings.Repeat("d", maxSocketPath),
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), below)
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if _, err := DialLocal(t.Context(), dir, "s"); err == nil {
				t.Fatal("DialLocal succeeded before the socket was created")
			}
			for range 2 { // Listen twice at the same path. The second listener must replace the socket file that the first left behind.
				serveOne(t, dir)
			}
			if _, err := DialLocal(t.Context(), dir, "s"); err == nil {
				t.Error("DialLocal succeeded on a stale socket")
			}
		})
	}
}

// serveOne listens on a Unix socket in dir, and accepts one connection.
func serveOne(t *testing.T, dir string) {
	t.Helper()
	ln, err := ListenLocal(t.Context(), dir, "s")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if info, err := os.Lstat(filepath.Join(dir, "s")); err != nil || info.Mode() != os.ModeSocket|0o600 {
		t.Errorf("the socket is %v, %v, want a socket with mode 0600", info, err)
	}
	calls := make(chan net.Conn, 1)
	go func() {
		conn, _ := ln.Accept()
		calls <- conn
	}()
	conn, err := DialLocal(t.Context(), dir, "s")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	taken := <-calls
	defer taken.Close()
	if user := LocalUser(taken); user != strconv.Itoa(os.Getuid()) {
		t.Errorf("LocalUser = %q, want this process's uid", user)
	}
}
