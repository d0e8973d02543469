package credential

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ScopesAddedSince returns the scopes of an upstream that an account's user was never asked for. It leaves out those of OpenID Connect,
// which servers often rename or omit in their responses.
func ScopesAddedSince(u *raftfsm.Upstream, c *raftfsm.Credential) []string {
	asked := slices.Concat(strings.Fields(c.Scope), c.Refused, []string{"openid", "profile", "email", raftfsm.ScopeOffline})
	return missing(asked, u.Scopes)
}
