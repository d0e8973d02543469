package permissions

import (
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A permit holds only for the id that it names, but a restriction holds for all of a person's ids. See raftfsm.View.LinkedIDs.

// linkedIDs returns the other ids whose restrictions apply to a user. Teams must not learn them.
func (in Inspector) linkedIDs(user string) []string {
	if in.Team != nil {
		return nil
	}
	return identity.FactsOf(in.View, user, in.Now).Doubts.IDs()
}

// restrictedWith returns the users to whom a restriction of any of the ids applies. It reads all users, because some links hold in only
// one direction.
func (in Inspector) restrictedWith(ids ...string) (users []*raftfsm.User) {
	isNamed := func(id string) bool { return slices.Contains(ids, id) }
	for u := range in.View.Users() {
		if isNamed(u.ID) || slices.ContainsFunc(in.View.LinkedIDs(u), isNamed) {
			users = append(users, u)
		}
	}
	return users
}

// includesLinkedID reports whether a party is, or is a role of, another id of the subject.
func (in Inspector) includesLinkedID(p Party, s *subject) bool {
	role, isRole := in.View.Role(p.Role)
	return slices.ContainsFunc(s.request.Doubts.IDs(), func(id string) bool {
		return id == p.User || (isRole && slices.Contains(role.Users, id))
	})
}

// includesParentGroup reports whether a party is, or is a role of, a group that contains one of the subject's.
func (in Inspector) includesParentGroup(p Party, s *subject) bool {
	groups := p.GroupNames
	if role, ok := in.View.Role(p.Role); ok {
		groups = role.Groups
	}
	return s.request.Doubts != nil &&
		slices.ContainsFunc(s.request.Doubts.ParentGroups, func(parent string) bool { return slices.Contains(groups, parent) })
}

// mayUseUnderOtherID reports whether the person of a plan has a permit for its target under another id.
func (in Inspector) mayUseUnderOtherID(p Plan) bool {
	if p.party.User == "" {
		return false
	}
	return slices.ContainsFunc(in.restrictedWith(p.party.User), func(u *raftfsm.User) bool {
		p.party.User = u.ID
		if u.LoginTime == 0 { // the facts about an id that only the directory uses stay unknown for ever
			return len(in.permitsOf(in.subject(p.party.Grantee), p.target)) > 0
		}
		return in.mayStillUse(p)
	})
}

// withoutExceptionsOf is withoutException for the party and for its linked ids.
func (p Plan) withoutExceptionsOf(linked []string, stored *raftfsm.Policy, now time.Time) (left *manifest.Policy, isLifted bool) {
	left, isLifted = p.withoutException(stored, now)
	for _, id := range linked {
		if isLifted {
			stored = new(left.Record())
		}
		p.party.User = id
		if rest, isLiftedToo := p.withoutException(stored, now); isLiftedToo {
			left = rest
			isLifted = true
		}
	}
	return left, isLifted
}

// describeLinks says what a change for one user means for their other ids.
func (c *comparison) describeLinks() {
	linked := c.before.linkedIDs(c.party.User)
	if len(linked) == 0 {
		return
	}
	addRemark(&c.preview, describeLinkedIDs(linked))
	own, isKnown := c.before.View.User(c.party.User)
	if !isKnown || c.grant == nil || c.grant.LiftException {
		return
	}
	for _, id := range linked {
		if other, ok := c.before.View.User(id); ok && other.LoginTime > own.LoginTime {
			addCaveat(&c.preview, "The person seems to sign in as "+id+", for which this permit does not hold. Check that id, and name it instead.")
		}
	}
}

func describeLinkedIDs(ids []string) string {
	return "The person is also known as " + strings.Join(ids, ", ") +
		". Restrictions hold for all their ids, but permits only for the named one."
}
