package scim

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (g groups) list(r *request) (*response, error) {
	filter, err := r.filter()
	if err != nil {
		return nil, err
	}
	view := g.store.Read()
	matching := slices.DeleteFunc(candidateGroups(view, r.idp.Name, filter), func(record *raftfsm.Group) bool {
		return record.IdP != r.idp.Name || (filter != nil && !filter.match(r.groupForFilter(view, record, filter)))
	})
	return list(r, pagesOf(matching), func(record *raftfsm.Group) object { return r.group(view, record, r.wanted) })
}

// candidateGroups returns, by id, the groups that can match a filter, which may be nil.
func candidateGroups(view raftfsm.View, idp string, filter expression) (found []*raftfsm.Group) {
	if id, ok := pinned(filter, "id"); ok {
		return oneOrNone(view.Group(id))
	}
	member, ok := pinnedMember(filter)
	if !ok {
		return slices.Collect(view.GroupsAt(idp))
	}
	if a, ok := view.SCIMUser(member); ok {
		for _, id := range a.Groups {
			found = append(found, oneOrNone(view.Group(id))...)
		}
	}
	return found
}

// groupForFilter renders as much of a group as a filter reads. If the filter asks for members only by their ids, as Entra does for each
// of them, the other members cannot change its result.
func (r *request) groupForFilter(view raftfsm.View, g *raftfsm.Group, filter expression) object {
	needed := selection{only: [][]string{}}
	var asked []string
	for _, c := range filter.comparisons() {
		if id, ok := pinnedMember(c); ok {
			asked = append(asked, id)
		} else {
			needed.only = append(needed.only, c.path.names())
		}
	}
	o := r.group(view, g, needed)
	if !needed.has("members") {
		o["members"] = r.members(membersAmong(view, g.ID, slices.Values(asked)))
	}
	return o
}

// pinnedMember returns the id of a SCIM user that is in every group that matches a filter. Filters ignore the case of a member's value, and
// newID makes ids in lower case.
func pinnedMember(filter expression) (id string, ok bool) {
	id, ok = pinnedValue(filter, "members")
	return strings.ToLower(id), ok
}
