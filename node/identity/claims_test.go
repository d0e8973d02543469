package identity

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestReadGroupsReturnsATokensGroupsOrExplainsWhyTheyAreUnknown(t *testing.T) {
	for _, c := range []struct {
		claim, claims  string
		missingIsEmpty bool
		want           []string
		problem        string
	}{
		{claim: "realm_access.roles", claims: `{"realm_access":{"roles":["a","b"]}}`, want: []string{"a", "b"}},
		{claim: "resource_access.my.app.roles", claims: `{"resource_access":{"my.app":{"roles":"a"}}}`, want: []string{"a"}},
		{claim: "https://corp.example/groups", claims: `{"https://corp.example/groups":["a"]}`, want: []string{"a"}},
		{claim: "a.b", claims: `{"a.b":["exact"],"a":{"b":["nested"]}}`, want: []string{"exact"}},
		{claim: "realm_access.roles", claims: `{"realm_access":"roles"}`, problem: "left out the claim"},
		{claim: "groups", claims: `{"groups":null}`, problem: "left out the claim"},
		{claim: "groups", claims: `{}`, missingIsEmpty: true},
		{claim: "groups", claims: `{"groups":[1]}`, missingIsEmpty: true, problem: "not a list of names"},
		{claim: "groups", claims: `{"_claim_names":{"groups":"src1"}}`, missingIsEmpty: true, problem: "more groups"},
	} {
		var token issuer.Token
		if err := json.Unmarshal([]byte(c.claims), &token.Claims); err != nil {
			t.Fatal(err)
		}
		got := ReadGroups(&raftfsm.IdentityProvider{GroupsClaim: c.claim, MissingGroupsAreEmpty: c.missingIsEmpty}, &token)
		if got.Known != (c.problem == "") || !slices.Equal(got.Names, c.want) || !strings.Contains(got.Problem, c.problem) {
			t.Errorf("%s in %s: got %+v, want the groups %q and the problem %q", c.claim, c.claims, got, c.want, c.problem)
		}
	}
}

func FuzzReadGroups(f *testing.F) {
	f.Add("a.b.c", `{"a":{"b.c":["x"]},"a.b":{}}`)
	f.Fuzz(func(t *testing.T, claim, claims string) {
		var token issuer.Token
		if claim == "" || json.Unmarshal([]byte(claims), &token.Claims) != nil {
			return
		}
		if got := ReadGroups(&raftfsm.IdentityProvider{GroupsClaim: claim}, &token); got.Known == (got.Problem != "") {
			t.Errorf("got %+v, want either groups or a problem", got)
		}
	})
}
