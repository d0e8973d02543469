package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

type member struct {
	ID, Health    string
	Voter, Leader bool
}

func (m member) name() string {
	name, _, _ := strings.Cut(m.ID, "--")
	return name
}

func members(node *container) ([]member, error) {
	out, err := node.exec("node", "list", "-o", "json", "--data-dir", dataDir)
	if err != nil {
		return nil, err
	}
	var list struct{ Items []member }
	err = json.Unmarshal([]byte(out), &list)
	return list.Items, err
}

// waitMembers waits until a node lists exactly the named cluster members, all of them are alive, and all except the edges can vote. It
// returns their node ids by name.
func waitMembers(node *container, names []string) (ids map[string]string) {
	node.t.Helper()
	eventually(node.t, fmt.Sprint("the members ", names), func() error {
		list, err := members(node)
		if err != nil {
			return err
		}
		ids = map[string]string{}
		for _, m := range list {
			if m.Health == "alive" && m.Voter != strings.Contains(m.name(), "edge") {
				ids[m.name()] = m.ID
			}
		}
		if len(list) != len(names) || !slices.Equal(slices.Sorted(maps.Keys(ids)), names) {
			return fmt.Errorf("%s knows %+v", node.Hostname, list)
		}
		return nil
	})
	return ids
}

// replaced returns the names of the members whose node ids have changed.
func replaced(before, after map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(after)), func(name string) bool { return before[name] == after[name] })
}
