//go:build install

package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The test runs `go install` with the public module path. Git is redirected from GitHub to a local copy of the repository.
func TestGoInstallBuildsTheProgramFromItsModulePath(t *testing.T) {
	checkout, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	run := func(env []string, name string, args ...string) string {
		t.Helper()
		c := exec.Command(name, args...)
		c.Dir, c.Env = dir, append(os.Environ(), env...)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s failed: %v\n%s", strings.Join(c.Args, " "), err, out)
		}
		return string(out)
	}
	repository := filepath.Join(dir, "published")
	git := []string{
		"GIT_DIR=" + repository, "GIT_WORK_TREE=" + checkout,
		"GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t@example", "GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@example",
	}
	run(nil, "git", "init", "-q", "--bare", repository)
	run(git, "git", "-C", checkout, "add", "-A")
	run(git, "git", "-C", checkout, "commit", "-q", "-m", "release")
	run(git, "git", "-C", checkout, "tag", "v0.0.1")

	cache := strings.TrimSpace(run(nil, "go", "env", "GOMODCACHE"))
	proxy := strings.TrimSpace(run(nil, "go", "env", "GOPROXY"))
	// `go install` has to recompile all of Sallyport's packages here, so optimization is turned off to save time.
	const unoptimized = "-gcflags=github.com/sallyport-gateway/...=-N -l -dwarf=false"
	run([]string{
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url." + repository + ".insteadOf",
		"GIT_CONFIG_VALUE_0=https://github.com/sallyport-gateway/sallyport",
		"GOPRIVATE=github.com/sallyport-gateway", "GOPROXY=file://" + cache + "/cache/download," + proxy, "GOSUMDB=off",
		"GOMODCACHE=" + filepath.Join(dir, "cache"), "GOBIN=" + dir, "CGO_ENABLED=0", "GOGC=300",
		"GOFLAGS=-modcacherw -trimpath -gcflags=all=-dwarf=false",
	}, "go", "install", unoptimized, "-ldflags=-w", "github.com/sallyport-gateway/sallyport/cmd/sallyport@v0.0.1")
	if got := run(nil, filepath.Join(dir, "sallyport"), "version"); got != "sallyport v0.0.1\n" {
		t.Errorf("sallyport version printed %q, want \"sallyport v0.0.1\"", got)
	}
}
