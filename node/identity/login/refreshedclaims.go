package login

import (
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// refreshedClaims decides what a refresh says about a user. A missing claim is ambiguous: most providers omit a claim that has no value,
// but some send claims only at a sign-in. The omission therefore counts only where the provider is known to repeat that claim.
type refreshedClaims struct {
	view     raftfsm.View
	provider *raftfsm.IdentityProvider
	user     *raftfsm.User
	token    *issuer.Token
	// isComplete is false if a source of claims has failed or none exists, so that the absence of a claim means nothing.
	isComplete bool
}

// idTokenClaim is in every ID token, and is not taken from the userinfo endpoint. That a provider repeats it means that its refreshes come
// with ID tokens.
const idTokenClaim = "iss"

// lacksUsualIDToken reports whether a refresh has no ID token although others had one. Its claims may be only in ID tokens, so taking them
// for withdrawn would lift forbids.
func lacksUsualIDToken(view raftfsm.View, p *raftfsm.IdentityProvider, token *issuer.Token) bool {
	return token.Claim(idTokenClaim) == nil && view.RepeatsClaim(p.Name, idTokenClaim)
}

// attributes returns the user's new attributes.
func (r refreshedClaims) attributes() map[string]string {
	attributes := map[string]string{}
	for name, value := range r.user.Claims {
		if r.token.Claim(name) == nil && !r.omissionCounts(name) {
			attributes[name] = value
		}
	}
	maps.Copy(attributes, identity.AttributesToStore(r.view, r.provider, r.token))
	return attributes
}

// groups returns the user's new groups, or the zero value if the stored ones stay.
func (r refreshedClaims) groups() identity.GroupsClaim {
	groups := identity.ReadGroups(r.provider, r.token)
	if !groups.Missing || r.omissionCounts(r.provider.GroupsClaim) {
		return groups
	}
	// Without SCIM the stored groups also give access, so less evidence ends them: the operator has said what a missing claim means, or an
	// earlier refresh has renewed them.
	if r.isComplete && !r.view.ProvisionsGroups(r.provider) && (groups.Known || r.user.GroupsTime > r.user.LoginTime) {
		return groups
	}
	return identity.GroupsClaim{}
}

func (r refreshedClaims) omissionCounts(claim string) bool {
	return r.isComplete && r.view.RepeatsClaim(r.provider.Name, claim)
}

// newlyRepeated returns the claims that no earlier refresh of this sign-in has carried.
func (r refreshedClaims) newlyRepeated() []string {
	if !r.view.Has(raftfsm.FeatureWithdrawnClaims) {
		return nil
	}
	carried := slices.DeleteFunc(append(slices.Clone(r.provider.Attributes), r.provider.GroupsClaim), func(name string) bool {
		return name == "" || r.token.Claim(name) == nil
	})
	if len(carried) > 0 && r.token.Claim(idTokenClaim) != nil {
		carried = append(carried, idTokenClaim)
	}
	return slices.DeleteFunc(carried, func(name string) bool { return slices.Contains(r.user.RepeatedClaims, name) })
}

// requiredAtRefresh is requiredClaims for a refresh. Under SCIM, claimed groups must not end while the userinfo endpoint still lists them.
func requiredAtRefresh(view raftfsm.View, p *raftfsm.IdentityProvider, u *raftfsm.User) []string {
	names := requiredClaims(view, p)
	if view.ProvisionsGroups(p) && len(u.Groups) > 0 && view.RepeatsClaim(p.Name, p.GroupsClaim) {
		names = append(names, p.GroupsClaim)
	}
	return names
}
