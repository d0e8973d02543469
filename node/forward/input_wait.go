package forward

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
)

// A call does not time out while its server waits for the client's input, and another node may have passed on the server's question.
// Nodes exchange ages instead of times, because their clocks differ.

type inputWaitQuery struct {
	Session string `json:"session"`
	// CallAgeMillis is how long ago the call began.
	CallAgeMillis int64 `json:"callAgeMillis"`
}

type inputWaitAnswer struct {
	HasWaited bool `json:"hasWaited"`
	// AgeMillis is how long ago the wait ended, or 0 if it goes on.
	AgeMillis int64 `json:"ageMillis"`
}

func millisAgo(millis int64) time.Time {
	return time.Now().Add(-time.Duration(millis) * time.Millisecond)
}

// ReceiveInputWaitSearches lets other nodes ask until when a call has waited for the client of a session.
func (p *Peers) ReceiveInputWaitSearches(find func(clientSession string, callBegan time.Time) (until time.Time)) {
	route := rpc.ForMembers("/calls/waiting", 1<<10, rpc.Unlimited()) // the asking node limits each of its callers
	p.askForInputWait = cluster.AskNode(p.cluster, route, func(_ context.Context, _ cluster.Peer, q inputWaitQuery) (inputWaitAnswer, error) {
		until := find(q.Session, millisAgo(q.CallAgeMillis))
		if until.IsZero() {
			return inputWaitAnswer{}, nil
		}
		return inputWaitAnswer{HasWaited: true, AgeMillis: time.Since(until).Milliseconds()}, nil
	})
}

// InputWait returns the last moment at which another live node has seen a call wait for the client of a session, or the zero time.
func (p *Peers) InputWait(ctx context.Context, clientSession string, callBegan time.Time) (until time.Time) {
	// The query's way to a node would make the call look younger there than a question that the server asked at once.
	query := inputWaitQuery{Session: clientSession, CallAgeMillis: (time.Since(callBegan) + broadcastTimeout).Milliseconds()}
	for answer := range broadcast(ctx, p, p.askForInputWait, query) {
		if at := millisAgo(answer.AgeMillis); answer.HasWaited && at.After(until) {
			until = at
		}
	}
	return until
}
