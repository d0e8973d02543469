// Package forward passes requests between nodes: MCP calls to the node that can serve them, and admin writes and pages to the leader.
package forward

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/gossip"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Headers that a node adds to the requests which it forwards.
const (
	HeaderForwarded = "Sallyport-Forwarded" // the id of the forwarding node
	HeaderClient    = "Sallyport-Client"    // the address from which that node was called
)

func isAlive(m cluster.Member) bool { return m.Health != "dead" && m.Health != "left" }

const (
	// maxCandidatesPerRegion lets a call reach another region soon if a region with many nodes is cut off.
	maxCandidatesPerRegion = 3
	// avoidFor is how long a node that could not serve a call is tried last.
	avoidFor   = 15 * time.Second
	maxAvoided = 4096
)

// NodesFor returns the live nodes that may open an upstream's credentials, in the order in which to try them. It returns nil if this node
// may open them.
func (p *Peers) NodesFor(u *raftfsm.Upstream) ([]string, error) {
	if len(u.Regions) == 0 || slices.Contains(u.Regions, p.cluster.Region()) {
		return nil, nil
	}
	candidates, err := p.LiveMembers(u)
	return p.rank(candidates), err
}

// LiveMembers returns the other live nodes in the regions that an upstream names, and fails if there are none.
func (p *Peers) LiveMembers(u *raftfsm.Upstream) ([]cluster.Member, error) {
	candidates := slices.DeleteFunc(p.cluster.Members(), func(m cluster.Member) bool {
		return m.Record.ID == p.node || !isAlive(m) || !slices.Contains(u.Regions, m.Record.Region)
	})
	if len(candidates) == 0 {
		return nil, fmt.Errorf("server %s may be used in %s only, and no node there is alive", u.Name, strings.Join(u.Regions, ", "))
	}
	return candidates, nil
}

// rank returns the ids of the nearest members of each region, the nearest first.
func (p *Peers) rank(members []cluster.Member) (ids []string) {
	distances := make(map[string]time.Duration, len(members))
	for _, m := range members {
		distance := cmp.Or(m.RoundTripUDP, time.Second) // zero if it has not been measured yet
		if _, isAvoided := p.avoided.Get(m.Record.ID); isAvoided || !m.Healthy() {
			distance += time.Minute
		}
		distances[m.Record.ID] = distance
	}
	slices.SortStableFunc(members, func(a, b cluster.Member) int { return cmp.Compare(distances[a.Record.ID], distances[b.Record.ID]) })
	perRegion := map[string]int{}
	for _, m := range members {
		perRegion[m.Record.Region]++
		if perRegion[m.Record.Region] <= maxCandidatesPerRegion {
			ids = append(ids, m.Record.ID)
		}
	}
	return ids
}

// Avoid makes NodesFor put a node last for a while, and IsServing deny it. Gossip does not show that a node is alive but cut off from
// the leader.
func (p *Peers) Avoid(node string) { p.avoided.PutSized(node, struct{}{}, 0, avoidFor) }

// IsAlive reports whether a node is a member that has neither failed nor left.
func (p *Peers) IsAlive(node string) bool {
	return slices.ContainsFunc(p.cluster.Members(), func(m cluster.Member) bool { return m.Record.ID == node && isAlive(m) })
}

// IsServing is false if a node has failed, is about to stop, or has just failed to serve a call.
func (p *Peers) IsServing(node string) bool {
	if _, isAvoided := p.avoided.Get(node); isAvoided {
		return false
	}
	m, isKnown := p.cluster.Liveness(node)
	return !isKnown || (m.State != gossip.Dead && m.State != gossip.Left && !m.Meta.Draining)
}

// RoundTrip sends a client's request to a node. It modifies r.
func (p *Peers) RoundTrip(node string, r *http.Request) (*http.Response, error) {
	r.URL.Scheme, r.URL.Host = "https", node
	// Origin has been checked here. The others concern only the client's connection, and HTTP/3 forbids most of them.
	for _, name := range []string{"Origin", "Connection", "Keep-Alive", "Proxy-Connection", "Proxy-Authorization", "Te", "Upgrade", "Expect"} {
		r.Header.Del(name)
	}
	r.Header.Set(HeaderForwarded, p.node)
	r.Header.Set(HeaderClient, r.RemoteAddr)
	resp, err := p.cluster.PeerTransport().RoundTrip(r)
	if err != nil && r.Context().Err() == nil {
		p.log.Warn("a call could not be forwarded to another node", "node", node, "error", err)
	}
	return resp, err
}

// maxCallBytes leaves it to the gateway to refuse a large call, with the error that clients expect.
const maxCallBytes = 8 << 20

// Receive registers serve for the calls that other nodes forward. Policies read the client's address, and an edge could report any address.
// An edge's report therefore reaches only the audit log. The calls have no rate of their own, because each needs a client's token.
func (p *Peers) Receive(pattern string, serve func(w http.ResponseWriter, r *http.Request, auditAddr string)) {
	p.cluster.Handle(rpc.ForMembers(pattern, maxCallBytes, rpc.Unlimited()), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reported := r.Header.Get(HeaderClient)
		r = r.WithContext(r.Context())
		r.RemoteAddr = ""
		if cluster.PeerOf(r.Context()).IsVoter() {
			r.RemoteAddr = reported
		}
		serve(w, r, reported)
	}))
}
