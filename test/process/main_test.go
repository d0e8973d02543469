package process

import (
	"errors"
	"log"
	"os"
	"path/filepath"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli"
)

// TestMain runs the sallyport program instead of the tests if the binary was started under the name sallyport.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "sallyport" {
		os.Exit(cli.Main(cli.Build{Version: "test"}))
	}
	// The commands must not find the data directory or the profiles of the user who runs the tests.
	dir, err := os.MkdirTemp("", "state")
	if err := errors.Join(err, os.Setenv("XDG_STATE_HOME", dir), os.Unsetenv("SALLYPORT_CONFIG_DIR")); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	m.Run()
}
