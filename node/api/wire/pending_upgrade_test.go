package wire

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestManualListsTheFeaturesThatWaitForTheUpgrade(t *testing.T) {
	page, err := os.ReadFile("../../../docs/operate/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, feature := range slices.Concat(slices.Collect(maps.Values(featuresOfLevel))...) {
		if !strings.Contains(strings.ToLower(string(page)), "| "+feature+" |") {
			t.Errorf("docs/operate/upgrade.md has no row for %q", feature)
		}
	}
}
