package identity

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MayBeAffectedBy reports whether a revocation could change what Authenticator.Current returns for the caller. It reads no state, so that
// one revocation need not resolve all callers again. When in doubt it returns true.
func (c Caller) MayBeAffectedBy(s raftfsm.Subject) bool {
	t := c.verified
	// A provider's token is also matched by email address, and a delegated one depends on other agents and their users.
	if t == nil || t.provider != "" || len(t.act) > 0 || len(t.origins) > 1 {
		return true
	}
	switch s.Kind {
	case raftfsm.RevokeUser: // through its names, a traded token can inherit the revocation of any user
		return s.ID == t.user || t.traded.Names != person.Names{} || c.dependsOnIssuer
	case raftfsm.RevokeToken:
		return s.ID == t.id || slices.Contains(t.origins, s.ID)
	case raftfsm.RevokeAgent:
		return s.ID == t.agent
	case raftfsm.RevokeSession:
		return s.ID == t.session || (t.session == "" && t.user != "")
	case raftfsm.RevokeCredential: // without their sign-in, the user may be paused
		return t.user != "" && strings.HasSuffix(s.ID, raftfsm.UserSubject(t.user))
	}
	return true
}
