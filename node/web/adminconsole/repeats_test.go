package adminconsole

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestRepeatedDenialsShareARow(t *testing.T) {
	denial := func(user, tool, reason string) wire.AuditRecord {
		return wire.AuditRecord{User: user, Upstream: "crm", Item: tool, Decision: "denied", Reason: reason}
	}
	list := groupRepeats(wire.AuditList{Older: "more", Records: []wire.AuditRecord{
		denial("ann", "delete", "first"),
		denial("bob", "delete", "second"),
		denial("bob", "delete", "40 more refused calls are not recorded one by one"),
		denial("ann", "export", "third"),
		denial("ann", "merge", "fourth"),
	}}, 2)
	var got []string
	for _, r := range list.Rows {
		got = append(got, fmt.Sprintf("%d %s, %s+%d, %s", r.Count, r.Latest.Item, r.Latest.User, r.OtherCallers(), r.Latest.Reason))
	}
	want := []string{"42 delete, bob+1, second", "1 merge, ann+0, fourth"}
	if !slices.Equal(got, want) || !list.HasMoreRows || !list.IsPartial {
		t.Errorf("got %q (more rows: %t, partial: %t), want %q with more rows, and partial", got, list.HasMoreRows, list.IsPartial, want)
	}
}

func TestFailuresOfOneServerShareARow(t *testing.T) {
	list := groupRepeats(wire.AuditList{Records: []wire.AuditRecord{
		{Upstream: "crm", Item: "a"}, {Upstream: "crm", Item: "b"}, {Upstream: "wiki", Item: "a"},
	}}, 1)
	if got := list.Rows[0]; got.Latest.Upstream != "crm" || got.Count != 2 || !got.HasManyItems {
		t.Errorf("the first row is %+v, want two failures of several tools of crm", got)
	}
}
