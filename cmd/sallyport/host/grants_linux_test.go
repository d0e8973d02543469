package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProcessCannotWidenItsFileAccessWithSymlinks(t *testing.T) {
	t.Parallel()
	needLandlock(t)
	work, ofOtherServer, outside, top := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	secret, plain := writeFile(t, outside+"/sub/file", "canary"), writeFile(t, top+"/real/file", "readable")
	for link, target := range map[string]string{top + "/current": "real", top + "/data": t.TempDir(), ofOtherServer + "/reports": outside} {
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
	}
	s := Server{
		Read:  []string{work + "/in", work + "/deep/sub", ofOtherServer + "/reports", top + "/current"},
		Write: []string{work + "/out", work},
		Env:   map[string]string{"PATH": "{home}/bin:/usr/bin:/bin"},
	}
	f := start(t, "legacy", s, isolated, func(c *Config) {
		c.DataDir, c.Servers["other"] = top+"/data", Server{Command: Command{"true"}, Write: []string{ofOtherServer}}
	})
	ada := f.open("ada")
	wantIn(t, ada.call("sh cd "+work+"; for l in in deep out ~/lib; do ln -s "+outside+" $l; done; ls . ~"), "deep", "lib")
	ada.call("crash")
	for _, command := range []string{"cat " + secret, "echo x >" + outside + "/new"} {
		if got := ada.call("sh " + command); !strings.Contains(got, "Permission denied") {
			t.Errorf("%s printed %q, want it denied", command, got)
		}
	}
	wantIn(t, ada.call("sh cat "+plain), "readable")
}

func TestSandboxGrantsNoAccessToAPathThatHasBecomeASymlink(t *testing.T) {
	dir := resolve(t.TempDir())
	link := filepath.Join(dir, "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	if pinned := pin([]string{dir, link, dir + "/missing"}); len(pinned) != 1 || resolve(pinned[0]) != dir {
		t.Errorf("pin returned %q, want only a descriptor of %s", pinned, dir)
	}
}
