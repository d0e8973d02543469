package adminconsole

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestMembershipsNameEachSCIMGroupOnce(t *testing.T) {
	staff, legal := &wire.Group{ID: "corp#1f", Name: "Staff"}, &wire.Group{ID: "corp#2e", Name: "Legal"}
	d := directory{groups: map[string]*wire.Group{"corp#1f": staff, "corp#Staff": staff, "corp#2e": legal}}
	groups := wire.UserGroups{Source: wire.GroupsFromSCIM, Names: []string{"corp#1f", "corp#2e", "corp#Staff", "corp#new"}}
	var got []string
	for _, g := range d.Memberships(&groups) {
		got = append(got, g.Text)
	}
	if want := []string{"Legal", "Staff", "new"}; !slices.Equal(got, want) {
		t.Errorf("the groups are %q, want %q", got, want)
	}
}
