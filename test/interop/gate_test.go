//go:build interop

package interop

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// balanced starts a round-robin TCP load balancer in front of the nodes. It returns a node value with the load balancer's URL.
func balanced(t *testing.T, nodes []*node) *node {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		work.Wait()
	})
	ctx := t.Context()
	work.Go(func() {
		for i := 0; ; i++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			work.Go(func() { join(ctx, client, strings.TrimPrefix(nodes[i%len(nodes)].url, "https://")) })
		}
	})
	all := *nodes[0]
	all.url = "https://" + listener.Addr().String()
	return &all
}

// join dials addr, and copies data between that connection and the client's until either side closes or ctx is cancelled.
func join(ctx context.Context, client net.Conn, addr string) {
	defer client.Close()
	var d net.Dialer
	node, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return
	}
	defer node.Close()
	hangUp := func() {
		client.Close()
		node.Close()
	}
	defer context.AfterFunc(ctx, hangUp)()
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() {
		defer hangUp()
		_, _ = io.Copy(node, client)
	})
	defer hangUp()
	_, _ = io.Copy(client, node)
}

// guarded waits until every node serves the upstream's OAuth resource metadata, which clients need in order to sign in.
func guarded(t *testing.T, nodes []*node, upstream string) {
	t.Helper()
	for i, n := range nodes {
		client := n.client()
		defer client.CloseIdleConnections()
		n.await(t, fmt.Sprintf("the metadata of %s at node %d", upstream, i), func() error {
			resp, err := client.Get(n.url + "/.well-known/oauth-protected-resource/mcp/" + upstream)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("it answers %s", resp.Status)
			}
			return nil
		})
	}
}
