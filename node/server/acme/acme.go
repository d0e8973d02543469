// Package acme obtains the nodes' client-facing certificates from an ACME server (RFC 8555).
//
// Each node's Manager makes a key and sends a CSR to the leader's Issuer, which alone talks to the server. The order, its challenge and
// its result are replicated: any Responder can answer the validation, and the next leader resumes an order instead of repeating it.
//
// Every node answers the challenges for voters, mcpURL and shared names, so a load balancer may pick any node. Only an edge itself answers
// those for its own name. A node whose order fails for one name gets a certificate for the others, and keeps trying for all.
package acme

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathOrder is the path at which the leader receives the other nodes' requests for certificates.
const PathOrder = "/acme/order"

// Request asks the leader to order a certificate. The outcome appears in the node's raftfsm.ACMEOrder.
type Request struct {
	Directory string `json:"directory"`
	CSR       []byte `json:"csr"`
	HTTP      bool   `json:"http"` // prove control of the names with the HTTP-01 challenge instead of TLS-ALPN-01
	// Seen is the version (ModifyIndex) of the node's order as the node last saw it. It keeps a repeated request from causing a second
	// certificate.
	Seen uint64 `json:"seen"`
}

// Replica is this node's copy of the replicated state.
type Replica interface{ Read() raftfsm.View }

// orderOf returns a copy of a node's certificate order, or an empty order if it has none.
func orderOf(view raftfsm.View, node string) raftfsm.ACMEOrder {
	if o, ok := view.ACMEOrder(node); ok {
		return *o
	}
	return raftfsm.ACMEOrder{Node: node}
}

// repeat calls step whenever an order changes, and also every few seconds, because step depends on the time and on other records.
func repeat(ctx context.Context, state Replica, step func(context.Context)) {
	const interval = 5 * time.Second
	for ctx.Err() == nil {
		changed := state.Read().WatchACMEOrders()
		step(ctx)
		bounded, cancel := context.WithTimeout(ctx, interval)
		_ = changed.Wait(bounded)
		cancel()
	}
}

func timestamp(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }
