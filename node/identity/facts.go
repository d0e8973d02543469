package identity

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// FactsOf returns what is known about a user without a token of their identity provider. The facts of a Caller come from the same
// sources, and from the claims of its token. An empty id has no facts.
func FactsOf(view raftfsm.View, user string, now time.Time) person.Facts {
	if user == "" {
		return person.Facts{}
	}
	u, _ := userOrNewcomer(view, user)
	p, ok := view.IdentityProvider(u.IdP)
	if !ok {
		reason := "there is no identity provider " + u.IdP
		return person.Facts{GroupsUnknown: reason, Unknown: &person.Unknown{Email: true, Reason: reason}}
	}
	s := sources{view: view, provider: p, user: u, cache: new(groupsCache)}
	return s.resolve(now)
}

// userOrNewcomer returns a stored user, or else an empty record for somebody who has never signed in at the gateway.
func userOrNewcomer(view raftfsm.View, id string) (u *raftfsm.User, isStored bool) {
	if u, ok := view.User(id); ok {
		return u, true
	}
	idp, subject, _ := strings.Cut(id, "#")
	return &raftfsm.User{ID: id, IdP: idp, Subject: subject}, false
}

// sources holds everything that says who one user is.
type sources struct {
	view     raftfsm.View
	provider *raftfsm.IdentityProvider
	user     *raftfsm.User // holds the claims of the last sign-in
	token    userClaims
	cache    *groupsCache
}

// resolve is the only place where the sources of a user's facts are weighed against each other.
func (s *sources) resolve(now time.Time) person.Facts {
	var record *raftfsm.SCIMUser
	if s.provider.Provisions() {
		record, _ = s.view.SCIMUserOf(s.user.ID)
	}
	groups, groupsUnknown := s.groups(record, now)
	facts := person.Facts{Email: s.user.Email, Groups: groups.names, GroupsUnknown: groupsUnknown}
	doubts := person.Doubts{
		ClaimedGroups: groups.onlyClaimed, FormerGroups: groups.former, ParentGroups: groups.parents, LinkedIDs: s.linkedIDs(),
	}
	var unknown person.Unknown

	facts.Claims, doubts.Claims, unknown.Claims = s.attributes()
	doubts.Email, doubts.EmailSource = s.otherEmail(record)
	unknown.Email = facts.Email == "" && doubts.Email == "" && !s.hasSignedIn()

	if !doubts.IsEmpty() {
		facts.Doubts = new(doubts)
	}
	if unknown.Email || unknown.Claims != nil {
		unknown.Reason = s.whyUnknown(unknown.Claims)
		facts.Unknown = new(unknown)
	}
	return facts
}

// namedByToken returns the user with the names in the token. isRenamed says whether those replace or add to the stored ones.
func (s *sources) namedByToken() (named raftfsm.User, isRenamed bool) {
	named = *s.user
	named.Sub = cmp.Or(s.user.Sub, s.token.Sub)
	named.Email = cmp.Or(s.token.Email, s.user.Email)
	named.Login = cmp.Or(s.token.Login, s.user.Login)
	return named, named.Email != s.user.Email || named.Login != s.user.Login
}

// linkedIDs returns the person's other ids. A new name in a token must not shed the links of the stored one.
func (s *sources) linkedIDs() []string {
	named, isRenamed := s.namedByToken()
	ids := s.view.LinkedIDs(&named)
	if isRenamed {
		ids = append(ids, s.view.LinkedIDs(s.user)...)
		slices.Sort(ids)
	}
	return slices.Compact(ids)
}

// hasSignedIn reports whether the gateway has asked the provider for the user's claims. Only then does a missing claim mean that the user
// has no such value: tokens for other clients have whichever claims those need.
func (s *sources) hasSignedIn() bool { return s.user.LoginTime != 0 }

// groups returns the user's groups or the reason why they are unknown, which is never the same as having none. Once SCIM supplies groups,
// it takes precedence over the token's claim, and that claim over the groups of the sign-in. record may be nil.
func (s *sources) groups(record *raftfsm.SCIMUser, now time.Time) (groups groupNames, unknown string) {
	p := s.provider
	u := s.user
	claim := s.token.groups
	switch {
	case takesGroupsFromSCIM(s.view, p):
		if record == nil {
			return groupNames{}, "identity provider " + p.Name + " supplies groups by SCIM, but has not provisioned this user"
		}
		if s.token.groupsOmitted {
			return groupNames{}, "the traded token had no room for them: filter the claim at the provider, or present the user's own token"
		}
		return s.cache.provisioned(s.view, record, s.claimedGroups()), ""
	case p.GroupsClaim == "":
		return groupNames{}, "identity provider " + p.Name + " has no source of groups: set its spec.claims.groups or spec.provisioning"
	case claim.Known:
		return s.cache.claimed(p.Name, claim.Names), ""
	case claim.Problem != "":
		return groupNames{}, claim.Problem
	case u.GroupsTime == 0 && u.GroupsProblem != "":
		return groupNames{}, u.GroupsProblem
	case u.GroupsTime == 0:
		return groupNames{}, "no sign-in has supplied them yet, so the user has to sign in" + atLoginURL(s.view, p)
	case GroupsExpired(s.view, p, u, now):
		return groupNames{}, "they are more than 24 hours old, so the user has to sign in again" + atLoginURL(s.view, p)
	}
	return s.cache.claimed(p.Name, u.Groups), ""
}

// claimedGroups returns the groups in the token, or else those of the last sign-in, however old. SCIM can omit some of them: Microsoft
// Entra provisions only a group's direct members, but its tokens list nested groups too.
func (s *sources) claimedGroups() []string {
	switch claim := s.token.groups; {
	case s.provider.GroupsClaim == "":
		return nil
	case claim.Known && !claim.Missing:
		return claim.Names
	case len(s.token.someGroups) > 0:
		return slices.Concat(s.token.someGroups, s.user.Groups)
	}
	return s.user.Groups
}

// attributes sorts the attributes in spec.claims by how well they are known. Those that the user is known to lack are in no result.
func (s *sources) attributes() (certain, doubtful map[string]string, unknown []string) {
	for _, name := range s.provider.Attributes {
		switch claimed, stored := s.token.attributes[name], s.user.Claims[name]; {
		case claimed != "":
			certain = withEntry(certain, name, claimed)
		case s.token.attributesOmitted, s.isUnreadable(name), stored == "" && !s.hasSignedIn():
			unknown = append(unknown, name)
		case stored != "" && s.token.isAccessToken: // the user may have lost the attribute since
			doubtful = withEntry(doubtful, name, stored)
		case stored != "":
			certain = withEntry(certain, name, stored)
		}
	}
	return certain, doubtful, unknown
}

// isUnreadable reports whether the token, or else the last sign-in, has a claim for an attribute that cannot be a tag.
func (s *sources) isUnreadable(name string) bool {
	value, ok := s.token.attributes[name]
	if !ok {
		value, ok = s.user.Claims[name]
	}
	return ok && value == unreadable
}

func withEntry(m map[string]string, key, value string) map[string]string {
	if m == nil {
		m = map[string]string{}
	}
	m[key] = value
	return m
}

// otherEmail returns the address in the token, or else that in SCIM, if it differs from the last sign-in's. record may be nil.
func (s *sources) otherEmail(record *raftfsm.SCIMUser) (email, source string) {
	isStored := func(address string) bool { return strings.EqualFold(address, s.user.Email) }
	switch {
	case s.token.Email != "" && !s.token.EmailUnverified && s.token.Email != s.user.Email:
		return s.token.Email, "the user's token"
	case record != nil && len(record.Emails) > 0 && !slices.ContainsFunc(record.Emails, isStored):
		return record.Emails[0], "SCIM"
	}
	return "", ""
}

func (s *sources) whyUnknown(attributes []string) string {
	if s.token.attributesOmitted {
		return "the traded token had no room for it, or predates an edit of the identity provider: trade a new token, or present the user's own"
	}
	if i := slices.IndexFunc(attributes, s.isUnreadable); i >= 0 {
		return "the claim " + attributes[i] + " is a list, an object or above 1 KiB: have the identity provider send one short value"
	}
	return "no token or sign-in has supplied it, so the user has to sign in" + atLoginURL(s.view, s.provider)
}
