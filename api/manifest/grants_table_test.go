package manifest

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEveryGrantTypeHasARowInTheTableOfCredentialFields(t *testing.T) {
	for _, grant := range raftfsm.Grants() {
		if !slices.ContainsFunc(grants, func(g grantInfo) bool { return g.grant == grant }) {
			t.Errorf("the grant %s needs a row in the table in grants.go", grant)
		}
	}
}

func TestEveryGrantTypeAcceptsOnlyTheCredentialSharingOptionsThatAffectIt(t *testing.T) {
	for _, grant := range raftfsm.Grants() {
		plain := CredentialSpec{Grant: grant}
		for field, flagged := range map[string]*CredentialSpec{
			"eachUser": {Grant: grant, EachUser: true},
			"shared":   {Grant: grant, Shared: true},
		} {
			isAccepted := slices.Contains(grantsWith(field), string(grant))
			if changesSource := flagged.Source() != plain.Source(); isAccepted != changesSource {
				t.Errorf("the grant %s accepts %s: %v, but raftfsm.Upstream.Source depends on it: %v", grant, field, isAccepted, changesSource)
			}
		}
	}
}
