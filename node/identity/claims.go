package identity

import (
	"cmp"
	"maps"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxGroups limits the number of groups in a token's claim. Providers themselves stop at a few hundred.
	maxGroups         = 2048
	maxAttributeBytes = 1 << 10
)

// userClaims are the claims about the user in a token of an identity provider, which the caller has presented or traded.
type userClaims struct {
	person.Names
	groups GroupsClaim
	// someGroups is what a traded token has kept of a groups claim that it does not list in full.
	someGroups []string
	attributes map[string]string
	// groupsOmitted, attributesOmitted and isAccessToken are as in person.Traded.
	groupsOmitted, attributesOmitted, isAccessToken bool
}

func readUserClaims(p *raftfsm.IdentityProvider, t *issuer.Token) userClaims {
	names := person.Names{
		Sub: t.Subject, Login: cmp.Or(t.String("preferred_username"), t.String("upn"), t.String("unique_name")), Email: t.String("email"),
		EmailUnverified: strings.Trim(string(t.Claim("email_verified")), `"`) == "false", // some providers send a string
	}
	return userClaims{Names: names, groups: ReadGroups(p, t), attributes: readClaims(t, p.Attributes)}
}

// GroupsClaim is the result of reading the groups claim of a token. It is zero if the provider has no such claim configured.
type GroupsClaim struct {
	Names []string
	Known bool
	// Problem explains to the caller why the groups are not known.
	Problem string
	// Missing is set if the token has neither the claim nor a marker that the groups did not fit.
	Missing bool
}

// ReadGroups reads the claim that spec.claims.groups names.
func ReadGroups(p *raftfsm.IdentityProvider, t *issuer.Token) GroupsClaim {
	if p.GroupsClaim == "" {
		return GroupsClaim{}
	}
	const tooMany = ": filter the claim at the provider, or provision groups by SCIM"
	names, ok := t.Strings(p.GroupsClaim)
	switch {
	case ok && len(names) <= maxGroups:
		return GroupsClaim{Names: names, Known: true}
	case ok:
		return GroupsClaim{Problem: "the identity provider lists more groups than the gateway accepts" + tooMany}
	case t.Claim(p.GroupsClaim) != nil:
		return GroupsClaim{Problem: "the identity provider's claim " + p.GroupsClaim + " is not a list of names"}
	case t.Claim("_claim_names") != nil, t.Claim("hasgroups") != nil:
		// Microsoft Entra sends these claims instead when a user has too many groups for the token.
		return GroupsClaim{Problem: "the user is in more groups than the identity provider puts into a token" + tooMany}
	case p.MissingGroupsAreEmpty:
		return GroupsClaim{Known: true, Missing: true}
	}
	return GroupsClaim{Missing: true, Problem: "the identity provider left out the claim " + p.GroupsClaim +
		": configure the provider to send it, or set spec.claims.missingGroups to empty if it does that for users without groups"}
}

// unreadable is the value of an attribute whose claim is a list, an object or too long. Such an attribute is unknown, not absent.
const unreadable = ""

// AttributesToStore returns a token's attributes for raftfsm.User.Claims.
func AttributesToStore(view raftfsm.View, p *raftfsm.IdentityProvider, t *issuer.Token) map[string]string {
	attributes := readClaims(t, p.Attributes)
	if !view.Has(raftfsm.FeatureUnreadableAttributes) { // the previous release would make a tag of the marker
		maps.DeleteFunc(attributes, func(_, value string) bool { return value == unreadable })
	}
	return attributes
}

// readClaims reads the named claims as text. It leaves out those that are missing, null or empty.
func readClaims(t *issuer.Token, names []string) map[string]string {
	var out map[string]string
	for _, name := range names {
		value, raw := t.String(name), t.Claim(name)
		if strings.ContainsRune("0tf", rune(raw.Kind())) {
			value = string(raw)
		}
		switch {
		case raw.Kind() == '[' && isEmptyList(t, name):
		case raw.Kind() == '[', raw.Kind() == '{', len(value) > maxAttributeBytes:
			out = withEntry(out, name, unreadable)
		case value != "":
			out = withEntry(out, name, value)
		}
	}
	return out
}

func isEmptyList(t *issuer.Token, claim string) bool {
	list, isList := t.Strings(claim)
	return isList && len(list) == 0
}

// SubjectOf returns the claim value that identifies the token's user at the gateway.
func SubjectOf(p *raftfsm.IdentityProvider, t *issuer.Token) string {
	if p.UserClaim != "" {
		return t.String(p.UserClaim)
	}
	// In access tokens of Okta's custom authorization servers, sub is the login name, and uid equals the sub of the user's ID tokens.
	if id := t.String("uid"); id != "" && t.String("cid") != "" {
		return id
	}
	return t.Subject
}
