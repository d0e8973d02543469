package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// unmeasuredDistance puts a voter to which this node has no connection behind all others.
	unmeasuredDistance = time.Second
	// measureInterval is how often a node tries to connect to such voters.
	measureInterval = time.Minute
)

// AskNearestVoter is like AskVoter, but usually costs a single round trip to the nearest voter. That voter's state may be older than the
// sender's, so the handler must catch up or return ErrStale, upon which another voter is asked. If the nearest voter stops responding to
// pings, the request may run at two voters.
func AskNearestVoter[In, Out any](
	n *Node, route rpc.Route, answer func(context.Context, Peer, In) (Out, error), known ...rpc.Known,
) func(context.Context, In) (Out, error) {
	p := jsonProtocol(known)
	handleTyped(n.members, p, route, answer)
	return func(ctx context.Context, in In) (out Out, err error) {
		if self := n.asPeer(); self.IsVoter() {
			return answer(ctx, self, in)
		}
		body, err := p.Request(in)
		if err != nil {
			return out, err
		}
		request := forwardedRequest{http.MethodPost, route.Pattern, http.Header{}, body}
		reply := askNearestFirst(ctx, n.forwarder, func(ctx context.Context, voter string) voterReply[Out] {
			resp, err := n.forwarder.forwardTo(ctx, voter, request)
			if err != nil {
				return voterReply[Out]{err: fmt.Errorf("forward to a voter: %w", err)}
			}
			out, err := rpc.Answer[Out](p, resp)
			return voterReply[Out]{out: out, err: err, isFinal: !errors.Is(err, ErrStale)}
		})
		return reply.out, reply.err
	}
}

// voterReply is the result of asking one voter. Unless isFinal is set, another voter may do better.
type voterReply[Out any] struct {
	out     Out
	err     error
	isFinal bool
}

// askNearestFirst returns the first final reply, or else the nearest voter's failure. A slow response cannot be told from a hung voter, so
// once the response is late, pings decide whether to keep waiting or to ask another voter too.
func askNearestFirst[Out any](ctx context.Context, fw *forwarder, ask func(context.Context, string) voterReply[Out]) voterReply[Out] {
	voters := fw.votersByDistance()
	if len(voters) == 0 {
		return voterReply[Out]{err: errors.New("forward to a voter: this node knows none")}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nearest, replied := voters[0], make(chan struct{})
	var first voterReply[Out]
	task.Go(func() {
		defer close(replied)
		defer task.Recover(&first.err)
		first = ask(ctx, nearest)
		if first.isFinal {
			cancel()
		}
	})
	select {
	case <-replied:
		if first.isFinal {
			return first
		}
	case <-time.After(2*fw.distanceTo(nearest) + pingStagger):
	}
	pinging, stopPinging := context.WithTimeout(ctx, fw.leadership.timeout(peerTimeout))
	defer stopPinging()
	for voter, err := range fw.peerNet.pingInTurn(pinging, voters) {
		if err == nil && voter == nearest {
			<-replied
		} else if err == nil {
			if reply := ask(ctx, voter); reply.isFinal {
				return reply
			}
		}
		if ctx.Err() != nil {
			break
		}
	}
	cancel()
	<-replied
	return first
}

// votersByDistance returns the other voters, the nearest first. An edge connects only to the leader by itself, so votersByDistance also
// pings the unmeasured voters in the background, for the sake of later requests.
func (fw *forwarder) votersByDistance() []string {
	voters := fw.dir.OtherVoters()
	distances := make(map[string]time.Duration, len(voters))
	for _, id := range voters {
		distances[id] = fw.distanceTo(id)
	}
	fw.measuring.Do(func() {
		for _, id := range voters {
			if distances[id] == unmeasuredDistance {
				task.Go(func() { fw.peerNet.IsReachable(fw.ctx, id) })
			}
		}
	})
	slices.SortFunc(voters, func(a, b string) int { return cmp.Compare(distances[a], distances[b]) })
	return voters
}

func (fw *forwarder) distanceTo(id string) time.Duration {
	if roundTrip, isMeasured := fw.peerNet.sock.RTT(id); isMeasured {
		return roundTrip
	}
	return unmeasuredDistance
}
