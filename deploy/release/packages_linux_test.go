package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

func TestLintianFindsNoErrors(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("lintian"); err != nil {
		t.Skip("NOT TESTED: lintian is not installed")
	}
	run(t, exec.Command("lintian", "--fail-on", "error", built(t, "sallyport_*_linux_"+runtime.GOARCH+".deb")))
}

func TestDebianPackageInstallsAndRunsANode(t *testing.T) {
	if !isolated(t) {
		return
	}
	r := newRoot(t)
	r.borrow(t, "sh", "rm", "getent", "groupadd", "useradd")
	r.write(t, "/etc/passwd", []byte("root:x:0:0::/root:/bin/sh\n"), 0o644)
	r.write(t, "/etc/group", []byte("root:x:0:\n"), 0o644)
	for _, dir := range []string{"/run", "/tmp", "/var/lib"} {
		check(t, os.MkdirAll(r.path(dir), 0o755))
	}

	// The test unpacks the package itself, because not every machine has dpkg.
	pattern, script := takeLine(t, manual(t, "From a package"), "dpkg -i ")
	control, data := openDeb(t, built(t, pattern))
	r.unpack(t, data)
	maintainerScript := func(name string, args ...string) string {
		r.write(t, name, control[name].Data, control[name].Mode)
		return run(t, r.command(user{}, nil, append([]string{"/" + name}, args...)...))
	}
	wantText(t, maintainerScript("postinst", "configure", ""), "/usr/share/doc/sallyport/operate/install.md")

	for name, text := range map[string]string{
		"doc/sallyport/operate/install.md":         "From a package",
		"doc/sallyport/copyright":                  "github.com/hashicorp/raft v",
		"bash-completion/completions/sallyport":    "__start_sallyport",
		"zsh/vendor-completions/_sallyport":        "#compdef sallyport",
		"fish/vendor_completions.d/sallyport.fish": "complete -c sallyport",
	} {
		wantText(t, string(read(t, r.path("/usr/share"), name)), text)
	}
	wantText(t, string(read(t, r.path("/usr/lib/systemd/system/sallyport-host.service"))), "\nUser=sallyport-host\n")
	wantText(t, run(t, r.shell("getent passwd sallyport-host")), "/var/lib/sallyport-host")
	page, err := io.ReadAll(gunzip(t, bytes.NewReader(read(t, r.path("/usr/share/man/man1/sallyport-node-start.1.gz")))))
	check(t, err)
	wantText(t, string(page), `\fB\-\-data\-dir string\fR`)
	wantText(t, string(read(t, built(t, strings.Replace(pattern, ".deb", ".cdx.json", 1)))), "pkg:golang/github.com/hashicorp/raft@v")

	before, after := cut(t, script, "systemctl enable --now sallyport\n")
	shell := func(script string) string { return run(t, r.shell(after+script)) }
	run(t, r.shell(before))
	stop, err := startUnit(t, r)
	check(t, err)
	firstCall(t, shell)

	t.Log("the timer's service saves a backup")
	wantText(t, string(read(t, r.path("/usr/lib/systemd/system/sallyport-backup.timer"))), "\nOnCalendar=")
	backup, account := prepareUnit(t, r, "sallyport-backup.service")
	saved := run(t, r.command(account, strings.Fields(backup["Environment"]), r.shell(backup["ExecStart"]).Args...))
	wantText(t, saved, "saved cluster")

	t.Log("an upgrade keeps the user and the data")
	maintainerScript("prerm", "upgrade", "2")
	maintainerScript("postrm", "upgrade", "2")
	maintainerScript("postinst", "configure", "1")
	stop()
	stop, err = startUnit(t, r)
	check(t, err)
	wantText(t, shell("sallyport get agents"), "MyAgent")
	stop()

	t.Log("an unmounted disk does not become a new cluster")
	check(t, os.Rename(r.path(dataDir), r.path("/disk")))
	_, err = startUnit(t, r)
	wantText(t, fmt.Sprint(err), "--bootstrap")
	// This also checks that the failed start wrote nothing to the data directory, because os.Remove refuses a directory that is not empty.
	check(t, os.Remove(r.path(dataDir)))
	check(t, os.Rename(r.path("/disk"), r.path(dataDir)))

	t.Log("a purge keeps the key")
	maintainerScript("prerm", "remove")
	maintainerScript("postrm", "remove")
	wantText(t, maintainerScript("postrm", "purge"), "kept /var/lib/sallyport")
	read(t, r.path(dataDir), "node.key")
}

// prepareUnit reads an installed systemd unit and creates its StateDirectory. It returns the unit's settings and its user.
func prepareUnit(t *testing.T, r root, name string) (map[string]string, user) {
	unit := map[string]string{}
	for line := range strings.Lines(string(read(t, r.path("/usr/lib/systemd/system"), name))) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[key] = value
	}
	var u user
	account := run(t, r.shell("getent passwd "+unit["User"]))
	if _, err := fmt.Sscanf(regexp.MustCompile(`\d+:\d+`).FindString(account), "%d:%d", &u.uid, &u.gid); err != nil || u.uid == 0 {
		t.Fatalf("want an unprivileged user for the unit, got %q", account)
	}
	state := "/var/lib/" + unit["StateDirectory"]
	check(t, os.MkdirAll(r.path(state), 0o700))
	r.own(t, state, u)
	return unit, u
}

// startUnit starts the installed sallyport.service as systemd would, but without systemd's sandbox.
func startUnit(t *testing.T, r root) (stop func(), err error) {
	unit, u := prepareUnit(t, r, "sallyport.service")
	file, optional := strings.CutPrefix(unit["EnvironmentFile"], "-")
	env, err := os.ReadFile(r.path(file))
	if !optional {
		check(t, err)
	}
	if stop, err = startNode(t, r.command(u, strings.Fields(string(env)), strings.Fields(unit["ExecStart"])...)); err != nil {
		return nil, err
	}
	post, privileged := strings.CutPrefix(unit["ExecStartPost"], "+")
	if privileged {
		u = user{}
	}
	run(t, r.command(u, nil, strings.Fields(post)...))
	return stop, nil
}
