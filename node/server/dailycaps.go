package server

import (
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
)

// newDailyCaps lets other nodes reserve calls at this one while it leads, and returns this node's own blocks.
func newDailyCaps(c *cluster.Node, auth *identity.Authenticator, policies *policy.Engine) *dailycap.Blocks {
	mayUse := (&permit.Policies{State: c, Decider: policies}).MayUseInCappedCall
	leader := &dailycap.Leader{Store: c, Authenticate: auth.Authenticate, MayUse: mayUse}
	route := rpc.ForMembers(dailycap.PathReserve, 256<<10, rpc.PerSecond(500, 2000))
	return dailycap.New(c.Read, cluster.AskLeader(c, route, leader.Reserve))
}
