package person

import (
	"slices"
	"strings"
)

// ParentGroups returns the groups that contain some of the given ones, and are not among them. All have the form IDP#NAME.
//
// Keycloak writes groups as paths, and names only /contractors/acme for a member of that subgroup. At another provider, such a name may be
// one that anybody can choose, so a parent is only ever a doubt. A path begins with a slash: the group CI/CD is not inside a group CI.
func ParentGroups(groups []string) (parents []string) {
	for _, group := range groups {
		idp, name, _ := strings.Cut(group, "#")
		if !strings.HasPrefix(name, "/") {
			continue
		}
		for end := len(idp) + len("#/x"); end < len(group); end++ {
			if group[end] == '/' {
				parents = append(parents, group[:end])
			}
		}
	}
	if parents == nil {
		return nil
	}
	slices.Sort(parents)
	listed := slices.Sorted(slices.Values(groups))
	return slices.DeleteFunc(slices.Compact(parents), func(parent string) bool {
		_, isListed := slices.BinarySearch(listed, parent)
		return isListed
	})
}

// IsSubgroup reports whether a group is inside another, at any depth. Both have the form IDP#NAME.
func IsSubgroup(group, parent string) bool {
	return strings.HasPrefix(group, parent) && slices.Contains(ParentGroups([]string{group}), parent)
}
