package server

import (
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
)

// newCallMarks lets other nodes commit marks at this one while it leads, and returns this node's own access to the marks.
func newCallMarks(c *cluster.Node, auth *identity.Authenticator) *callmark.Memory {
	leader := &callmark.Leader{Store: c, Authenticate: auth.AuthenticateWithin}
	route := rpc.ForMembers(callmark.PathMark, 256<<10, rpc.PerSecond(2000, 10_000))
	skew := func() time.Duration {
		if c.Leads() { // the last measurement compared with an earlier leader
			return 0
		}
		skew, _ := c.Skew()
		return skew
	}
	return callmark.New(callmark.Config{Read: c.Read, Ask: cluster.AskLeader(c, route, leader.Mark), CatchUp: c.CatchUp, Skew: skew})
}
