package audit

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestAuditLogReturnsTheUsersLastCallPerToken(t *testing.T) {
	l, err := Open(Config{Dir: t.TempDir(), Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for i, r := range []Record{
		{Kind: auditrecord.KindUse, User: "corp#ann", Token: "t1", Item: "first"},
		{Kind: auditrecord.KindUse, User: "corp#ann", Token: "t1", Item: strings.Repeat("long ", 4000)},
		{Kind: auditrecord.KindUse, User: "corp#ann", Token: "t1", Item: "last"},
		{Kind: auditrecord.KindUse, User: "corp#ann", Token: "t2", Item: "other"},
		{Kind: auditrecord.KindOutcome, User: "corp#ann", Token: "t1", Item: "outcome"},
		{Kind: auditrecord.KindUse, User: "corp#anna", Token: "t1", Item: "of another user"},
		{Kind: auditrecord.KindUse, User: "corp#bob", Token: "t3", Item: "corp#ann"},
	} {
		r.Time = time.Unix(int64(i+1), 0)
		if err := l.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	found, err := l.Latest(t.Context(), "corp#ann")
	if err != nil || len(found) != 2 || found["t1"].Item != "last" || found["t2"].Item != "other" {
		t.Errorf("Latest = %+v, %v, want \"last\" for t1 and \"other\" for t2", found, err)
	}
}

func TestSearchForLastCallsFindsUserIDsWithSpecialCharacters(t *testing.T) {
	l, err := Open(Config{Dir: t.TempDir(), Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, user := range []string{"corp#r&d", "corp#<x>", "corp#\"ann\"", "corp#änn"} {
		if err := l.Append(t.Context(), Record{Kind: auditrecord.KindUse, User: user, Token: "t"}); err != nil {
			t.Fatal(err)
		}
		if found, err := l.Latest(t.Context(), user); err != nil || len(found) != 1 {
			t.Errorf("Latest(%s) = %+v, %v, want one record", user, found, err)
		}
	}
}

func TestLastCallHasItsStatusAndOutlastsTheTrafficThatItCauses(t *testing.T) {
	l, err := Open(Config{Dir: t.TempDir(), Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, step := range []struct {
		second             int64
		record             Record
		wantID, wantStatus string
	}{
		{1, Record{ID: "slow", Kind: auditrecord.KindUse, Method: "tools/call"}, "slow", ""},
		{2, Record{ID: "call", Kind: auditrecord.KindUse, Method: "tools/call"}, "call", ""},
		{3, Record{ID: "slow", Kind: auditrecord.KindOutcome, Status: "ok"}, "call", ""},
		{4, Record{ID: "stream", Kind: auditrecord.KindUse, Method: "GET"}, "call", ""},
		{5, Record{ID: "call", Kind: auditrecord.KindOutcome, Status: "error", Result: []byte(`"private"`)}, "call", "error"},
		{600, Record{ID: "list", Kind: auditrecord.KindUse, Method: "tools/list"}, "list", ""},
	} {
		r := step.record
		r.Time, r.User = time.Unix(step.second, 0), "corp#ann"
		if r.Kind == auditrecord.KindUse {
			r.Token, r.Decision = "t", auditrecord.Allowed
		}
		if err := l.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		found, err := l.Latest(t.Context(), "corp#ann")
		if got := found["t"]; err != nil || got.ID != step.wantID || got.Status != step.wantStatus || got.Result != nil {
			t.Errorf("after second %d: got %+v (err %v), want %s with the status %q and no result",
				step.second, got, err, step.wantID, step.wantStatus)
		}
	}
}
