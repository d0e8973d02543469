package person

import (
	"maps"
	"testing"
)

func TestValueOfAClaimCannotSpellAnotherClaim(t *testing.T) {
	w := NewWorkload("gh#job", map[string]string{"environment": "x\x00ref\x00refs/heads/main", "actor": "ref", "pod": "a"}, nil)
	if got, want := w.Claims(), map[string]string{"actor": "ref", "pod": "a"}; !maps.Equal(got, want) || w.Claim("ref") != "" {
		t.Errorf("the claims are %q with the ref %q, want %q and none", got, w.Claim("ref"), want)
	}
}

func TestOnlyAStableSubjectHasMarksOfItsOwn(t *testing.T) {
	for subject, want := range map[string]bool{
		"system:serviceaccount:a:b": true, "spiffe://corp.example/a": true, "organization:acme:pipeline:web:step:read": false,
	} {
		if got := NewWorkload("p#"+subject, nil, nil).RepositoryKey() != ""; got != want {
			t.Errorf("%s has marks of its own: %t, want %t", subject, got, want)
		}
	}
}
