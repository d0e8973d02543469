package api

import (
	"os"
	"strings"
	"testing"
)

func TestManualListsTheFeaturesThatWaitForTheUpgrade(t *testing.T) {
	page, err := os.ReadFile("../../docs/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, feature := range featuresOfLevel {
		if !strings.Contains(strings.ToLower(string(page)), "| "+feature+" |") {
			t.Errorf("docs/upgrade.md has no row for %q", feature)
		}
	}
}
