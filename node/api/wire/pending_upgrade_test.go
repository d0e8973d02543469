package wire

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestManualListsTheFeaturesThatWaitForTheUpgrade(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/upgrades.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, feature := range slices.Concat(slices.Collect(maps.Values(featuresOfLevel))...) {
		if !strings.Contains(strings.ToLower(string(page)), "| "+feature+" |") {
			t.Errorf("docs/reference/upgrades.md has no row for %q", feature)
		}
	}
}
