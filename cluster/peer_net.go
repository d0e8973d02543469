package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Protocols between nodes. They share one UDP socket and are selected by ALPN.
const (
	protocolRaft = "sallyport-raft/1"
	protocolPeer = "sallyport-peer/1"
	protocolJoin = "sallyport-join/1"
)

// Paths of the requests between nodes. They are wire format.
const (
	pathIndex       = "/index"
	pathCertificate = "/certificate"
	pathPeers       = "/peers"
	pathPresent     = "/present"
	pathProbe       = "/probe"
	pathJoin        = "/join"
	pathLeave       = "/leave"
	pathDrain       = "/drain"
	pathStopped     = "/stopped"
	pathPush        = "/revocations/push"
	pathSubmit      = "/revocations/submit"
	pathHeard       = "/revocations/heard"
)

// peerNet is the QUIC socket on which this node serves and calls other nodes.
type peerNet struct {
	*replica
	conn          net.PacketConn
	minVoterLevel uint16 // a voter below this level is outdated

	sock  *transport.PeerSocket
	peer  *transport.PeerClient // sends the cluster's own requests
	calls *transport.PeerClient // sends requests on behalf of clients, on separate connections so that they cannot delay the cluster's own

	members *router // serves nodes that have a certificate
	joiners *router // serves nodes that have none yet, or were removed

	hidden atomic.Bool // true while checkNotClone runs; the node then presents no certificate
}

// listen opens the socket for other nodes. Serving starts with servePeers.
func (pn *peerNet) listen(
	lookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error), lastKnown map[string]netip.AddrPort,
) error {
	reset, err := pn.dataDir.ResetKey("cluster-reset.key")
	if err != nil {
		return err
	}
	pn.sock, err = transport.ListenPeers(transport.PeerConfig{
		Conn: pn.conn, Certificate: pn.certificate, Verify: pn.verifyPeer, Resolve: pn.dir.Resolve, ResetKey: reset, Logger: pn.log,
		LookupIP: lookupIP, LastKnown: lastKnown,
	})
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	pn.sock.Handle(protocolPeer, &pn.members.mux, false)
	pn.sock.Handle(protocolJoin, &pn.joiners.mux, true)
	pn.peer, pn.calls = pn.sock.EagerClient(protocolPeer), pn.sock.Client(protocolPeer)
	return nil
}

// verifyPeer checks a peer's certificate during the TLS handshake.
func (pn *peerNet) verifyPeer(_ string, chain []*x509.Certificate) (string, error) {
	id, err := pn.dir.Verify(chain)
	if removed, ok := errors.AsType[*directory.RemovedError](err); ok {
		pn.noticeRemovedCaller(removed.Node)
	}
	return id.Node, err
}

func (pn *peerNet) servePeers() {
	if err := pn.sock.Serve(); err != nil && pn.ctx.Err() == nil {
		pn.fail(fmt.Errorf("serve other nodes: %w", err))
	}
}

// PeerTransport returns the transport for requests to other nodes. The host of a request's URL is the node's id.
func (pn *peerNet) PeerTransport() *transport.PeerClient { return pn.calls }

// RefuseNewConnections makes the dials of other nodes fail from now on, so that they know that their requests were not sent.
func (pn *peerNet) RefuseNewConnections() { pn.sock.RefuseNew() }

// NewBulkTransport is like PeerTransport, but has connections of its own, so that large responses delay no other request.
func (pn *peerNet) NewBulkTransport() *transport.PeerClient { return pn.sock.EagerClient(protocolPeer) }

// ClusterAddr returns the address on which the node listens for other nodes.
func (pn *peerNet) ClusterAddr() string { return pn.sock.Addr().String() }

// IsReachable reports whether a node responds to a ping.
func (pn *peerNet) IsReachable(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, pn.timing.rpc)
	defer cancel()
	_, err := ask[struct{}](ctx, pn.calls, id, pathPresent, struct{}{})
	return err == nil
}

// pingStagger is how long pingInTurn waits before it also pings the next node.
const pingStagger = 100 * time.Millisecond

// pingInTurn pings the nodes concurrently, each starting pingStagger after the previous one. It yields each node's id and error as soon as
// its ping ends.
func (pn *peerNet) pingInTurn(ctx context.Context, nodes []string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		type answer struct {
			node string
			err  error
		}
		answers := make(chan answer, len(nodes))
		for i, id := range nodes {
			task.AfterFunc(time.Duration(i)*pingStagger, func() {
				_, err := task.Get(func() (struct{}, error) { return ask[struct{}](ctx, pn.calls, id, pathPresent, struct{}{}) })
				answers <- answer{id, err}
			})
		}
		for range nodes {
			if a := <-answers; !yield(a.node, a.err) {
				return
			}
		}
	}
}

type probeRequest struct {
	Addr string   `cbor:"1,keyasint"`
	Key  [32]byte `cbor:"2,keyasint"`
}

// probe connects to in.Addr and checks that the node there has the public key whose hash is in.Key.
func (pn *peerNet) probe(ctx context.Context, in probeRequest) error {
	return pn.sock.Probe(ctx, in.Addr, func(chain []*x509.Certificate) error {
		if len(chain) == 0 || crypto.KeyHash(chain[0]) != in.Key {
			return errors.New("another node answers there")
		}
		return nil
	})
}

// handleProbe returns the reason why this node cannot reach an address, or "" if it can.
func (pn *peerNet) handleProbe(ctx context.Context, _ Peer, in probeRequest) (string, error) {
	if err := pn.probe(ctx, in); err != nil {
		return err.Error(), nil
	}
	return "", nil
}

// verifyVoter checks that the certificate of a revocation's signer belongs to a voter.
func (pn *peerNet) verifyVoter(chain []*x509.Certificate) (string, error) {
	id, err := pn.dir.Verify(chain)
	if err != nil {
		return "", err
	}
	if id.Role != string(raftfsm.RoleVoter) {
		return "", fmt.Errorf("node %s is not a voter: only voters sign revocations", id.Node)
	}
	return id.Node, nil
}
