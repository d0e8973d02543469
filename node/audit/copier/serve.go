package copier

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// pathSegments and pathExcerpt are where a voter reads a node's own log, or another voter's copy of it.
	pathSegments = "/audit/segments"
	pathExcerpt  = "/audit/excerpt"
	// pathHandOver is where a node that is about to go asks a voter to copy the rest of its log.
	pathHandOver = "/audit/handover"
)

// copyRequest names a log, and for pathExcerpt a position in it.
type copyRequest struct {
	Node string         `cbor:"node"`
	From audit.Position `cbor:"from"`
}

func protocol() rpc.Protocol { return rpc.Protocol{Encoding: rpc.CBOR()} }

// Register adds the routes for other nodes. peerOf is cluster.PeerOf.
func (c *Copier) Register(handle func(rpc.Route, http.Handler), peerOf func(context.Context) cluster.Peer) {
	handle(rpc.ForVoters("POST "+pathSegments, 1<<10), rpc.Handler(protocol(), c.serveSegments))
	handle(rpc.ForVoters("POST "+pathExcerpt, 1<<10),
		rpc.Handler(protocol(), func(ctx context.Context, q copyRequest) (audit.Excerpt, error) { return c.serveExcerpt(peerOf(ctx), q) }))
	handle(rpc.ForMembers("POST "+pathHandOver, 1<<10, rpc.PerSecond(2, 20)),
		rpc.Handler(protocol(), func(ctx context.Context, q handOverRequest) (handOverResponse, error) {
			return c.serveHandOver(ctx, peerOf(ctx), q)
		}))
}

func (c *Copier) sourceOf(node string) (audit.Source, error) {
	if node == c.Node {
		return c.Own, nil
	}
	if _, ok := c.Cluster.Read().Node(node); !ok {
		return nil, fmt.Errorf("node %s does not know node %q yet", c.Node, node)
	}
	return c.Copies.Of(node), nil
}

func (c *Copier) serveSegments(_ context.Context, q copyRequest) ([]string, error) {
	source, err := c.sourceOf(q.Node)
	if err != nil {
		return nil, err
	}
	return source.Segments()
}

// serveExcerpt sends recorded content only to a voter in the region of the log's node, or in the regions of the call's upstream. A deleted
// upstream may have had regions, so its content stays too, even if a later upstream has taken its name.
func (c *Copier) serveExcerpt(to cluster.Peer, q copyRequest) (audit.Excerpt, error) {
	source, err := c.sourceOf(q.Node)
	if err != nil {
		return audit.Excerpt{}, err
	}
	view := c.Cluster.Read()
	voter, ok := view.Node(to.ID)
	if !ok {
		return audit.Excerpt{}, fmt.Errorf("node %s does not know the region of voter %s yet", c.Node, to.ID)
	}
	e, err := source.Excerpt(q.From)
	if err == nil && voter.Region != regionOf(view, q.Node) {
		e.Withhold(func(upstream string, written time.Time) bool {
			u, exists := view.Upstream(upstream)
			return exists && written.UnixMilli() >= u.CreateTime && keyrings.MayOpen(u.Regions, voter.Region)
		})
	}
	return e, err
}

// regionOf returns "" for an unknown node.
func regionOf(view raftfsm.View, node string) string {
	if m, ok := view.Node(node); ok {
		return m.Region
	}
	return ""
}
