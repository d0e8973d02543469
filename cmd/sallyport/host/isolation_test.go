//go:build unix

package host

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func needLandlock(t *testing.T) {
	if landlockVersion() < 3 {
		t.Skip("the kernel cannot confine processes")
	}
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEachCallerKeepsPrivateDirectoriesUntilTheyAreExplicitlyDeleted(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{Env: map[string]string{"PLACES": "{home} {tmp} {work}"}}, isolated)
	ada, bob := f.open("ada"), f.open("bob")
	const read = "sh cat ~/file $TMPDIR/file file"
	places := ada.call("env PLACES")
	wantIn(t, ada.call("sh echo $HOME $TMPDIR $(pwd)"), filepath.Base(strings.Fields(places)[1]))
	for name, c := range map[string]*client{"ada": ada, "bob": bob} {
		c.call("sh for d in $PLACES; do printf " + name + " >$d/file; done; mkdir -p ro/ro; chmod 500 ro")
		c.call("crash")
	}
	wantIn(t, ada.call(read), "adaadaada")
	if n, err := Forget(f.host.config, "ada"); n != 1 || err != nil {
		t.Errorf("Forget removed %d callers (err %v), want 1", n, err)
	}
	for _, dir := range strings.Fields(places) {
		if isDir(dir) {
			t.Errorf("%s remains, want it removed", dir)
		}
	}
	wantIn(t, bob.call(read), "bobbobbob")
	if _, err := Forget(f.host.config, "ada"); err == nil {
		t.Error("Forget found a caller twice, want an error")
	}
	if n, err := Forget(f.host.config, "Agent"); n != 1 || err != nil {
		t.Errorf("Forget removed %d callers of the agent (err %v), want 1", n, err)
	}
}

func TestHostSandboxesServers(t *testing.T) {
	t.Parallel()
	needLandlock(t)
	// The server may read the directory parent. The host's configuration and other callers' data are inside it, and must
	// stay unreadable nonetheless.
	parent := t.TempDir()
	shared := t.TempDir()
	outside := writeFile(t, filepath.Join(t.TempDir(), "file"), "canary")
	script, file := writeFile(t, filepath.Join(parent, "script"), "readable"), writeFile(t, filepath.Join(parent, "host.yaml"), "canary")
	if err := os.Symlink(file, filepath.Join(parent, "link")); err != nil {
		t.Fatal(err)
	}
	s := Server{Read: []string{parent}, Write: []string{shared + "/{caller}"}, Env: map[string]string{"OWN": shared + "/{caller}"}}
	f := start(t, "legacy", s, isolated, func(c *Config) { c.Path, c.DataDir = file, filepath.Join(parent, "data") })
	ada, bob := f.open("ada"), f.open("bob")
	wantIn(t, ada.call("sh echo canary | tee ~/notes $OWN/notes; cat $OWN/notes "+script), "canary\ncanary\nreadable")
	pid, home := ada.call("pid"), ada.call("env HOME")
	for _, command := range []string{
		"cat " + outside, "cat " + file, "cat " + parent + "/link", "cat " + home + "/notes", "ls " + home,
		"cat " + ada.call("env OWN") + "/notes",
		"cat /proc/" + pid + "/environ", "cat /proc/" + pid + "/root" + file, fmt.Sprintf("cat /proc/%d/environ", os.Getpid()),
		"echo x >>" + script, "echo x >" + shared + "/new",
	} {
		if got := bob.call("sh " + command); !strings.Contains(got, "Permission denied") {
			t.Errorf("%s printed %q, want it denied", command, got)
		}
	}
	wantIn(t, bob.call("sh mkdir a b; echo moved >a/f; ln a/f b/f; cat b/f; grep CapEff /proc/self/status"), "moved", "0000000000000000")
	wantIn(t, f.log.String(), "a granted directory holds the host's own files")
	if landlockVersion() >= 9 {
		socket := filepath.Join(shared, "s")
		defer must(net.Listen("unix", socket)).Close()
		wantIn(t, bob.call("dial "+socket), "permission denied")
		wantIn(t, bob.call("sh kill -0 "+pid), "not permitted")
	}
}

func TestServerInstalledOutsideSystemDirectoriesCanRun(t *testing.T) {
	t.Parallel()
	needLandlock(t)
	prefix := t.TempDir()
	writeFile(t, prefix+"/venv/lib/main", "exec "+must(os.Executable()))
	program := writeFile(t, prefix+"/venv/bin/server", "#!/bin/sh\n. "+prefix+"/venv/lib/main")
	if err := os.Symlink(program, prefix+"/server"); err != nil {
		t.Fatal(err)
	}
	writeFile(t, prefix+"/local/bin/helper", "#!/bin/sh\nexec shimmed")
	writeFile(t, prefix+"/.pyenv/shims/shimmed", "#!/bin/sh\ncat "+writeFile(t, prefix+"/.pyenv/versions/1", "helped"))
	s := Server{Command: []string{prefix + "/server"}, Read: []string{must(os.Executable())}}
	s.Env = map[string]string{"PATH": prefix + "/local/bin:" + prefix + "/.pyenv/shims:" + prefix + ":/usr/bin:/bin"}
	c := start(t, "legacy", s, isolated).open("ada")
	wantIn(t, c.call("sh helper"), "helped")
	wantIn(t, c.call("sh ls "+prefix), "Permission denied")
}

func TestHostWarnsOrRefusesToStartIfTheKernelCannotIsolateServers(t *testing.T) {
	for _, test := range []struct {
		version    int
		isRequired bool
		want       string
	}{
		{0, false, "WARN.*read and change the secrets"},
		{0, true, "requireIsolation is set.*read and change"},
		{2, true, "requireIsolation is set.*truncate"},
		{6, true, "WARN.*can still connect to Unix sockets"},
		{9, true, "^<nil>$"},
	} {
		var log logBuffer
		err := checkKernel(test.version, test.isRequired, slog.New(slog.NewTextHandler(&log, nil)))
		if got := log.String() + fmt.Sprint(err); !regexp.MustCompile(test.want).MatchString(got) {
			t.Errorf("version %d gives %q, want %q", test.version, got, test.want)
		}
	}
}

func TestUnixSocketPathFitsInTMPDIREvenIfTheDataDirectoryPathIsLong(t *testing.T) {
	t.Parallel()
	f := start(t, "legacy", Server{}, isolated, func(c *Config) { c.DataDir = filepath.Join(c.DataDir, strings.Repeat("long", 20)) })
	ada := f.open("ada")
	tmp := ada.call("env TMPDIR")
	wantIn(t, ada.call("sh mkdir $TMPDIR/org.chromium.Chromium.abcdef && echo made"), "made")
	socket, err := net.Listen("unix", tmp+"/org.chromium.Chromium.abcdef/SingletonSocket")
	if err != nil {
		t.Fatalf("a browser cannot listen in %s: %v", tmp, err)
	}
	_ = socket.Close()
	if landlockVersion() >= 3 {
		wantIn(t, f.open("bob").call("sh ls "+tmp+"/ 2>&1"), "Permission denied")
	}
	f.stop()
	if isDir(filepath.Dir(tmp)) {
		t.Errorf("%s remains after the process has ended", filepath.Dir(tmp))
	}
}
