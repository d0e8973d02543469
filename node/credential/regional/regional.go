// Package regional runs the requests that the gateway itself makes of an upstream, such as previews and tests, on a node of that upstream's
// regions. The upstream may be on a private network that no other node reaches. Clients' calls are forwarded by package forward instead.
//
// Only voters may ask, so that an edge cannot reach into another region's network. The node that answers may be an edge: a request must
// hold nothing that an edge of the region may not read, and an answer deserves no more trust than the upstream.
package regional

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxRequestBytes = 256 << 10
	maxAttempts     = 3
	catchUpTimeout  = 5 * time.Second
	// timeout only guards against a node that never answers. The work has shorter limits of its own, whose errors say more.
	timeout = time.Minute
)

// Router decides which nodes contact an upstream. A nil Router stands for a node without a cluster, which contacts all upstreams itself.
type Router struct {
	Cluster *cluster.Node
	// LiveMembers returns the other live nodes of an upstream's regions, and fails if there are none.
	LiveMembers func(*raftfsm.Upstream) ([]cluster.Member, error)
}

func (r *Router) isInside(u *raftfsm.Upstream) bool {
	return r == nil || len(u.Regions) == 0 || keyrings.MayOpen(u.Regions, r.Cluster.Region())
}

// CheckDial fails if this node must not connect to an upstream.
func (r *Router) CheckDial(u *raftfsm.Upstream) error {
	if r.isInside(u) {
		return nil
	}
	return fmt.Errorf("server %s may be contacted from %s only, and node %s is in %s",
		u.Name, strings.Join(u.Regions, ", "), r.Cluster.ID(), r.Cluster.Region())
}

// Task is a kind of work that contacts an upstream.
type Task[In, Out any] struct {
	router *Router
	work   func(context.Context, In) (Out, error)
	ask    func(context.Context, string, request[In]) (response[Out], error)
}

type request[In any] struct {
	// Index is the Raft index of the asking node, which may have stored the upstream only a moment ago.
	Index uint64 `json:"index"`
	Input In     `json:"input"`
}

// response carries the work's own failure, so that an error of the request always means that another node is worth trying.
type response[Out any] struct {
	Output  Out    `json:"output"`
	Failure string `json:"failure,omitempty"`
}

// NewTask lets voters ask this node at path to do work, which must be safe to repeat. It must be called before the cluster starts.
func NewTask[In, Out any](r *Router, path string, work func(context.Context, In) (Out, error)) *Task[In, Out] {
	t := &Task[In, Out]{router: r, work: work}
	if r != nil {
		t.ask = cluster.AskNode(r.Cluster, rpc.ForVoters(path, maxRequestBytes), t.serve)
	}
	return t
}

func (t *Task[In, Out]) serve(ctx context.Context, _ cluster.Peer, req request[In]) (resp response[Out], err error) {
	catchingUp, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := t.router.Cluster.State().WaitApplied(catchingUp, req.Index); err != nil {
		return resp, fmt.Errorf("node %s lags behind the leader: %w", t.router.Cluster.ID(), err)
	}
	resp.Output, err = t.work(ctx, req.Input)
	if err != nil {
		resp.Failure = err.Error()
	}
	return resp, nil
}

// Result is the output of a task, which may accompany an error.
type Result[Out any] struct {
	Output Out
	// IsFromEdge is set if this node has only an edge's word for the output.
	IsFromEdge bool
}

// Run does the work on this node if it may contact u, and otherwise on a node of u's regions. input is told whether its result is sent to
// an edge. An error from another node keeps only its text.
func (t *Task[In, Out]) Run(ctx context.Context, u *raftfsm.Upstream, input func(toEdge bool) (In, error)) (Result[Out], error) {
	if !t.router.isInside(u) {
		return t.runElsewhere(ctx, u, input)
	}
	in, err := input(false)
	if err != nil {
		return Result[Out]{}, err
	}
	out, err := t.work(ctx, in)
	return Result[Out]{Output: out}, err
}

func (t *Task[In, Out]) runElsewhere(ctx context.Context, u *raftfsm.Upstream, input func(toEdge bool) (In, error)) (Result[Out], error) {
	members, err := t.router.LiveMembers(u)
	if err != nil {
		return Result[Out]{}, noNodeError(u, "none is alive")
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var failures []string
	for _, m := range chooseMembers(members) {
		in, err := input(isEdge(m))
		if err != nil {
			return Result[Out]{}, err
		}
		resp, err := t.ask(ctx, m.Record.ID, request[In]{Index: t.router.Cluster.State().Applied(), Input: in})
		if err != nil {
			failures = append(failures, health.Printable(err.Error()))
			continue
		}
		if resp.Failure != "" {
			err = fmt.Errorf("at node %s: %s", m.Record.ID, health.Printable(resp.Failure))
		}
		return Result[Out]{Output: resp.Output, IsFromEdge: isEdge(m)}, err
	}
	return Result[Out]{}, noNodeError(u, strings.Join(failures, "; "))
}

// ErrNoNode means that no node of an upstream's regions has answered, so nothing is known about the upstream.
var ErrNoNode = errors.New("no node of the server's regions can be asked")

func noNodeError(u *raftfsm.Upstream, reason string) error {
	return fmt.Errorf("%w (%s): check that `sallyport node list` shows a healthy node in %s",
		ErrNoNode, reason, strings.Join(u.Regions, " or "))
}

func isEdge(m cluster.Member) bool { return m.Record.Role != raftfsm.RoleVoter }

// chooseMembers returns the members to try, in order. Voters precede nearer edges, because only their word counts for everything.
func chooseMembers(members []cluster.Member) []cluster.Member {
	class := func(m cluster.Member) int {
		switch {
		case !m.Healthy():
			return 2
		case isEdge(m):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(members, func(a, b cluster.Member) int {
		return cmp.Or(cmp.Compare(class(a), class(b)), cmp.Compare(a.RoundTripUDP, b.RoundTripUDP))
	})
	return members[:min(len(members), maxAttempts)]
}
