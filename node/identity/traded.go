package identity

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// toTraded returns the claims of a provider's token that a traded token carries on.
func (c *userClaims) toTraded() person.Traded {
	traded := person.Traded{Names: c.Names, Attributes: c.attributes}
	switch {
	case c.groups.Missing: // ID tokens and assertions often omit the claim, also for users who have groups
	case c.groups.Known:
		traded.Groups, traded.GroupsDigest = append([]string{}, c.groups.Names...), digestGroups(c.groups.Names)
	default:
		traded.GroupsUnknown = c.groups.Problem != ""
	}
	return traded
}

// withGroupsInRules prepares claims for a token that may have no room for all groups. Without SCIM, their digest suffices.
func (a *Authenticator) withGroupsInRules(view raftfsm.View, p *raftfsm.IdentityProvider, traded person.Traded) person.Traded {
	if traded.Groups != nil && a.NamesGroup != nil && takesGroupsFromSCIM(view, p) {
		isUnnamed := func(claimed string) bool {
			present, former := namesOfClaimedGroup(view, p.Name, claimed)
			names := qualifyGroups(p.Name, slices.Concat(present, former))
			return !slices.ContainsFunc(append(names, person.ParentGroups(names)...), a.NamesGroup)
		}
		traded.GroupsInRules = slices.DeleteFunc(slices.Clone(traded.Groups), isUnnamed)
	}
	return traded
}

// digestGroups ignores the order of the names, and repetitions.
func digestGroups(names []string) string {
	sum := sha256.New()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		fmt.Fprintf(sum, "%d:%s", len(name), name)
	}
	return base64.RawURLEncoding.EncodeToString(sum.Sum(nil))
}

// currentTraded returns the traded claims as far as they still hold. An edit of the provider's spec.claims may have corrected the claim
// from which the groups were read, or added an attribute.
func (t *verifiedToken) currentTraded(p *raftfsm.IdentityProvider) person.Traded {
	traded := t.traded
	if t.index >= cmp.Or(p.ClaimsIndex, p.ModifyIndex) {
		return traded
	}
	if traded.Groups != nil {
		traded.Groups, traded.GroupsInRules = nil, traded.Groups
	}
	traded.AttributesOmitted = traded.Names != person.Names{} // only traded tokens have names
	return traded
}

// userClaims returns what the token says about its user. The result is zero for a token that no token of the provider was traded for.
func (t *verifiedToken) userClaims(view raftfsm.View, p *raftfsm.IdentityProvider, u *raftfsm.User) userClaims {
	if t.provider != "" {
		return t.claims
	}
	traded := t.currentTraded(p)
	return userClaims{
		Names: traded.Names, groups: tradedGroupsClaim(view, p, u, &traded),
		someGroups: traded.GroupsInRules, groupsOmitted: traded.GroupsOmitted,
		attributes: traded.Attributes, attributesOmitted: traded.AttributesOmitted, isAccessToken: traded.IsOfAccessToken,
	}
}

// tradedGroupsClaim returns the groups of a traded token. A zero result makes the user's stored groups apply.
//
// If the token has only a digest, the stored groups apply as long as they match it. Otherwise the groups are unknown, so that a user
// who has joined a group since the last sign-in does not escape a forbid for that group.
func tradedGroupsClaim(view raftfsm.View, p *raftfsm.IdentityProvider, u *raftfsm.User, traded *person.Traded) GroupsClaim {
	switch {
	case traded.Groups != nil:
		return GroupsClaim{Names: traded.Groups, Known: true}
	case traded.GroupsUnknown:
		return GroupsClaim{Problem: "the traded token's claim " + p.GroupsClaim + " was invalid or had too many groups: " +
			"filter the claim at the provider, or provision groups by SCIM"}
	case traded.GroupsDigest == "" || u.GroupsTime == 0 || takesGroupsFromSCIM(view, p): // there is nothing to compare, or no need to
	case traded.GroupsDigest != digestGroups(u.Groups):
		return GroupsClaim{Problem: "the traded token's groups differ from those of the last sign-in, so the agent has to trade a new token, " +
			"and if that does not help, the user has to sign in again" + atLoginURL(view, p)}
	}
	return GroupsClaim{}
}
