package scim

import (
	"iter"
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxMemberChanges limits how many members one request adds or removes.
	maxMemberChanges = 200_000
	// changesPerCommand limits the member changes in one Raft command.
	changesPerCommand = 10_000
)

// groupChange accumulates a request's changes to a group.
type groupChange struct {
	group   raftfsm.Group
	members membership
}

// membership accumulates changes to a group's members. The last operation on a member wins.
type membership struct {
	replace bool            // remove every member that is not in the map
	in      map[string]bool // by SCIM user id: true to add, false to remove
}

// current returns those of a group's members that the change can affect.
func (m *membership) current(view raftfsm.View, group string) []*raftfsm.SCIMUser {
	if m.replace {
		return view.Members(group)
	}
	return membersAmong(view, group, maps.Keys(m.in))
}

// membersAmong returns the SCIM users that have one of the ids and are in the group. It reads no other member.
func membersAmong(view raftfsm.View, group string, ids iter.Seq[string]) (members []*raftfsm.SCIMUser) {
	for id := range ids {
		if a, ok := view.SCIMUser(id); ok && slices.Contains(a.Groups, group) {
			members = append(members, a)
		}
	}
	return members
}

// commands returns the Raft commands for the change, or nil if there is none. A replacement that is too large for one command becomes a
// difference against the current members.
func (m *membership) commands(group string, current []*raftfsm.SCIMUser) (all []*raftfsm.PutMembers) {
	if !m.replace && len(m.in) == 0 {
		return nil
	}
	var add, remove []string
	for _, id := range slices.Sorted(maps.Keys(m.in)) {
		if m.in[id] {
			add = append(add, id)
		} else if !m.replace {
			remove = append(remove, id)
		}
	}
	if m.replace && len(add) <= changesPerCommand {
		return []*raftfsm.PutMembers{{Group: group, Add: add, Replace: true}}
	}
	there := make(map[string]bool, len(current))
	for _, a := range current {
		there[a.ID] = true
		if m.replace && !m.in[a.ID] {
			remove = append(remove, a.ID)
		}
	}
	add = slices.DeleteFunc(add, func(id string) bool { return there[id] })
	for part := range slices.Chunk(remove, changesPerCommand) { // removals go first, so that access ends promptly
		all = append(all, &raftfsm.PutMembers{Group: group, Remove: part})
	}
	for part := range slices.Chunk(add, changesPerCommand) {
		all = append(all, &raftfsm.PutMembers{Group: group, Add: part})
	}
	return all
}

// apply adds one PATCH operation to the change. It ignores attributes that the gateway does not store for groups.
func (c *groupChange) apply(op operation) error {
	switch {
	case op.path.name == "":
		return op.each(c.apply)
	case op.path.readOnly():
		return badRequest(mutability, "%s cannot be set. Leave it out.", op.path.name)
	case op.path.is("members"):
		return c.members.apply(op)
	case op.path.is("displayName"):
		name, ok := op.value.(string)
		if op.name == opRemove || !ok || name == "" || !isValidName(name) {
			return badRequest(invalidValue, "displayName must be a non-empty string of at most %d bytes without control characters.", maxNameBytes)
		}
		c.group.Name = name
	case op.path.is("externalId"):
		id, err := externalIDOf(op.value)
		if err != nil {
			return err
		}
		c.group.ExternalID = id
		if op.name == opRemove {
			c.group.ExternalID = ""
		}
	}
	return nil
}

func (m *membership) apply(op operation) error {
	if op.path.sub != "" || (op.path.values != nil && op.name != opRemove) {
		return badRequest(
			invalidPath, "A path to members cannot have a sub-attribute, and can have a filter only in a remove operation.",
		)
	}
	ids, err := membersIn(op.value)
	if op.path.values != nil {
		ids, err = memberIDs(op.path.values)
	}
	if err != nil {
		return err
	}
	if op.name == opReplace || (op.name == opRemove && op.path.values == nil && op.value == nil) {
		m.replace = true
		m.in = nil
	}
	if m.in == nil {
		m.in = make(map[string]bool, len(ids))
	}
	for _, id := range ids {
		m.in[id] = op.name != opRemove
	}
	if len(m.in) > maxMemberChanges {
		return badRequest(tooMany, "The request changes more than %d members. Split it into several requests.", maxMemberChanges)
	}
	return nil
}

// memberIDs returns the member ids in a filter such as value eq "a" or value eq "b".
func memberIDs(filter expression) ([]string, error) {
	if either, ok := filter.(or); ok {
		left, err := memberIDs(either.left)
		if err != nil {
			return nil, err
		}
		right, err := memberIDs(either.right)
		return append(left, right...), err
	}
	if id, ok := filter.pinned("value"); ok {
		return []string{id}, nil
	}
	return nil, badRequest(invalidFilter, `Members can be filtered only by id, as in members[value eq "id"].`)
}

// membersIn returns the ids in an array of members. Ids of groups among them are later ignored, so nested groups grant no membership. Okta
// and Entra do not send nested groups.
func membersIn(v any) ([]string, error) {
	var ids []string
	for _, member := range valuesOf(v) {
		o, _ := member.(object)
		id, ok := get(o, "value").(string)
		if !ok || id == "" {
			return nil, badRequest(invalidValue, `A member has no id. Send members as [{"value": "id"}].`)
		}
		ids = append(ids, id)
	}
	return ids, nil
}
