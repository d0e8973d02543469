//go:build interop

package interop

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The test starts deploy/examples/chat as its README says, and has two users click through it.
func TestChatExampleServesTwoUsersInABrowser(t *testing.T) {
	t.Parallel()
	chromium, err := exec.LookPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium"))
	if err != nil {
		t.Skipf("%v: install Chromium, or set CHROMIUM to the path of it or of Chrome", err)
	}
	repository, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	// Unlike the tests' other commands, this one runs with the real home directory, because npm needs its settings and cache from there.
	install := exec.CommandContext(t.Context(), "make", "-C", repository, "deploy/examples/chat/node_modules/.package-lock.json")
	if printed, err := install.CombinedOutput(); err != nil {
		t.Fatalf("install the example's packages: %v\n%s", err, printed)
	}
	script := command(t.Context(), t, "env", "node", "--test-reporter=spec", "chat.mjs")
	script.Env = append(script.Env, "CHROMIUM="+chromium, "REPOSITORY="+repository)
	printed, err := script.CombinedOutput()
	t.Logf("%s", printed)
	if err != nil {
		t.Fatal(err)
	}
}
