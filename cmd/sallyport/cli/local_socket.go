package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/server"
	"github.com/sallyport-gateway/sallyport/transport"
)

// socketOrigin is the placeholder origin for requests over the local socket.
const socketOrigin = "http://localhost"

// socketClient returns a client that uses the local socket in the data directory. The client is nil if nothing listens there.
func (n *connection) socketClient(ctx context.Context) (*client.Client, func(), error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return transport.DialLocal(ctx, n.dataDir, server.LocalSocket)
	}
	conn, err := dial(ctx, "", "")
	if err != nil {
		return nil, nil, nil
	}
	_ = conn.Close()
	token, err := n.readToken()
	if err != nil {
		return nil, nil, err
	}
	network := &http.Transport{DialContext: dial, DisableCompression: true}
	if !token.Empty() {
		node, signOut, err := newAdminClient(ctx, socketOrigin, token, network)
		if err != nil {
			return nil, nil, err
		}
		return node, func() {
			signOut()
			network.CloseIdleConnections()
		}, nil
	}
	known := sync.OnceValue(func() crypto.Secret {
		access, _ := n.find(crypto.AdminToken)
		return access.Token
	})
	return client.New(socketOrigin, token, &socketTransport{network: network, adminToken: known}), network.CloseIdleConnections, nil
}

// socketTransport is an HTTP transport for the node's local Unix socket. It first sends requests without a token, because access to the
// socket is proof enough. If the node refuses, as it does for writes on a non-voting node, it switches to the
// configured admin token.
type socketTransport struct {
	network    http.RoundTripper
	adminToken func() crypto.Secret
	refused    atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (t *socketTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !t.refused.Load() {
		resp, err := t.network.RoundTrip(r)
		if err != nil || (resp.StatusCode != http.StatusUnauthorized && resp.StatusCode != http.StatusForbidden) {
			return resp, err
		}
		if t.adminToken().Empty() || (r.Body != nil && r.Body != http.NoBody && r.GetBody == nil) {
			return resp, nil
		}
		_ = resp.Body.Close()
		t.refused.Store(true)
	}
	again := r.Clone(r.Context())
	if r.GetBody != nil {
		var err error
		again.Body, err = r.GetBody()
		if err != nil {
			return nil, err
		}
	}
	again.Header.Set("Authorization", "Bearer "+t.adminToken().ExposeString())
	return t.network.RoundTrip(again)
}

// verifyNodeID verifies that the address in the data directory leads to that directory's node. A load balancer could lead to another.
func (n *connection) verifyNodeID(ctx context.Context, node *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := node.Status(ctx)
	if id, _ := server.Resident(n.dataDir); err == nil && s.ID != id {
		err = fmt.Errorf("node %s responded at the address of node %s: use --addr with an address that leads only to that node", s.ID, id)
	}
	return err
}
