package scim

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The identity provider sends a group's whole member list in one SCIM request, with more changes than fit in one Raft command.
func TestGroupMemberListTooLargeForOneRaftCommandCanBeReplaced(t *testing.T) {
	f := newFixture(t)
	const all = changesPerCommand + 500
	member := func(i int) string {
		return fmt.Sprintf(`{"value":"ac-%05d","display":"Somebody %d","type":"User"}`, i, i)
	}
	var people []raftfsm.Command
	for i := range all {
		id := fmt.Sprintf("ac-%05d", i)
		people = append(people, &raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: id, IdP: "corp", UserName: id, Active: true}})
	}
	f.must(people...)
	body := func(from, to int) string {
		members := make([]string, 0, to-from)
		for i := from; i < to; i++ {
			members = append(members, member(i))
		}
		return `{"displayName":"everybody","members":[` + strings.Join(members, ",") + `]}`
	}
	id, _ := f.want(http.StatusCreated, "POST", "/Groups?attributes=id", body(0, all))["id"].(string)
	if got := len(f.Read().Members(id)); got != all {
		t.Errorf("the group has %d members, want %d", got, all)
	}
	f.want(http.StatusOK, "PUT", "/Groups/"+id+"?attributes=id", body(100, all))
	if left := f.Read().Members(id); len(left) != all-100 || left[0].ID != "ac-00100" {
		t.Errorf("the group has %d members after the removal, want %d", len(left), all-100)
	}
	f.want(http.StatusOK, "PUT", "/Groups/"+id+"?attributes=id", body(0, 3))
	if got := len(f.Read().Members(id)); got != 3 {
		t.Errorf("the group has %d members, want 3", got)
	}
}

// authentik names each member in an operation of its own, and sends the additions and removals of a sync in one request.
func TestGroupPatchIsLimitedByItsMembersAndNotByItsOperations(t *testing.T) {
	f := newFixture(t)
	const half = maxChanges + 1
	var people []raftfsm.Command
	for i := range 2 * half {
		id := fmt.Sprintf("ac-%06d", i)
		people = append(people, &raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: id, IdP: "corp", UserName: id, Active: true}})
	}
	f.must(people...)
	operations := func(op string, from, to int) (all []string) {
		for i := from; i < to; i++ {
			all = append(all, fmt.Sprintf(`{"op":%q,"path":"members","value":[{"value":"ac-%06d"}]}`, op, i))
		}
		return all
	}
	id, _ := f.want(http.StatusCreated, "POST", "/Groups", `{"displayName":"staff"}`)["id"].(string)
	for _, step := range []struct {
		name          string
		operations    []string
		status, first int
	}{
		{"add", operations("add", 0, half), http.StatusNoContent, 0},
		{"exchange", append(operations("add", half, 2*half), operations("remove", 0, half)...), http.StatusNoContent, half},
		{"too many members", operations("remove", 0, maxMemberChanges+1), http.StatusBadRequest, half},
	} {
		f.want(step.status, "PATCH", "/Groups/"+id, `{"Operations":[`+strings.Join(step.operations, ",")+`]}`)
		if got := f.Read().Members(id); len(got) != half || got[0].ID != fmt.Sprintf("ac-%06d", step.first) {
			t.Fatalf("%s: the group has %d members, want the %d from number %d", step.name, len(got), half, step.first)
		}
	}
}
