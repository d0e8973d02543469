//go:build faults

package faults

import (
	"errors"
	"os/exec"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// Network hosts the nodes and connects them.
type Network interface {
	// Address returns the addresses at which a node listens.
	Address(node int) Address
	// Host returns the IP address at which nodes can reach the servers that the test starts.
	Host() string
	// Start starts a process in the given node's part of the network.
	Start(node int, cmd *exec.Cmd) error
	// Block starts or stops dropping the packets from one node to others.
	Block(from int, to []int, blocked bool) error
	// Plug takes a node off the network, or puts it back.
	Plug(node int, plugged bool) error
	// Kinds returns the network faults that this implementation can inject.
	Kinds() []Kind
	// Describe returns a short description of the network.
	Describe() string
	Close() error
}

// Address holds a node's listening and advertised addresses, each as host:port.
type Address struct {
	Public, Cluster, Gossip, Ops string
	// AdvertiseCluster and AdvertiseGossip are the addresses that other nodes dial. If they are empty, those nodes dial Cluster and Gossip.
	AdvertiseCluster, AdvertiseGossip string
}

// newNetwork builds the nodes' network from Linux namespaces if the test runs in private namespaces, and from UDP proxies otherwise.
func newNetwork(nodes int) (Network, error) {
	if insideNamespaces() {
		return newNamespaces(nodes)
	}
	return newProxies(nodes)
}

// proxies is a network on loopback, in which UDP proxies can drop the packets between nodes. Gossip traffic bypasses the proxies, because
// the guarantees under test do not depend on gossip.
type proxies struct {
	addresses []Address
	rules     *rules
	proxies   []*udpProxy
}

func newProxies(nodes int) (*proxies, error) {
	p := &proxies{rules: newRules()}
	for node := range nodes {
		if err := p.add(node); err != nil {
			return nil, errors.Join(err, p.Close())
		}
	}
	return p, nil
}

func (p *proxies) add(node int) error {
	free := testnode.OnLoopback("")
	proxy, err := newUDPProxy(node, free.Cluster, p.rules)
	if err != nil {
		return err
	}
	p.rules.registerNode(node, free.Cluster)
	p.proxies = append(p.proxies, proxy)
	p.addresses = append(p.addresses, Address{
		Public: free.Public, Cluster: free.Cluster, Gossip: free.Gossip, Ops: free.Ops, AdvertiseCluster: proxy.addr(),
	})
	return nil
}

func (p *proxies) Address(node int) Address         { return p.addresses[node] }
func (p *proxies) Host() string                     { return "127.0.0.1" }
func (p *proxies) Start(_ int, cmd *exec.Cmd) error { return cmd.Start() }
func (p *proxies) Plug(int, bool) error             { return errors.New("loopback cannot be unplugged") }
func (p *proxies) Kinds() []Kind                    { return []Kind{Split, Leader, Deaf, Mute} }
func (p *proxies) Describe() string                 { return "UDP proxies on loopback" }
func (p *proxies) Block(from int, to []int, blocked bool) error {
	for _, node := range to {
		p.rules.block(from, node, blocked)
	}
	return nil
}

func (p *proxies) Close() error {
	var failed []error
	for _, proxy := range p.proxies {
		failed = append(failed, proxy.close())
	}
	return errors.Join(failed...)
}
