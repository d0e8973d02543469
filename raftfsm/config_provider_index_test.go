package raftfsm

import "testing"

func TestIdentityProviderRecordsTheRaftIndexOfChangesToItsIssuerOrClaimSettings(t *testing.T) {
	type steps = []Command
	raise, user := &RaiseLevel{Time: 1, Level: Level12}, &PutUser{User: userOf("corp", "ann")}
	corp, typo, claims := corpAt("https://corp.example"), corpAt("https://corp.example/"), corpAt("https://corp.example")
	claims.Provider.Attributes = []string{"department"}
	for name, c := range map[string]struct {
		// do lists the commands to apply. The first gets Raft log index 2, and the expected indexes count from there.
		do             steps
		people, claims uint64
	}{
		"before the level":             {steps{corp, claims, typo}, 0, 0},
		"another setting":              {steps{raise, corp, corp}, 3, 3},
		"other claims":                 {steps{raise, corp, claims, claims}, 3, 4},
		"a new issuer, undone":         {steps{raise, corp, typo, corp}, 5, 5},
		"a move":                       {steps{raise, corp, keptAt("https://new.example")}, 3, 3},
		"an older provider":            {steps{typo, corp, raise, corp}, 3, 3},
		"an older provider with users": {steps{typo, user, corp, user, corp, raise, corp}, 5, 6},
	} {
		r := newReplica(t)
		r.must(founding())
		r.must(c.do...)
		for _, r := range []*replica{r, restoredOver(r, r)} {
			if p, _ := r.Read().IdentityProvider("corp"); p.PeopleIndex != c.people || p.ClaimsIndex != c.claims {
				t.Errorf("%s: PeopleIndex is %d and ClaimsIndex %d, want %d and %d", name, p.PeopleIndex, p.ClaimsIndex, c.people, c.claims)
			}
		}
	}
}
