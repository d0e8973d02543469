package scim

import (
	"crypto/rand"
	"errors"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxAttempts limits the retries of an update that conflicts with concurrent ones.
const maxAttempts = 10

// users holds the handlers of the SCIM endpoint /Users.
type users struct{ *Server }

// scimUser returns the SCIM user in the request path. Those of other identity providers are reported as not found.
func (u users) scimUser(r *request) (raftfsm.View, *raftfsm.SCIMUser, error) {
	view := u.store.Read()
	if _, ok := r.dormantSCIMUser(view, r.id); ok {
		return view, nil, errDormant("user")
	}
	a, ok := view.SCIMUser(r.id)
	if !ok || a.IdP != r.idp.Name {
		return view, nil, notFound("user")
	}
	return view, a, nil
}

func (u users) get(r *request) (*response, error) { return u.answer(r, http.StatusOK) }

func (u users) answer(r *request, status int) (*response, error) {
	view, a, err := u.scimUser(r)
	if err != nil {
		return nil, err
	}
	return r.resource(status, &a.Meta, r.location("User", a.ID), r.wanted.project(r.user(view, a, r.wanted))), nil
}

func (u users) create(r *request) (*response, error) {
	body, err := r.read()
	if err != nil {
		return nil, err
	}
	attributes := object{}
	if err := (operation{name: opAdd, value: body}).apply(attributes); err != nil {
		return nil, err
	}
	next := raftfsm.SCIMUser{ID: newID("ac-"), Active: true}
	if err := fill(&next, r.idp, attributes); err != nil {
		return nil, err
	}
	if err := u.put(r.Context(), &raftfsm.SCIMUser{}, &next); err != nil {
		return nil, err
	}
	r.id = next.ID
	return u.answer(r, http.StatusCreated)
}

func newID(prefix string) string { return prefix + strings.ToLower(rand.Text()[:20]) }

func (u users) replace(r *request) (*response, error) {
	body, err := r.read()
	if err != nil {
		return nil, err
	}
	return u.answerUpdate(r, func(attributes object) error {
		// Keep the externalId if the request has none. Okta omits it from updates, and treating that as a removal would revoke every user whose
		// profile changes.
		externalID := attributes["externalId"]
		clear(attributes)
		attributes["externalId"] = externalID
		return operation{name: opReplace, value: body}.apply(attributes)
	})
}

func (u users) modify(r *request) (*response, error) {
	body, err := r.read()
	if err != nil {
		return nil, err
	}
	operations, err := userOperationsOf(body)
	if err != nil {
		return nil, err
	}
	return u.answerUpdate(r, func(attributes object) error { return patch(attributes, operations) })
}

func (u users) answerUpdate(r *request, change func(attributes object) error) (*response, error) {
	if a, ok := r.dormantSCIMUser(u.store.Read(), r.id); ok {
		return u.updateDormant(r, a, change)
	}
	if err := u.update(r, change); err != nil {
		return nil, err
	}
	return u.answer(r, http.StatusOK)
}

// remove deactivates a SCIM user before deleting it, so that the SCIM user still exists for the provider's retry if the revocation fails.
func (u users) remove(r *request) (*response, error) {
	if a, ok := r.dormantSCIMUser(u.store.Read(), r.id); ok {
		return u.removeDormant(r, a)
	}
	deactivate := func(attributes object) error {
		attributes["active"] = false
		return nil
	}
	if err := u.update(r, deactivate); err != nil {
		return nil, err
	}
	err := u.apply(r.Context(), "delete account "+r.id, &raftfsm.DeleteSCIMUser{Time: u.now().UnixMilli(), ID: r.id})
	if err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
		return nil, err
	}
	return &response{status: http.StatusNoContent}, nil
}

// update applies change to a SCIM user's attributes, and retries on concurrent updates. The attributes contain "active" only if change sets
// it.
func (u users) update(r *request, change func(attributes object) error) error {
	var old *raftfsm.SCIMUser
	var next raftfsm.SCIMUser
	var err error
	for range maxAttempts {
		if _, old, err = u.scimUser(r); err != nil {
			return err
		}
		if err = r.checkIfMatch(&old.Meta); err != nil {
			return err
		}
		attributes := attributesOf(old)
		next = *old
		if err = change(attributes); err == nil {
			err = fill(&next, r.idp, attributes)
		}
		if err == nil {
			err = u.put(r.Context(), old, &next)
		}
		if active, said := boolean(attributes["active"]); said && !active && isClientError(err) {
			// Deactivate the SCIM user even though the rest of the request is invalid.
			next = *old
			next.Active = false
			err = u.put(r.Context(), old, &next)
		}
		if !errors.Is(err, raftfsm.ErrConflict) {
			return err
		}
	}
	return unavailable(errors.Join(err, u.endAccess(r.Context(), old, &next, u.store.Read().AffectedUsers(&next))))
}

// isClientError reports whether err is a client error (4xx).
func isClientError(err error) bool {
	var f *failure
	return errors.As(err, &f) && f.status < http.StatusInternalServerError
}
