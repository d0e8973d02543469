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
	pages := func(skip, limit int) ([]*raftfsm.Account, int) { return view.PageOfAccounts(r.idp.Name, skip, limit) }
	if filter != nil {
		pages = pagesOf(r.matchingAccounts(view, filter))
	}
	return list(r, pages, func(a *raftfsm.Account) object { return r.user(view, a, r.wanted) })
}

// matchingAccounts returns, by id, the provider's accounts that match a filter.
func (r *request) matchingAccounts(view raftfsm.View, filter expression) (found []*raftfsm.Account) {
	needed := mentioned(filter)
	for a := range candidateAccounts(view, r.idp.Name, filter) {
		if a.IdP == r.idp.Name && filter.match(r.user(view, a, needed)) {
			found = append(found, a)
		}
	}
	return found
}

// candidateAccounts lists, by id, the accounts that can match a filter. Providers ask for each of their users by id, userName, externalId
// or email address, so those filters must not scan all accounts.
func candidateAccounts(view raftfsm.View, idp string, filter expression) iter.Seq[*raftfsm.Account] {
	var found []*raftfsm.Account
	if id, ok := pinned(filter, "id"); ok {
		found = oneOrNone(view.Account(id))
	} else if name, ok := pinned(filter, "userName"); ok {
		found = oneOrNone(view.AccountNamed(idp, name))
	} else if id, ok := pinned(filter, "externalId"); ok {
		_, found = view.Named(idp, id)
	} else if address, ok := pinnedValue(filter, "emails"); ok && address != "" && isValidName(address) {
		found = candidatesByEmail(view, idp, address)
	} else {
		return view.Accounts()
	}
	return slices.Values(found)
}

func candidatesByEmail(view raftfsm.View, idp, address string) []*raftfsm.Account {
	_, found := view.Named(idp, address)
	found = slices.AppendSeq(found, view.AccountsWithUnlistedEmails(idp))
	slices.SortFunc(found, func(a, b *raftfsm.Account) int { return cmp.Compare(a.ID, b.ID) })
	return slices.Compact(found)
}

func oneOrNone[T any](record *T, exists bool) []*T {
	if !exists {
		return nil
	}
	return []*T{record}
}
