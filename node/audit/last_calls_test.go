package audit

import (
	"strings"
	"testing"
	"time"
)

func TestAuditLogReturnsTheUsersLastCallPerToken(t *testing.T) {
	l, err := Open(Config{Dir: t.TempDir(), Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for i, r := range []Record{
		{Kind: KindUse, User: "corp#ann", Token: "t1", Item: "first"},
		{Kind: KindUse, User: "corp#ann", Token: "t1", Item: strings.Repeat("long ", 4000)},
		{Kind: KindUse, User: "corp#ann", Token: "t1", Item: "last"},
		{Kind: KindUse, User: "corp#ann", Token: "t2", Item: "other"},
		{Kind: KindOutcome, User: "corp#ann", Token: "t1", Item: "outcome"},
		{Kind: KindUse, User: "corp#anna", Token: "t1", Item: "of another user"},
		{Kind: KindUse, User: "corp#bob", Token: "t3", Item: "corp#ann"},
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
		if err := l.Append(t.Context(), Record{Kind: KindUse, User: user, Token: "t"}); err != nil {
			t.Fatal(err)
		}
		if found, err := l.Latest(t.Context(), user); err != nil || len(found) != 1 {
			t.Errorf("Latest(%s) = %+v, %v, want one record", user, found, err)
		}
	}
}
