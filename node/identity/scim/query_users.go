package scim

import (
	"cmp"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (u users) list(r *request) (*response, error) {
	filter, err := r.filter()
	if err != nil {
		return nil, err
	}
	view := u.store.Read()
	pages := func(skip, limit int) ([]*raftfsm.SCIMUser, int) { return view.PageOfSCIMUsers(r.idp.Name, skip, limit) }
	if filter != nil {
		pages = pagesOf(r.matchingSCIMUsers(view, filter))
	}
	return list(r, pages, func(a *raftfsm.SCIMUser) object { return r.user(view, a, r.wanted) })
}

// matchingSCIMUsers returns, by id, the provider's SCIM users that match a filter.
func (r *request) matchingSCIMUsers(view raftfsm.View, filter expression) (found []*raftfsm.SCIMUser) {
	needed := mentioned(filter)
	for a := range candidateSCIMUsers(view, r.idp.Name, filter) {
		if a.IdP == r.idp.Name && filter.match(r.user(view, a, needed)) {
			found = append(found, a)
		}
	}
	return found
}

// candidateSCIMUsers lists, by id, the SCIM users that can match a filter. Providers ask for each of their users by id, userName,
// externalId or email address, so those filters must not scan all SCIM users.
func candidateSCIMUsers(view raftfsm.View, idp string, filter expression) iter.Seq[*raftfsm.SCIMUser] {
	var found []*raftfsm.SCIMUser
	if id, ok := pinned(filter, "id"); ok {
		found = oneOrNone(view.SCIMUser(id))
	} else if name, ok := pinned(filter, "userName"); ok {
		found = oneOrNone(view.SCIMUserNamed(idp, name))
	} else if id, ok := pinned(filter, "externalId"); ok {
		_, found = view.Named(idp, id)
	} else if address, ok := pinnedValue(filter, "emails"); ok && address != "" && isValidName(address) {
		found = candidatesByEmail(view, idp, address)
	} else {
		return view.SCIMUsers()
	}
	return slices.Values(found)
}

func candidatesByEmail(view raftfsm.View, idp, address string) []*raftfsm.SCIMUser {
	_, found := view.Named(idp, address)
	found = slices.AppendSeq(found, view.SCIMUsersWithUnlistedEmails(idp))
	slices.SortFunc(found, func(a, b *raftfsm.SCIMUser) int { return cmp.Compare(a.ID, b.ID) })
	return slices.Compact(found)
}

func oneOrNone[T any](record *T, exists bool) []*T {
	if !exists {
		return nil
	}
	return []*T{record}
}
