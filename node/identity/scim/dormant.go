package scim

import (
	"errors"
	"net/http"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// errDormant answers a request for a record that the provider created under another issuer. After a 404 the provider would forget the id
// and never deactivate it, although undoing the edit brings the record back.
func errDormant(kind string) error {
	return &failure{
		status: http.StatusServiceUnavailable, header: http.Header{"Retry-After": {"300"}},
		detail: "The " + kind + " is dormant, because the identity provider's issuer was changed at the gateway. " +
			"Undo that change and repeat the request, or provision the " + kind + " anew.",
	}
}

// dormantSCIMUser finds a SCIM user of the request's provider that is dormant and not also live.
func (r *request) dormantSCIMUser(view raftfsm.View, id string) (*raftfsm.SCIMUser, bool) {
	if _, isLive := view.SCIMUser(id); isLive {
		return nil, false
	}
	return view.DormantSCIMUser(r.idp.Name, id)
}

// checkMembersAreLive tells the provider that a change of a group has skipped dormant members.
func (r *request) checkMembersAreLive(view raftfsm.View, members *membership) error {
	for id := range members.in {
		if _, ok := r.dormantSCIMUser(view, id); ok {
			return errDormant("member " + id)
		}
	}
	return nil
}

// updateDormant accepts only a deactivation, and ignores the rest of the change.
func (u users) updateDormant(r *request, old *raftfsm.SCIMUser, change func(attributes object) error) (*response, error) {
	attributes := attributesOf(old)
	_ = change(attributes) // a deactivation holds even if the rest of the request is invalid
	if active, said := boolean(attributes["active"]); !said || active {
		return nil, errDormant("user")
	}
	if err := u.deactivateDormant(r, old); err != nil {
		return nil, err
	}
	view := u.store.Read()
	a, ok := r.dormantSCIMUser(view, r.id)
	if !ok {
		return u.answer(r, http.StatusOK)
	}
	return r.resource(http.StatusOK, &a.Meta, r.location("User", a.ID), r.wanted.project(r.user(view, a, r.wanted))), nil
}

// removeDormant has the two steps of users.remove.
func (u users) removeDormant(r *request, a *raftfsm.SCIMUser) (*response, error) {
	if err := u.deactivateDormant(r, a); err != nil {
		return nil, err
	}
	command := &raftfsm.DeactivateDormantSCIMUser{Time: u.now().UnixMilli(), IdP: a.IdP, ID: a.ID, Deletes: true}
	if err := u.apply(r.Context(), "delete dormant account "+a.ID, command); err != nil {
		return nil, unavailable(err)
	}
	return &response{status: http.StatusNoContent}, nil
}

// deactivateDormant has the two steps of Server.put. Every failure asks for a retry, because the SCIM user may just have woken.
func (u users) deactivateDormant(r *request, old *raftfsm.SCIMUser) error {
	matched := u.store.Read().UsersOfPerson(old)
	next := *old
	next.Active = false
	command := &raftfsm.DeactivateDormantSCIMUser{Time: u.now().UnixMilli(), IdP: old.IdP, ID: old.ID, AsideUntil: u.graceDeadline(&next)}
	err := u.apply(r.Context(), "deactivate dormant account "+old.ID, command)
	if err := errors.Join(err, u.endAccess(r.Context(), old, &next, matched)); err != nil {
		return unavailable(err)
	}
	return nil
}
