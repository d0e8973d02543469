package importer

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
)

func TestConfigLocationsIncludeWindowsPaths(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{"HOME", "USERPROFILE", "XDG_CONFIG_HOME", "APPDATA", "LOCALAPPDATA"} {
		t.Setenv(name, home)
	}
	var want []string
	for _, name := range []string{
		".mcp.json", "Packages/Claude_pzs8sxrjxfjjc/LocalCache/Roaming/Claude/claude_desktop_config.json", "github-copilot/intellij/mcp.json",
	} {
		if err := os.CopyFS(home, fstest.MapFS{name: {}}); err != nil {
			t.Fatal(err)
		}
		want = append(want, filepath.Join(home, name))
	}
	if got, err := Places(home); err != nil || !slices.Equal(got, want) {
		t.Errorf("Places = %q (err %v), want %q", got, err, want)
	}
}
