package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
)

// checkPorts reports all addresses that are in use, before the node creates a cluster or spends a join token. It holds each socket until
// it returns, so that it also finds two settings with the same port. The listeners themselves report other errors.
func (n *Node) checkPorts(context.Context) error {
	tcp, udp, both := []string{"tcp"}, []string{"udp"}, []string{"tcp", "udp"}
	var clashes []string
	isFatal := false
	for _, l := range []struct {
		flag, address, purpose string
		networks               []string
	}{
		{"listen", n.cfg.Listen, "clients", both},
		{"admin-listen", n.cfg.AdminListen, "the admin API", both},
		{"cluster-listen", n.cfg.ClusterListen, "other nodes", udp},
		{"gossip-listen", n.cfg.GossipListen, "gossip", both},
		{"acme-http-listen", n.cfg.ACME.HTTPListen, "HTTP-01 challenges", tcp},
		{"metrics-listen", n.cfg.MetricsListen, "metrics", tcp},
		{"ops-listen", n.cfg.OpsListen, "metrics and profiles", tcp},
	} {
		if l.address == "" || strings.HasSuffix(l.address, ":0") {
			continue
		}
		var taken []string
		for _, network := range l.networks {
			socket, err := bindSocket(network, l.address)
			if err == nil {
				defer socket.Close()
			} else if errors.Is(err, syscall.EADDRINUSE) {
				taken = append(taken, strings.ToUpper(network))
			}
		}
		if len(taken) > 0 {
			clashes = append(clashes, fmt.Sprintf("--%s %s (%s, for %s)", l.flag, l.address, strings.Join(taken, " and "), l.purpose))
			isFatal = isFatal || l.flag != "gossip-listen"
		}
	}
	if len(clashes) == 0 {
		return nil
	}
	if !isFatal {
		n.log.Warn("the node runs without gossip until its address is free: free it or give another --gossip-listen",
			"address", n.cfg.GossipListen)
		return nil
	}
	return fmt.Errorf("%w: %s: free each address, or give its flag another port", syscall.EADDRINUSE, strings.Join(clashes, ", "))
}

func bindSocket(network, address string) (io.Closer, error) {
	if network == "udp" {
		return net.ListenPacket(network, address)
	}
	return net.Listen(network, address)
}
