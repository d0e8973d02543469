package cluster

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// gatewayToken records a gateway token of a new agent, and waits until all nodes know it.
func (s *sim) gatewayToken(id string) {
	s.t.Helper()
	agent := "agent-" + id
	s.mustPut(agent)
	token := raftfsm.GatewayToken{ID: id, Agent: agent}
	copy(token.Hash[:], id)
	res, err := s.leader().Apply(testContext(s.t), &raftfsm.PutGatewayToken{Time: time.Now().UnixMilli(), Token: token})
	if err != nil {
		s.t.Fatal(err)
	}
	s.ack(res.Index)
	s.until("all know the token "+id, 10*time.Second, func() bool {
		return !slices.ContainsFunc(s.running(), func(n *simNode) bool { return n.State().Applied() < res.Index })
	})
}

// refuses reports whether the node would refuse the token, either because it is revoked or because the node's state is too old to serve.
func (n *simNode) refuses(id string) bool {
	return n.Read().Revoked(raftfsm.RevokeToken, id, 0) || !n.fresh()
}

// isRevoking reports whether the revocation of a token is pending on a node.
func (n *simNode) isRevoking(id string) bool {
	return n.Read().Revoked(raftfsm.RevokeToken, id, raftfsm.Now)
}

func (n *simNode) revoke(id string, wait bool, limit time.Duration) (revocation.Progress, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	r := raftfsm.Revocation{ID: "r-" + id + "-" + strings.ToLower(n.id), Kind: raftfsm.RevokeToken, Subject: id, By: "test"}
	p, err := n.Revoke(ctx, r, time.Now().UnixMilli(), wait)
	if p.Index != 0 {
		n.s.ack(p.Index)
	}
	return p, err
}

func TestRevokeWithWaitReturnsAfterAllNodesRefuseTheToken(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 2)
		for _, n := range voters {
			id := "t" + n.id
			s.gatewayToken(id)
			p, err := n.revoke(id, true, 20*time.Second)
			if err != nil || p.State != revocation.StateCommitted || len(p.Missing) > 0 || len(p.Confirmed) != 5 {
				t.Errorf("Revoke at %s = %+v, %v, want it committed and confirmed by all 5 nodes", n.id, p, err)
			}
			for _, other := range s.running() { // Every node must refuse the token as soon as Revoke has returned.
				if !other.refuses(id) {
					t.Errorf("%s accepts a token whose revocation all have confirmed", other.id)
				}
			}
		}
		s.until("nothing is pending", 10*time.Second, func() bool {
			return !slices.ContainsFunc(s.running(), func(n *simNode) bool { return len(n.Pending().List()) > 0 })
		})
		for _, n := range s.running() {
			if !n.refuses("tv1") {
				t.Errorf("%s accepts the revoked token", n.id)
			}
		}
		if _, err := edges[0].revoke("tv1", true, 5*time.Second); err == nil || !strings.Contains(err.Error(), "not a voter") {
			t.Errorf("Revoke at an edge = %v, want a report that it is not a voter", err)
		}
		if p, err := voters[0].revoke("unknown", true, 10*time.Second); !errors.Is(err, revocation.ErrRejected) {
			t.Errorf("Revoke of an unknown token = %+v, %v, want ErrRejected", p, err)
		}
	})
}

func TestNodePartitionedDuringARevocationRefusesTheTokenWhenItReconnects(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(3, 2)
		away := edges[0]
		s.gatewayToken("t1")
		s.wires.isolate(away.id)
		cut := time.Now()
		p, err := s.leader().revoke("t1", true, 8*time.Second)
		if err != nil || p.State != revocation.StateCommitted || !slices.Equal(p.Missing, []string{away.id}) {
			t.Errorf("Revoke = %+v, %v, want it committed with only the partitioned node missing", p, err)
		}
		for _, n := range s.running() {
			if n != away && !n.refuses("t1") {
				t.Errorf("%s accepts the revoked token", n.id)
			}
		}
		away.waitUntilStale(cut)
		s.wires.heal()
		s.until("the node is fresh", 20*time.Second, func() bool {
			if !away.refuses("t1") {
				t.Fatal("the reconnected node accepts the revoked token")
			}
			return away.fresh()
		})
	})
}

// Without a quorum, each node that receives a revocation enforces it, even after a restart. It is committed once
// the quorum returns.
func TestRevocationWithoutQuorumIsEnforcedAndCommittedLater(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 2)
		s.gatewayToken("t1")
		s.gatewayToken("t2")
		leader := s.leader()
		var dead []*simNode
		var left *simNode
		for _, v := range voters {
			if v == leader || left != nil {
				dead = append(dead, v)
			} else {
				left = v
			}
		}
		away := edges[1]
		for _, n := range append(dead, away) {
			s.wires.isolate(n.id)
		}
		died := time.Now()

		done := make(chan revocation.Progress, 1)
		go func() {
			p, err := left.revoke("t1", true, 30*time.Second)
			if err != nil {
				t.Errorf("Revoke failed: %v", err)
			}
			done <- p
		}()
		// The revocation must reach the connected edge within 800 ms, even though the voter has not yet noticed that the leader is gone.
		s.until("the reachable nodes refuse the token", 800*time.Millisecond, func() bool { return left.refuses("t1") && edges[0].refuses("t1") })
		p := <-done
		missing := append(ids(dead...), away.id)
		slices.Sort(missing)
		if p.State != revocation.StatePending || !slices.Equal(p.Missing, missing) || !slices.Equal(p.Confirmed, []string{edges[0].id, left.id}) {
			t.Errorf("without a quorum: %+v, want it pending without %v", p, missing)
		}
		if took := time.Since(died); took > 10*time.Second {
			t.Errorf("Revoke took %s to report the state pending, want at most 10s", took)
		}
		// By now the remaining voter knows that there is no quorum. A second revocation must still take effect on the reachable nodes.
		go func() {
			p, err := left.revoke("t2", false, 30*time.Second)
			if err != nil {
				t.Errorf("Revoke failed: %v", err)
			}
			done <- p
		}()
		s.until("the reachable nodes refuse the token", 800*time.Millisecond, func() bool {
			return left.isRevoking("t2") && edges[0].isRevoking("t2")
		})
		if p := <-done; p.State != revocation.StatePending {
			t.Errorf("progress without a quorum = %+v, want the state pending", p)
		}
		for _, n := range append(dead, left, edges[0]) {
			n.stop()
		}
		for _, n := range []*simNode{left, edges[0]} {
			n.start()
			if !n.isRevoking("t1") || !n.isRevoking("t2") {
				t.Errorf("%s lost a pending revocation", n.id)
			}
		}
		away.waitUntilStale(died)

		s.wires.heal()
		for _, n := range dead {
			n.start()
		}
		s.waitForMembers(ids(voters...), ids(edges...))
		s.until("both revocations are committed, and nothing is pending", 30*time.Second, func() bool {
			for _, n := range s.running() {
				for _, id := range []string{"t1", "t2"} {
					if token, ok := n.Read().GatewayToken(id); ok && token.RevokedIndex == 0 {
						return false
					}
				}
				if len(n.Pending().List()) > 0 {
					return false
				}
			}
			return true
		})
	})
}

// A voter accepts a revocation and passes it to an edge, but crashes without reaching the leader. The edge must submit it to the leader.
func TestRevocationIsCommittedEvenIfItsOriginNodeIsLost(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		s.gatewayToken("t1")
		leader := s.leader()
		origin := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		others := slices.DeleteFunc(slices.Clone(voters), func(n *simNode) bool { return n == origin })
		s.wires.cut([]string{origin.id}, ids(others...))
		if p, err := origin.revoke("t1", true, 4*time.Second); err != nil || p.State != revocation.StatePending {
			t.Errorf("Revoke = %+v, %v, want the state pending", p, err)
		}
		if !edges[0].refuses("t1") {
			t.Fatal("the revocation did not reach the edge")
		}
		origin.doomed = true
		origin.crash()
		s.until("the revocation is committed", 20*time.Second, func() bool {
			return !slices.ContainsFunc(append(others, edges...), func(n *simNode) bool {
				token, ok := n.Read().GatewayToken("t1")
				return ok && token.RevokedIndex == 0
			})
		})
	})
}

// ForwardOnce is for requests that must not run twice, such as redeeming an OAuth authorization code. If a leader may have handled the
// request before it became unreachable, the request must not be sent to the next leader.
func TestForwardOnceDoesNotResendARequestToTheNextLeader(t *testing.T) {
	for name, c := range map[string]struct {
		// `lost`, if set, disconnects the leader while it handles the request. Otherwise the leader declines the request and steps down.
		lost func(*sim, *simNode)
		want error
	}{
		"it is carried out, and the leader is lost": {func(s *sim, n *simNode) { s.wires.isolate(n.id) }, ErrUnknownOutcome},
		"the leader leads no more":                  {nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, edges := s.form(3, 1)
				leader := s.leader()
				var times atomic.Int32
				for _, v := range voters {
					v.Handle(rpc.ForMembers("POST /test/redeem", 1<<10, rpc.Unlimited()), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
						if v == leader && c.lost == nil {
							w.WriteHeader(http.StatusMisdirectedRequest)
							go func() { _ = v.Transfer("") }()
							return
						}
						times.Add(1)
						if v == leader {
							c.lost(s, v)
						}
					}))
				}
				resp, err := edges[0].ForwardOnce(testContext(t), http.MethodPost, "/test/redeem", http.Header{}, []byte("code=x"))
				if err == nil {
					_ = resp.Body.Close()
				}
				if !errors.Is(err, c.want) || times.Load() != 1 {
					t.Errorf("the handler ran %d times with err %v, want %v", times.Load(), err, c.want)
				}
				s.wires.heal()
			})
		})
	}
}

// An edge forwards a request just after the leader has stopped responding, before the edge knows that. It must
// quickly turn to another voter.
func TestForwardingIsNotDelayedByUnresponsiveVoters(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		for _, v := range voters {
			v.Handle(rpc.ForMembers("POST /test/who", 1<<10, rpc.Unlimited()), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, v.id)
			}))
		}
		forward := func() (by string, took time.Duration) {
			began := time.Now()
			resp, err := edges[0].ForwardToVoter(testContext(t), http.MethodPost, "/test/who", http.Header{}, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			who, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Fatal(err)
			}
			return string(who), time.Since(began)
		}
		leader := s.leader()
		if by, _ := forward(); by != leader.id {
			t.Errorf("the request was forwarded to %s, want the leader %s", by, leader.id)
		}
		s.wires.isolate(leader.id)
		if by, took := forward(); by == leader.id || took > 500*time.Millisecond {
			t.Errorf("the request was forwarded to %s after %s, want another voter within 500ms", by, took)
		}
		for _, v := range voters {
			s.wires.isolate(v.id)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := edges[0].ForwardToVoter(ctx, http.MethodPost, "/test/who", http.Header{}, nil); err == nil || ctx.Err() != nil {
			t.Errorf("ForwardToVoter without any voter = %v, want an error before the deadline", err)
		}
	})
}

// A node that has been unreachable for longer than --max-staleness refuses all calls, so a revocation need not wait for its confirmation.
func TestRevocationDoesNotWaitForStaleNodes(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 2)
		s.gatewayToken("t1")
		s.gatewayToken("t2")
		s.gatewayToken("t3")
		s.wires.isolate(edges[0].id)
		leader := s.leader()
		follower := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		revoke := func(at *simNode, id string) (missing []string, took time.Duration) {
			began := time.Now()
			p, err := at.revoke(id, true, time.Minute)
			if err != nil || p.State != revocation.StateCommitted {
				t.Fatalf("Revoke returned %+v, %v, want the state committed", p, err)
			}
			return p.Missing, time.Since(began)
		}
		bound := leader.Freshness().Bound()
		if missing, took := revoke(leader, "t1"); !slices.Equal(missing, []string{edges[0].id}) || took < bound/2 || took > 2*bound {
			t.Errorf("Revoke reported %v missing after %s, want the edge, after about the staleness bound of %s", missing, took, bound)
		}
		// The isolated edge has stopped serving by now, so Revoke must return at once. Test this on the leader, and on another voter, which has
		// to ask the leader about the edge.
		for at, id := range map[*simNode]string{leader: "t2", follower: "t3"} {
			if missing, took := revoke(at, id); !slices.Equal(missing, []string{edges[0].id}) || took > time.Second {
				t.Errorf("Revoke reported %v missing after %s, want the stale edge within 1s", missing, took)
			}
		}
		s.wires.heal()
	})
}
