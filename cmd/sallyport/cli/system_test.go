package cli

import (
	"strings"
	"testing"
)

func TestOnlyNodeAndHostCommandsAreRefusedOnWindows(t *testing.T) {
	root := new(app).root()
	for name, isRefused := range map[string]bool{
		"node start": true, "node join": true, "node recover": true, "node mark-rolled-back": true,
		"host": true, "host forget": true, "demo": true,
		"connect": false, "login": false, "import": false, "call": false, "node list": false, "backup save": false,
	} {
		c, _, err := root.Find(strings.Fields(name))
		if err != nil {
			t.Fatal(err)
		}
		if err := checkSystem("windows", c); (err != nil) != isRefused {
			t.Errorf("%s on Windows: error %v, want a refusal: %t", name, err, isRefused)
		}
		if err := checkSystem("darwin", c); err != nil {
			t.Errorf("%s on macOS: %v, want no error", name, err)
		}
	}
}
