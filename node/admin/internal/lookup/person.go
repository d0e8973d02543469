package lookup

import (
	"context"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// namedPerson is one person whose name matches several of their ids.
type namedPerson struct {
	// callingID is the id of their last sign-in.
	callingID string
	// vouchedIDs are the ids for which the identity provider vouches for the name. Microsoft Entra verifies no address in a sign-in, so
	// there it is only the id in the directory.
	vouchedIDs []string
}

func (p namedPerson) isVerified() bool { return slices.Contains(p.vouchedIDs, p.callingID) }

// person reports whether all matches are ids of one person who has signed in, and the provider vouches for the name of at least one.
func (m userMatches) person(v raftfsm.View) (p namedPerson, ok bool) {
	latest := &raftfsm.User{}
	for _, id := range m.ids() {
		if u, ok := v.User(id); ok && u.LoginTime > latest.LoginTime {
			latest = u
		}
		if m[id] {
			p.vouchedIDs = append(p.vouchedIDs, id)
		}
	}
	if latest.ID == "" || len(p.vouchedIDs) == 0 {
		return namedPerson{}, false
	}
	linked := v.LinkedIDs(latest)
	for id := range m {
		u, ok := v.User(id)
		isUnusedLink := ok && u.LoginTime == 0 && slices.Contains(linked, id)
		if id != latest.ID && !isUnusedLink && !v.AreAliases(latest.ID, id) {
			return namedPerson{}, false
		}
	}
	p.callingID = latest.ID
	return p, true
}

// advice helps an administrator to choose among the person's ids.
func (p namedPerson) advice() string {
	text := "They seem to be one person, who signs in as " + p.callingID
	if !p.isVerified() {
		text += ", but the identity provider has not verified that"
	}
	return text
}

// findPerson finds nobody for an exact id, which always wins, or for a team, which cannot look up users.
func findPerson(ctx context.Context, v raftfsm.View, text string) (namedPerson, bool) {
	if _, isExact := v.User(text); isExact || route.Caller(ctx).Role == wire.RoleTeam {
		return namedPerson{}, false
	}
	return MatchUsers(v, text).person(v)
}

// PreferCallingID returns the id under which a person signs in, if text matches only ids of that person. Otherwise it returns text.
// Questions about access mean that id. The match may be unverified, so the result must not get a permit.
func PreferCallingID(ctx context.Context, v raftfsm.View, text string) string {
	if p, ok := findPerson(ctx, v, text); ok {
		return p.callingID
	}
	return text
}

// FindRestrictedParty is FindParty for removing access and for lifting an exception. Neither adds a permit, so it is enough that the
// directory vouches for a person's name.
func FindRestrictedParty(ctx context.Context, v raftfsm.View, h wire.Holder) (permissions.Party, error) {
	p, ok := findPerson(ctx, v, h.User)
	if !ok || p.isVerified() {
		return FindParty(ctx, v, h)
	}
	h.User = p.callingID
	party, err := PartyOf(ctx, v, h)
	party.VouchedIDs = p.vouchedIDs
	return party, err
}
