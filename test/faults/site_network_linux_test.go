//go:build faults

package faults

import (
	"fmt"
	"os"
	"os/exec"
	"time"
)

// site is a private network behind a router. The router takes a node's place on the cluster's network, and no other node has a route to
// the site. It gives each outgoing flow a random port, and admits nothing that is not forwarded.
type site struct {
	*namespaces // the cluster's network
	router      int
	inside      *namespaces
}

const (
	siteHost = "192.168.77.2"
	// The router forwards other ports than those on which the edge listens, as it would for a second edge.
	forwardedClusterPort, forwardedGossipPort = "17443", "17444"
	// mappingLifetime is how long the router remembers a silent flow. Real routers allow 30 seconds or more.
	mappingLifetime = 3 * time.Second
)

const routerRules = `table ip site {
	chain inbound { type nat hook prerouting priority dstnat; }
	chain outbound { type nat hook postrouting priority srcnat; oifname "eth0" masquerade fully-random; }
	chain local { type filter hook input priority filter; policy drop; }
	chain through {
		type filter hook forward priority filter; policy drop;
		ct state established accept
		ct status dnat accept
		iifname "lan" udp dport { 7443, 7444 } accept
		iifname "lan" tcp dport 7444 accept
	}
}`

// forwardingRules are those that docs/operate/private-network.md asks for.
const forwardingRules = `table ip site {
	chain inbound {
		iifname "eth0" udp dport ` + forwardedClusterPort + ` dnat to ` + siteHost + `:7443
		iifname "eth0" udp dport ` + forwardedGossipPort + ` dnat to ` + siteHost + `:7444
		iifname "eth0" tcp dport ` + forwardedGossipPort + ` dnat to ` + siteHost + `:7444
	}
}`

// newSite connects the namespace private to that of the node router.
func newSite(outside *namespaces, router int, private *os.File) (*site, error) {
	s := &site{namespaces: outside, router: router, inside: &namespaces{home: outside.home, nodes: []*os.File{private}}}
	if err := s.runOnRouter("nft", routerRules); err != nil {
		return nil, err
	}
	err := s.within(router, func() error {
		seconds := fmt.Sprint(mappingLifetime.Seconds())
		for name, value := range map[string]string{
			"ipv4/ip_forward": "1", "netfilter/nf_conntrack_udp_timeout": seconds, "netfilter/nf_conntrack_udp_timeout_stream": seconds,
		} {
			if err := os.WriteFile("/proc/sys/net/"+name, []byte(value), 0o600); err != nil {
				return err
			}
		}
		return ip(
			fmt.Sprintf("link add lan type veth peer name eth0 netns /proc/%d/fd/%d", os.Getpid(), private.Fd()),
			"addr add 192.168.77.1/24 dev lan", "link set lan up",
		)
	})
	if err != nil {
		return nil, err
	}
	return s, s.runInside(func() error {
		return ip("link set lo up", "addr add "+siteHost+"/24 dev eth0", "link set eth0 up", "route add default via 192.168.77.1")
	})
}

func (s *site) runInside(do func() error) error { return s.inside.within(0, do) }

// Start implements Network for the site's edge.
func (s *site) Start(_ int, cmd *exec.Cmd) error { return s.runInside(cmd.Start) }

// adopt moves a node that has not started yet into the site.
func (s *site) adopt(n *Node) {
	outside := s.hostOf(s.router)
	n.Address = Address{
		Public: siteHost + ":8443", Cluster: siteHost + ":7443", Gossip: siteHost + ":7444", Ops: n.Address.Ops,
		AdvertiseCluster: outside + ":" + forwardedClusterPort, AdvertiseGossip: outside + ":" + forwardedGossipPort,
	}
	n.URL = "https://" + n.Address.Public
	n.network = s
}

func (s *site) forwardPorts() error   { return s.runOnRouter("nft", forwardingRules) }
func (s *site) forgetMappings() error { return s.runOnRouter("conntrack", "--flush") }

func (s *site) runOnRouter(program string, args ...string) error {
	return s.within(s.router, func() error {
		if output, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", program, err, output)
		}
		return nil
	})
}
