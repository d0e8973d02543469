//go:build unix

package host

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fakeNPM is a script that imitates npm. It installs a package that runs the test binary. If its directory has a file named "stall", it
// hangs halfway. If it has a file named "fail", it exits with an error.
const fakeNPM = `#!/bin/sh
mkdir -p node_modules/.bin node_modules/@a/b
echo '{"dependencies":{"@a/b":"1"}}' >package.json
echo '{"bin":{"serve":"main.js"}}' >node_modules/@a/b/package.json
echo "npm has begun with the token $NPM_TOKEN"
[ -e "${0%/*}/stall" ] && sleep 60
[ -e "${0%/*}/fail" ] && exit 1
printf '#!/bin/sh\nPACKAGE=%s ARGS="$*" exec PROGRAM' "$PWD" >node_modules/.bin/serve
chmod +x node_modules/.bin/serve
{ env; cat OUTSIDE NPMRC "${0%/*}/../ca.pem"; } >seen 2>&1
exit 0
`

func TestPackagesAreInstalledOnceAndCompletely(t *testing.T) {
	needLandlock(t)
	t.Setenv("NPM_TOKEN", "registry-token")
	t.Setenv("DEPLOY_TOKEN", "canary")
	dir, program := t.TempDir(), must(os.Executable())
	npmrc := writeFile(t, dir+"/npmrc", "npmrc-token\ncafile = "+writeFile(t, dir+"/ca.pem", "the company's CA"))
	outside := writeFile(t, dir+"/outside", "canary")
	writeFile(t, dir+"/bin/npm", strings.NewReplacer("PROGRAM", program, "OUTSIDE", outside, "NPMRC", npmrc).Replace(fakeNPM))
	npx := writeFile(t, dir+"/bin/npx", "#!/bin/sh\nexit 1")
	run := func(spec, mark string) *fixture {
		if _, _ = os.Remove(dir+"/bin/stall"), os.Remove(dir+"/bin/fail"); mark != "" {
			writeFile(t, dir+"/bin/"+mark, "")
		}
		s := Server{Command: []string{npx, "-y", spec, "{work}"}, Read: []string{program, outside}}
		s.Env = map[string]string{"SETTING": "canary"}
		return start(t, "legacy", s, isolated, func(c *Config) { c.DataDir, c.NPMRC = dir+"/data", npmrc })
	}
	f := run("@a/b@1.0.0", "stall")
	f.waitForLog("npm has begun with the token [secret]")
	f.stop()

	f = run("@a/b@1.0.0", "")
	ada := f.open("ada")
	installed := ada.call("env PACKAGE")
	wantIn(t, f.open("bob").call("env PACKAGE"), installed)
	wantIn(t, ada.call("env ARGS"), "/s/work")
	wantIn(t, ada.call("sh echo x >>$PACKAGE/package.json"), "Permission denied")
	wantIn(t, ada.call("sh cat "+npmrc+"; echo token=$NPM_TOKEN."), "Permission denied", "token=.")
	seen := string(must(os.ReadFile(installed + "/seen")))
	if wantIn(t, seen, "registry-token", "npmrc-token", "company's CA"); strings.Contains(seen, "canary") || strings.Contains(seen, "key-of") {
		t.Errorf("the installer saw %s, want only the registry's tokens", seen)
	}
	if all := must(filepath.Glob(dir + "/data/packages/*-*")); len(all) != 1 {
		t.Errorf("got the installations %q, want one", all)
	}
	f.stop()

	f = run("@a/b@1.0.0", "stall")
	wantIn(t, f.open("ada").call("env PACKAGE"), installed)
	f.stop()

	f = run("@a/b", "fail")
	wantIn(t, f.client("ada").initialize(), "could not be installed")
	wantIn(t, f.host.Status()[0].Problem, "could not be installed")
	f.stop()
	for _, mark := range []string{"", "fail"} {
		f = run("@a/b", mark)
		f.open("ada")
		f.stop()
	}
	wantIn(t, f.log.String(), "its previous installation is used")
}

func TestCallersGetAnExplanationWhileAServerIsStillBeingInstalled(t *testing.T) {
	needLandlock(t)
	dir := t.TempDir()
	writeFile(t, dir+"/bin/npm", "#!/bin/sh\nsleep 600")
	s := Server{Command: []string{writeFile(t, dir+"/bin/npx", ""), "-y", "@a/b"}, StartTimeout: Duration(time.Millisecond)}
	f := start(t, "legacy", s, isolated, func(c *Config) { c.DataDir = dir + "/data" })
	for _, caller := range []string{"ada", "bob"} {
		wantIn(t, f.client(caller).initialize(), "is still being installed")
	}
	if status := f.host.Status()[0]; status.Failures > 0 || status.Problem != "" {
		t.Errorf("the status is %+v, want no failure", status)
	}
}

func TestDiscoverRequestWaitsWhileTheServerIsBeingInstalled(t *testing.T) {
	needLandlock(t)
	dir := t.TempDir()
	writeFile(t, dir+"/bin/npm", "#!/bin/sh\nuntil [ -e "+dir+"/bin/end ]; do sleep 0.05; done; exit 1")
	s := Server{Command: []string{writeFile(t, dir+"/bin/npx", ""), "-y", "@a/b"}}
	f := start(t, "legacy", s, isolated, func(c *Config) { c.DataDir = dir + "/data" })
	f.waitForLog("installing the server")
	in := f.host.pool.installer
	in.mu.Lock()
	for _, i := range in.latest {
		// Pretend that the installation began long ago. A new request must still wait for it instead of timing out at once.
		i.began = i.began.Add(-installTimeout / 2)
	}
	in.mu.Unlock()
	probe := f.client("ada").post(
		`"id":1,"method":"server/discover","params":{"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28"}}`,
	)
	defer probe.Body.Close()
	wantIn(t, probe.Header.Get("Sallyport-Installing"), "true")
	writeFile(t, dir+"/bin/end", "")
	wantIn(t, string(must(io.ReadAll(probe.Body))), "could not be installed")
}

func TestParseNPXSeparatesPackagesFromArguments(t *testing.T) {
	for command, want := range map[string]string{
		"npx -y @a/b@1.2.3 -y /data":              "&{[@a/b@1.2.3] []  [-y /data]}",
		"/bin/npx --yes -q -- a":                  "&{[a] []  []}",
		"npx a@latest":                            "&{[a@latest] []  []}",
		"npx -y -p a --package=b run x":           "&{[a b] [] run [x]}",
		"npx -y --registry https://npm.example a": "&{[a] [--registry=https://npm.example]  []}",
		"npx -y ./a":                              "<nil>", "npx -y -c a": "<nil>", "npx --no a": "<nil>", "npx -y": "<nil>", "npx -p a": "<nil>",
		"npx sh": "<nil>", "node a": "<nil>",
	} {
		if got := fmt.Sprint(parseNPX(Server{Command: strings.Fields(command)})); got != want {
			t.Errorf("parseNPX(%s) = %s, want %s", command, got, want)
		}
	}
}

func FuzzParseNPX(f *testing.F) {
	f.Add("-y --registry=r -p a b c")
	f.Fuzz(func(t *testing.T, args string) {
		if c := parseNPX(Server{Command: strings.Split("npx "+args, " ")}); c != nil && len(c.packages) == 0 {
			t.Errorf("npx %s has no package", args)
		}
	})
}
