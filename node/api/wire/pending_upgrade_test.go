package wire

import (
	"os"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestManualListsTheFeaturesThatWaitForTheUpgrade(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/upgrades.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, feature := range raftfsm.DescribeFeaturesAbove(raftfsm.OldestLevel) {
		if !strings.Contains(strings.ToLower(string(page)), "| "+strings.ToLower(feature)+" |") {
			t.Errorf("docs/reference/upgrades.md has no row for %q", feature)
		}
	}
}
