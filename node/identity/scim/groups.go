package scim

import (
	"errors"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// groups holds the handlers of the SCIM endpoint /Groups.
type groups struct{ *Server }

// group renders a SCIM Group. It reads the members only if they are wanted, because there can be many.
func (r *request) group(view raftfsm.View, g *raftfsm.Group, wanted selection) object {
	o := object{"schemas": []any{groupSchema}, "id": g.ID, "displayName": g.Name}
	if g.ExternalID != "" {
		o["externalId"] = g.ExternalID
	}
	if wanted.has("meta") {
		o["meta"] = r.metaOf(&g.Meta, "Group", g.ID)
	}
	if wanted.has("members") {
		o["members"] = r.members(view.Members(g.ID))
	}
	return o
}

func (r *request) members(scimUsers []*raftfsm.SCIMUser) []any {
	members := []any{}
	for _, a := range scimUsers {
		members = append(members, object{"value": a.ID, "display": a.UserName, "$ref": r.location("User", a.ID), "type": "User"})
	}
	return members
}

// record returns the group in the request path. Groups of other identity providers are reported as not found.
func (g groups) record(r *request) (raftfsm.View, *raftfsm.Group, error) {
	view := g.store.Read()
	record, ok := view.Group(r.id)
	if !ok && view.HasDormantGroup(r.idp.Name, r.id) {
		return view, nil, errDormant("group")
	}
	if !ok || record.IdP != r.idp.Name {
		return view, nil, notFound("group")
	}
	return view, record, nil
}

func (g groups) get(r *request) (*response, error) { return g.answer(r, http.StatusOK) }

func (g groups) answer(r *request, status int) (*response, error) {
	view, record, err := g.record(r)
	if err != nil {
		return nil, err
	}
	return r.resource(status, &record.Meta, r.location("Group", record.ID), r.wanted.project(r.group(view, record, r.wanted))), nil
}

func (g groups) create(r *request) (*response, error) {
	body, err := r.read()
	if err != nil {
		return nil, err
	}
	change := groupChange{group: raftfsm.Group{ID: newID("gr-"), IdP: r.idp.Name}}
	if err := change.apply(operation{name: opAdd, value: body}); err != nil {
		return nil, err
	}
	if err := g.put(r, &raftfsm.Group{}, &change); err != nil {
		return nil, err
	}
	r.id = change.group.ID
	return g.answer(r, http.StatusCreated)
}

func (g groups) replace(r *request) (*response, error) {
	body, err := r.read()
	if err != nil {
		return nil, err
	}
	err = g.update(r, func(change *groupChange) error {
		change.members.replace = true
		return change.apply(operation{name: opReplace, value: body})
	})
	if err != nil {
		return nil, err
	}
	return g.answer(r, http.StatusOK)
}

// modify serves PATCH. It returns no body unless the client selects attributes, as Entra expects, because the member list can be large.
func (g groups) modify(r *request) (*response, error) {
	body, err := r.read()
	if err != nil {
		return nil, err
	}
	operations, err := operationsOf(body)
	if err != nil {
		return nil, err
	}
	err = g.update(r, func(change *groupChange) error {
		for _, v := range operations {
			op, err := parseOperation(v)
			if err != nil {
				return err
			}
			if err := change.apply(op); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if r.wanted.only != nil {
		return g.answer(r, http.StatusOK)
	}
	return &response{status: http.StatusNoContent}, nil
}

func (g groups) remove(r *request) (*response, error) {
	if r.Header.Get("If-Match") != "" {
		if err := g.update(r, func(*groupChange) error { return nil }); err != nil {
			return nil, err
		}
	}
	_, old, err := g.record(r)
	if err != nil {
		return nil, err
	}
	command := &raftfsm.DeleteGroup{Time: g.now().UnixMilli(), ID: r.id, Remember: true, KeepNames: g.namesInRules(old)}
	err = g.apply(r.Context(), "delete group "+r.id, command)
	if err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
		return nil, err
	}
	return &response{status: http.StatusNoContent}, nil
}

// namesInRules returns the present and former names of a stored group that must outlast its renaming or deletion, because rules use them.
func (g groups) namesInRules(old *raftfsm.Group) []string {
	view := g.store.Read()
	if old.ID == "" || !view.Has(raftfsm.FeatureFormerGroupNames) {
		return nil
	}
	return slices.DeleteFunc(slices.Concat(view.GroupNames(old), old.FormerNames), func(name string) bool {
		return !g.namesGroup(raftfsm.UserID(old.IdP, name))
	})
}

// update applies change to a group, and retries if the group is modified concurrently.
func (g groups) update(r *request, change func(*groupChange) error) error {
	var err error
	for range maxAttempts {
		_, old, found := g.record(r)
		if found != nil {
			return found
		}
		if err := r.checkIfMatch(&old.Meta); err != nil {
			return err
		}
		next := groupChange{group: *old}
		if err := change(&next); err != nil {
			return err
		}
		if err = g.put(r, old, &next); err == nil {
			return r.checkMembersAreLive(g.store.Read(), &next.members)
		}
		if !errors.Is(err, raftfsm.ErrConflict) {
			return err
		}
	}
	return unavailable(err)
}

// put stores a group's changes. Members are written as additions and removals, so that concurrent additions are not lost. With If-Match,
// the group record is written even if it is unchanged, to detect a concurrent update.
func (g groups) put(r *request, old *raftfsm.Group, change *groupChange) error {
	next := &change.group
	now := g.now().UnixMilli()
	if next.Name == "" {
		return badRequest(invalidValue, "displayName is missing.")
	}
	if next.Name != old.Name || next.ExternalID != old.ExternalID || r.Header.Get("If-Match") != "" {
		command := &raftfsm.PutGroup{Time: now, Group: *next, Expect: &old.ModifyIndex, KeepNames: g.namesInRules(old)}
		err := g.apply(r.Context(), "put group "+next.ID, command)
		if errors.Is(err, raftfsm.ErrExists) {
			return errTaken("group", "displayName")
		}
		if err != nil {
			return err
		}
	}
	g.warnOfNestedGroups(change)
	for _, command := range change.members.commands(next.ID, change.members.current(g.store.Read(), next.ID)) {
		command.Time = now
		if err := g.apply(r.Context(), "put members of group "+next.ID, command); err != nil {
			return err
		}
	}
	return nil
}

// warnOfNestedGroups logs once if a change adds groups as members. Refusing the request would also lose its changes to direct members.
func (g groups) warnOfNestedGroups(change *groupChange) {
	view := g.store.Read()
	for id, isAdded := range change.members.in {
		if member, ok := view.Group(id); ok && isAdded && member.IdP == change.group.IdP {
			g.log.Warn("nested groups in SCIM are ignored, so rules for the outer group miss their members: "+
				"name the inner groups in those rules too",
				"idp", member.IdP, "group", change.group.Name, "member", member.Name)
			return
		}
	}
}
