package provider

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SecretAuth chooses how to send a client secret. It prefers the methods listed in the server's metadata, then the profile's, and then the
// default of RFC 8414 section 2.
func (p Profile) SecretAuth(listed []string) raftfsm.ClientAuth {
	ways := slices.Concat(p.ClientAuth, []raftfsm.ClientAuth{basic, post})
	ways = slices.DeleteFunc(ways, func(a raftfsm.ClientAuth) bool { return a != basic && a != post })
	if i := slices.IndexFunc(ways, func(a raftfsm.ClientAuth) bool { return slices.Contains(listed, string(a)) }); i >= 0 {
		return ways[i]
	}
	return ways[0]
}

// Prompt returns the prompt parameter for an authorization request, or "". Providers ignore offline_access unless the request asks for the
// user's consent (OpenID Connect Core section 11).
func (p Profile) Prompt(scopes []string) string {
	if slices.Contains(scopes, "offline_access") && !p.OfflineWithoutConsent {
		return "consent"
	}
	return ""
}
