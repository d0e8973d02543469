package raftfsm

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestEveryFeatureIsDeclaredInOrderOfItsCompatibilityLevel(t *testing.T) {
	lowest := firstRaisedLevel
	for f := range featureCount {
		if f.Level() < lowest || f.Level() > Level {
			t.Fatalf("row %d of features has level %d, want %d to %d", f, f.Level(), lowest, Level)
		}
		lowest = f.Level()
	}
}

func TestEveryFeatureIsAvailableOnlyFromItsCompatibilityLevel(t *testing.T) {
	for level := OldestLevel; level <= Level; level++ {
		tx := &txn{db: newDB(), index: 1}
		if level >= firstRaisedLevel {
			put(tx, tableLevel, &levelInUse{Level: level})
		}
		unavailable := DescribeFeaturesAbove(level)
		if got, want := slices.Contains(unavailable, OlderFeaturesText), level < ReleasedLevel; got != want {
			t.Errorf("at level %d, the older features are listed as unavailable: %v, want %v", level, got, want)
		}
		for f := range featureCount {
			has, text := tx.view().Has(f), features[f].text
			if want := level >= f.Level(); has != want {
				t.Errorf("at level %d, Has(%d) = %v, want %v", level, f, has, want)
			}
			if got, want := slices.Contains(unavailable, text), !has && text != ""; got != want {
				t.Errorf("at level %d, feature %d (%q) is listed as unavailable: %v, want %v", level, f, text, got, want)
			}
		}
	}
}

func TestManualListsTheFeaturesThatWaitForTheUpgrade(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/upgrades.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, feature := range DescribeFeaturesAbove(ReleasedLevel) {
		if !strings.Contains(strings.ToLower(string(page)), "| "+strings.ToLower(feature)+" |") {
			t.Errorf("docs/reference/upgrades.md has no row for %q", feature)
		}
	}
}
