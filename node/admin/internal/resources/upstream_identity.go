package resources

import (
	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkAssertionChange refuses to let an operator choose who receives identity assertions. Operators can issue gateway tokens for any user,
// so they could otherwise obtain any user's assertion for any server. old is nil for a new upstream.
func checkAssertionChange(role wire.Role, old, next *raftfsm.Upstream, queryChanged bool) error {
	may := route.Security
	if !next.Assertion.Enabled || may.Permits(role) {
		return nil
	}
	if old != nil && raftfsm.FirstChange(old, next, raftfsm.AffectsClaims) == "" && isSameServer(old, next) && !queryChanged {
		return nil
	}
	return huma.Error403Forbidden("server " + next.Name + " receives identity assertions: enabling them, or changing their claims or " +
		"its url, caCert or insecure, needs a token of the role " + route.RoleList(may))
}

func isSameServer(old, next *raftfsm.Upstream) bool {
	return raftfsm.FirstChange(old, next, raftfsm.AffectsAddress, raftfsm.AffectsTrust) == "" && old.Insecure == next.Insecure
}

// assertionWarnings warns of an upstream whose assertions cannot be issued.
func assertionWarnings(v raftfsm.View, u *raftfsm.Upstream) []string {
	if u.NeedsAssertions() && v.AssertionIssuer() == "" {
		return []string{"calls fail until spec.publicURL of the Cluster resource is set, because identity assertions name it as their issuer"}
	}
	return nil
}

const cloudIdentityFields = "a server's cloud identity (its grant, aws, google, tokenURL, audience, headers, tokenHeader, url, " +
	"caCert and insecure)"

// redirectsCloudIdentity reports whether c names a cloud identity, or changes who receives its credentials. Only owners may do that.
func redirectsCloudIdentity(v raftfsm.View, c *raftfsm.PutUpstream) bool {
	next := &c.Upstream
	if !next.Grant.IsCloud() {
		return false
	}
	old, ok := v.Upstream(next.Name)
	if !ok || old.Grant != next.Grant || !isSameServer(old, next) || c.Query != nil {
		return true
	}
	addsOrRemovesSecret := (len(old.ClientSecret) == 0) != (len(next.ClientSecret) == 0)
	return addsOrRemovesSecret ||
		raftfsm.FirstChange(old, next, raftfsm.AffectsCloud, raftfsm.AffectsIssuer, raftfsm.AffectsTarget, raftfsm.AffectsRouting) != ""
}
