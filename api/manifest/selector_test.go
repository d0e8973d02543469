package manifest

import "testing"

func TestSelectorMatchesLabelsByValueAndPresence(t *testing.T) {
	labels := map[string]string{"team": "finance", "env": "prod"}
	for text, want := range map[string]bool{
		"": true, "team=finance": true, "team==finance": true, "team = finance , env": true, "!old": true, "team!=hr": true, "old!=x": true,
		"team=hr": false, "old": false, "!team": false, "env!=prod": false, "team=finance,env=test": false, "team=": false,
	} {
		s, err := ParseSelector(text)
		if err != nil || s.Matches(labels) != want {
			t.Errorf("-l %q matches: %v, %v; want %v", text, !want, err, want)
		}
	}
}
