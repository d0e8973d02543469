package raftfsm

import (
	"maps"
	"testing"
)

func TestListOfRevokedSecretsSurvivesUpstreamDeletionAndARestore(t *testing.T) {
	r := populated(t)
	r.must(&PutRevokedValues{Credential: "crm:gateway", Generation: 1, Sealed: []byte("first")})
	archive := restored(t, snapshotOf(t, r.State))
	r.must(
		&PutRevokedValues{Credential: "crm:gateway", Generation: 2, Sealed: []byte("second")},
		&PutRevokedValues{Credential: "crm:url", Generation: 1, Sealed: []byte("query")},
		&DeleteUpstream{Name: "crm"},
	)
	s, err := Merge(r.State, archive.State, MergeOptions{Reseal: sameValue})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for credential, secret := range restored(t, written(t, s)).Read().RevokedValues() {
		got[credential] = string(secret.Sealed)
	}
	if want := map[string]string{"crm:gateway": "second", "crm:url": "query"}; !maps.Equal(got, want) {
		t.Errorf("the revoked values are %q, want %q", got, want)
	}
}
