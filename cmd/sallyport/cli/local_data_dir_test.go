package cli

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
)

func TestCLIUsesTheLocalNodeUnlessItsProfilePointsAtAnotherNode(t *testing.T) {
	t.Setenv("SALLYPORT_CONFIG_DIR", t.TempDir())
	dir := userDataDir()
	p, err := profile.Load()
	if err := errors.Join(
		err, os.Mkdir(dir, 0o700),
		os.WriteFile(filepath.Join(dir, addressFile), []byte("https://a.example:8443\n"), 0o600),
		os.WriteFile(filepath.Join(dir, listenFile), []byte("https://localhost:8443\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]string{
		"https://a.example:8443/mcp": dir,
		"https://127.0.0.1:8443":     dir,
		"https://127.0.0.1:8453":     "",
		"https://b.example:8443":     "",
	} {
		if err := p.SaveAddr(address); err != nil {
			t.Fatal(err)
		}
		if got := findUserNode(p); got != want {
			t.Errorf("with the profile at %s, got the directory %q, want %q", address, got, want)
		}
	}
}
