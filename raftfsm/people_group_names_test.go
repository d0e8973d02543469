package raftfsm

import (
	"strings"
	"testing"
)

const tempsID = "11111111-0000-4000-8000-000000000001"

// namedGroup returns a command that stores a group. The command asks to remember "temps" and tempsID as former names of the group, as the
// gateway does for names that policies refer to.
func namedGroup(id, name, externalID string) *PutGroup {
	return &PutGroup{Group: Group{ID: id, IdP: "corp", Name: name, ExternalID: externalID}, KeepNames: []string{"temps", tempsID}}
}

func withAnnInTemps(t *testing.T) *replica {
	r := connected(t)
	r.must(scimAccount("ac", ann, true), namedGroup("g", "temps", tempsID), &PutMembers{Group: "g", Add: []string{"ac"}})
	return r
}

func formerGroupsOfAnn(v View) string {
	a, _ := v.SCIMUserOf(ann)
	return strings.Join(v.FormerGroupNames(a), " ")
}

func TestFormerGroupNamesLastUntilAnotherGroupTakesThem(t *testing.T) {
	renamed, deleted := namedGroup("g", "agency", tempsID), &DeleteGroup{ID: "g", KeepNames: []string{"temps", tempsID, "staff"}}
	taken, both := namedGroup("h", "temps", ""), tempsID+" temps"
	for name, c := range map[string]struct {
		commands []Command
		want     string
	}{
		"renamed twice":               {[]Command{renamed, namedGroup("g", "external", tempsID)}, "temps"},
		"renamed back":                {[]Command{renamed, namedGroup("g", "temps", tempsID)}, ""},
		"another external id":         {[]Command{namedGroup("g", "temps", "2")}, tempsID},
		"rules stop using the name":   {[]Command{renamed, &PutGroup{Group: renamed.Group}}, ""},
		"the member leaves":           {[]Command{renamed, &PutMembers{Group: "g", Replace: true}}, ""},
		"renamed, and taken for good": {[]Command{renamed, taken, &DeleteGroup{ID: "h"}}, ""},
		"renamed and deleted":         {[]Command{renamed, deleted}, both},
		"the account is replaced":     {[]Command{deleted, scimAccount("ac", ann, true)}, both},
		"deleted, and taken for good": {[]Command{deleted, taken, &DeleteGroup{ID: "h"}}, tempsID},
		"a display name takes no id":  {[]Command{deleted, namedGroup("h", tempsID, "2")}, both},
		"deleted by an old entry":     {[]Command{&DeleteGroup{ID: "g"}}, ""},
	} {
		r := withAnnInTemps(t)
		for _, command := range c.commands {
			before := r.Read()
			r.must(command)
			old, _ := before.SCIMUserOf(ann)
			a, _ := r.Read().SCIMUserOf(ann)
			if a == old && before.GroupNamesVersion() == r.Read().GroupNamesVersion() && formerGroupsOfAnn(before) != formerGroupsOfAnn(r.Read()) {
				t.Errorf("%s: %+v changed the former names, but neither the account nor the version", name, command)
			}
		}
		if got := formerGroupsOfAnn(restored(t, snapshotOf(t, r.State)).Read()); got != c.want {
			t.Errorf("%s: the former names are %q, want %q", name, got, c.want)
		}
	}
}

func TestRestoreIntoAProvisionedClusterKeepsFormerGroupNames(t *testing.T) {
	for _, change := range []Command{namedGroup("g", "agency", tempsID), &DeleteGroup{ID: "g", KeepNames: []string{"temps"}}} {
		for group, want := range map[string]string{"agency": "temps", "temps": ""} {
			archive, r := withAnnInTemps(t), newCluster(t)
			archive.must(change)
			r.must(provider("corp", 1), scimAccount("new", ann, true), namedGroup("h", group, ""), &PutMembers{Group: "h", Add: []string{"new"}})
			if got := formerGroupsOfAnn(restoredOver(r, archive).Read()); got != want {
				t.Errorf("after %T and with the new group %s, the former names are %q, want %q", change, group, got, want)
			}
		}
	}
}
