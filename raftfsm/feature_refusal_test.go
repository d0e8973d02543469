package raftfsm

import (
	"strings"
	"testing"
)

func TestEveryFeatureKnowsTheLastReleaseWithoutIt(t *testing.T) {
	for f := range featureCount {
		if f.LastReleaseWithout() == "" {
			t.Errorf("releases has no entry for level %d, which precedes feature %d", f.Level()-1, f)
		}
	}
}

func TestRefusalAsksToGiveUpTheWayBackOnlyForTheNewestFeatures(t *testing.T) {
	for f, want := range map[Feature]string{
		FeatureSuspension: "x needs the upgrade from 0.4.0 to be finished: start every node with this version, and remove those",
		FeaturePathKeys:   "x needs the upgrade from 0.7.0 to be finished: start every node with this version, and remove those",
		FeatureRESTAPIs:   "x needs the upgrade from 0.8.0 to be finished: start every node with this version and without the setting",
	} {
		if got := f.Refusal("x"); !strings.HasPrefix(got, want) {
			t.Errorf("the refusal is %q, want it to begin with %q", got, want)
		}
	}
}
