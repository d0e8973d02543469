package raftfsm

import "testing"

func TestNamePatternsOverlapIfSomeNameMatchesBoth(t *testing.T) {
	for _, test := range []struct {
		a, b NamePattern
		want bool
	}{
		{"fin-*", "fin-eu-*", true},
		{"fin-*", "agent/FIN-bot", true},
		{"agent/fin*", "fin", true},
		{"ledger", "upstream/ledger", true},
		{"fin-*", "finance-*", false},
		{"fin", "fin-*", false},
		{"agent/ledger", "upstream/ledger", false},
	} {
		if test.a.Overlaps(test.b) != test.want || test.b.Overlaps(test.a) != test.want {
			t.Errorf("%s and %s overlap: got %v and %v, want %v", test.a, test.b, test.a.Overlaps(test.b), test.b.Overlaps(test.a), test.want)
		}
	}
}
