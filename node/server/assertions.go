package server

import (
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy"
)

func newAssertionIssuer(c *cluster.Node, keys *assertion.Keys, auth *identity.Authenticator, policies *policy.Engine) *assertion.Issuer {
	return &assertion.Issuer{
		Keys: keys, CheckFresh: c.Freshness().Check, Authenticate: auth.AuthenticateWithin, CallGrace: access.ExpiryGrace,
		MayUse: (&permit.Policies{State: c, Decider: policies}).MayUseInCall,
	}
}

// newAssertions lets other nodes ask this one for identity assertions, and returns the cache through which this node asks a voter.
func newAssertions(c *cluster.Node, issuer *assertion.Issuer) *assertion.Cache {
	// An edge with a full cache renews some 700 assertions a second.
	route := rpc.ForMembers(assertion.PathIssue, 512<<10, rpc.PerSecond(2000, 10_000))
	return assertion.NewCache(c, cluster.AskNearestVoter(c, route, issuer.Issue))
}
