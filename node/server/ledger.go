package server

import (
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/identity"
)

// newLedger lets other nodes record sessions at this one while it leads, and returns this node's own access to the records.
func newLedger(node string, c *cluster.Node, auth *identity.Authenticator) *ledger.Ledger {
	leader := ledger.NewLeader(c, c.Keys(), auth.AuthenticateWithin)
	route := rpc.ForMembers(ledger.PathWrite, ledger.MaxRequestBytes, rpc.PerSecond(2000, 10_000))
	return ledger.New(ledger.Config{Node: node, Read: c.Read, Ask: cluster.AskLeader(c, route, leader.Write), Keys: c.Keys()})
}
