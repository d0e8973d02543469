package server

import (
	"log/slog"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/identity"
)

// newPresentedTokens lets other nodes have this one exchange their callers' tokens, and returns the cache through which this node asks a
// voter.
func newPresentedTokens(
	c *cluster.Node, issuer *assertion.Issuer, auth *identity.Authenticator, creds *credential.Manager, log *slog.Logger,
) *presented.Cache {
	exchanger := &presented.Exchanger{State: c, Keys: c.Keys(), Verify: issuer.Verify, Subject: auth.Subject, Manager: creds, Logger: log}
	// Each request becomes one to an authorization server, so the rate is that at which an edge may have the leader obtain credentials.
	route := rpc.ForMembers(presented.PathExchange, 512<<10, rpc.PerSecond(200, 2000))
	return presented.NewCache(c, c.Keys(), creds, cluster.AskNearestVoter(c, route, exchanger.Exchange))
}
