package gateway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	handOverTimeout        = 2 * time.Second
	maxConcurrentHandOvers = 64
)

// HandOverSessions is called when the node is about to stop. Most sessions can wait for their client's next request, at which another
// node continues them. Those whose upstream pings would end meanwhile, so other nodes are made to continue them now.
func (g *Gateway) HandOverSessions(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	var handing task.ErrGroup
	handing.SetLimit(maxConcurrentHandOvers)
	for _, last := range g.servers.PingedSessions() {
		handing.Go(func() error { return g.handOver(ctx, *last) })
	}
	if err := handing.Wait(); err != nil {
		g.cfg.Logger.Info("a session at a server could not be handed over; its client is told if it is lost", "error", err)
	}
}

// handOver listens briefly at another node, with the token of the client's last request. That node takes the session over, because it
// never forwards a request twice, and keeps its stream open from then on.
func (g *Gateway) handOver(ctx context.Context, last pipeline.Request) error {
	last.Client.IsForwarded = false
	if set, isSet := strings.CutPrefix(last.Client.Audience, "/mcp/sets/"); isSet { // a forwarded subrequest has no Scope
		last.Scope.Toolset = set
	}
	params := mcp.Object{{Name: "notifications", Value: mcp.ListenFilter(mcp.ChangingLists(), nil, nil).JSON()}}
	listen, err := last.NewSubrequest(last.Upstream, jsontext.Value("1"), "subscriptions/listen", params)
	if err != nil {
		return err
	}
	nodes := g.reachableNodes(&last)
	for _, i := range rand.Perm(len(nodes)) { // the others may be stopping too
		err = g.listenBriefly(ctx, nodes[i], listen)
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

// listenBriefly fails only if another node might do better. All nodes would refuse a token that one has refused.
func (g *Gateway) listenBriefly(ctx context.Context, node string, listen *pipeline.Request) error {
	resp, err := g.cfg.Peers.RoundTrip(node, listen.HTTPRequest(ctx))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("node %s is unavailable", node)
	}
	return nil
}
