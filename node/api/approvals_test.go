package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestApprovalsAreListedNewestFirstAndCannotBeDecided(t *testing.T) {
	b := newBench(t)
	for _, a := range []raftfsm.Approval{
		{ID: "b", Agent: "A", State: raftfsm.ApprovalDenied, Decisions: []raftfsm.ApprovalDecision{{User: "corp#bob", Reason: "no"}}},
		{ID: "c", Agent: "B", State: raftfsm.ApprovalUsed},
		{ID: "a", Agent: "A", State: raftfsm.ApprovalPending},
	} {
		a.ExpireTime, a.Approvers = 1, []string{"leads"}
		b.apply(&raftfsm.PutApproval{Approval: a, Arguments: []byte("sealed")})
	}
	ids := func(query string) (text, next string) {
		var list List[CallApproval]
		b.read(PathApprovals+query, &list)
		for _, a := range list.Items {
			text += a.ID
		}
		return text, list.Next
	}
	_, next := ids("?limit=1")
	for query, want := range map[string]string{"": "acb", "?agent=A": "ab", "?status=expired": "a", "?limit=1": "a", "?after=" + next: "cb"} {
		if got, _ := ids(query); got != want {
			t.Errorf("%q lists %q, want %q", query, got, want)
		}
	}
	got := b.do(RoleViewer, http.MethodGet, PathApprovals, "")
	b.wants(got, http.StatusOK, `"user":"corp#bob","approved":false,"reason":"no"`)
	if strings.Contains(got.body, "rguments") {
		t.Errorf("the list has arguments: %s", got.body)
	}
	b.wants(b.do(RoleOwner, http.MethodPost, PathApprovals, "{}"), http.StatusMethodNotAllowed, "")
}
