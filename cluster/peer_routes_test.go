package cluster

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// echoRoute makes every node that starts afterwards echo the peer requests for route. It returns a function that sends such a request
// from one node to another.
func (s *sim) echoRoute(route rpc.Route) func(from, to *simNode, text string) error {
	senders := map[string]func(context.Context, string, string) (string, error){}
	s.tamper = func(n *Node) {
		senders[n.id] = AskNode(n, route, func(_ context.Context, _ Peer, text string) (string, error) { return text, nil })
	}
	return func(from, to *simNode, text string) error {
		_, err := senders[from.id](s.t.Context(), to.id, text)
		return err
	}
}

func TestPeerRouteRefusesUnauthorizedRolesAndOversizedRequests(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		send := s.echoRoute(rpc.ForVoters("/test", 100))
		voters, edges := s.form(2, 1)
		leader, edge := voters[0], edges[0]
		checkErr(t, send(voters[1], leader, strings.Repeat("x", 98)), "")
		checkErr(t, send(voters[1], leader, strings.Repeat("x", 99)), "too large")
		checkErr(t, send(leader, edge, ""), "")
		for _, to := range []*simNode{leader, edge} {
			if err := send(edge, to, ""); !errors.Is(err, ErrRefused) {
				t.Errorf("an edge's request to %s = %v, want ErrRefused", to.id, err)
			}
		}
		_, err := leader.PromoteNode(t.Context(), edge.id)
		checkErr(t, err, "")
		s.waitForMembers(ids(leader, voters[1], edge), nil)
		// After its promotion to voter, the former edge may use the voters-only route without reconnecting.
		checkErr(t, send(edge, leader, ""), "")
	})
}

func TestPeerRouteWithoutAllowedCallersRefusesEveryNode(t *testing.T) {
	for _, from := range []Peer{{}, {"e", "edge"}, {"v", "voter"}} {
		if checkCaller(rpc.Route{Pattern: "/test"}, from) == nil {
			t.Errorf("a route that names no callers admits %+v", from)
		}
	}
}

func TestPeerRouteRateLimitThrottlesOnlyTheEdgeThatExceedsIt(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = withHealth
		send := s.echoRoute(rpc.ForMembers("/test", 100, rpc.PerSecond(1, 5)))
		voters, edges := s.form(2, 2)
		leader := voters[0]
		served := func(from *simNode, requests int) int {
			var count atomic.Int32
			var sending sync.WaitGroup
			for range requests {
				sending.Go(func() {
					if send(from, leader, "") == nil {
						count.Add(1)
					}
				})
			}
			sending.Wait()
			return int(count.Load())
		}
		if got := served(edges[0], 50); got < 5 || got > 8 {
			t.Errorf("%d of an edge's 50 requests were served, want the burst of 5 and those that could wait for their turn", got)
		}
		if edge, voter := served(edges[1], 6), served(voters[1], 50); edge != 6 || voter != 50 {
			t.Errorf("%d requests of another edge and %d of a voter were served, want all 6 and 50", edge, voter)
		}
		if !leader.needsAttention("edge/e1/requests") || leader.needsAttention("edge/e2/requests") {
			t.Errorf("the leader has the conditions %v, want a warning about e1 only", leader.conditions.Conditions())
		}
		s.until("the edge is served again", time.Minute, func() bool { return served(edges[0], 1) == 1 })
	})
}

// An edge that repeats its requests may cause only a limited number of Raft writes. It must still be able to submit a valid revocation.
func TestEdgeCannotFillTheLogAndStillCarriesRevocations(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		leader := s.bootstrap("v1")
		edge := s.add("e1", "eu")
		token := s.token(raftfsm.RoleEdge)
		checkErr(t, edge.join(token, leader), "")
		s.waitForMembers(ids(leader), ids(edge))
		s.mustPut("A")
		joinAgain := func() (err error) {
			in := JoinRequest{
				TokenID: token.ID, Cluster: leader.record().ID, Node: edge.id, WrapKey: edge.identity.Wrap.Public(), Self: edge.self,
				Time: time.Now().UnixMilli(),
			}
			in.Request, err = edge.identity.Key.Request(crypto.Identity{Cluster: in.Cluster, Node: edge.id, Role: "edge"})
			checkErr(t, err, "")
			in.Signature, err = token.Sign(in.statement())
			checkErr(t, err, "")
			_, err = leader.joinService.handleJoin(t.Context(), Peer{}, in)
			return err
		}
		submit := func(id, agent string) error {
			r := raftfsm.Revocation{ID: id, Kind: raftfsm.RevokeAgent, Subject: agent, Origin: leader.id, OriginIndex: leader.state.Applied()}
			e, err := revocation.Sign(r, time.Now().UnixMilli(), leader.identity.Key, leader.identity.Chain())
			if err == nil {
				_, err = edge.revocationPeers.Submit(t.Context(), e)
			}
			return err
		}
		for name, c := range map[string]struct {
			send      func() error
			maxWrites uint64
		}{
			"renewal":             {func() error { return edge.renewer.renew(t.Context()) }, 21},
			"repeated join":       {joinAgain, 21},
			"rejected revocation": {func() error { return submit("rv-1", "no-such-agent") }, 1},
		} {
			before := leader.currentRaft().LastIndex()
			for range 40 {
				_ = c.send()
			}
			if writes := leader.currentRaft().LastIndex() - before; writes == 0 || writes > c.maxWrites {
				t.Errorf("%s: 40 requests caused %d writes, want 1 to %d", name, writes, c.maxWrites)
			}
		}
		checkErr(t, submit("rv-2", "A"), "")
		s.until("the edge renews its certificates again", time.Minute, func() bool { return edge.renewer.renew(t.Context()) == nil })
	})
}

func TestOnlyVotersAndKnownEdgesOfItsRegionsMayServeAnUpstream(t *testing.T) {
	view := statetest.New(t, "https://gateway.example").Read() // n1 is in the region eu
	for _, c := range []struct {
		from    Peer
		regions []string
		want    bool
	}{
		{Peer{"n1", "edge"}, nil, true},
		{Peer{"n1", "edge"}, []string{"us", "eu"}, true},
		{Peer{"n1", "edge"}, []string{"us"}, false},
		{Peer{"n1", ""}, []string{"us"}, false},
		{Peer{"n1", "voter"}, []string{"us"}, true},
		{Peer{"unknown", "voter"}, []string{"us"}, true},
		{Peer{"unknown", "edge"}, nil, false},
		{Peer{}, nil, false},
	} {
		if got := c.from.MayServe(view, &raftfsm.Upstream{Regions: c.regions}); got != c.want {
			t.Errorf("%+v may serve an upstream of the regions %q: got %v, want %v", c.from, c.regions, got, c.want)
		}
	}
}
