package server

import (
	"context"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
	"github.com/sallyport-gateway/sallyport/node/web/once"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// consoleStep is a step in the submission of a console's form. It has the session's admin token, so that an edge cannot write to the Raft
// log on its own word.
type consoleStep struct {
	Step       once.Step `json:"step"`
	AdminToken string    `json:"adminToken"`
}

// newConsoleSubmissions lets other nodes record submissions at this one while it leads, and returns this node's own way to record them.
func newConsoleSubmissions(c *cluster.Node) adminconsole.RecordSubmission {
	route := rpc.ForMembers("/console/submission", 16<<10, rpc.PerSecond(200, 1000))
	ask := cluster.AskLeader(c, route, func(ctx context.Context, _ cluster.Peer, in consoleStep) (once.Reply, error) {
		_, hash, err := crypto.ParseToken(in.AdminToken)
		sender, exists := c.Read().AdminTokenByHash(hash)
		if err != nil || !exists {
			return once.Reply{}, fmt.Errorf("%w: the leader does not know the session's admin token", cluster.ErrRefused)
		}
		return once.Record(ctx, c, sender.ID, in.Step)
	}, rpc.Is("too-many-forms", http.StatusTooManyRequests, once.ErrTooMany))
	return func(ctx context.Context, adminToken crypto.Secret, step once.Step) (once.Reply, error) {
		if !c.Read().Has(raftfsm.FeatureOneTimeForms) { // the leader may not have the route
			return once.Reply{MayAct: true}, nil
		}
		return ask(ctx, consoleStep{step, adminToken.ExposeString()})
	}
}
