package deploy

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// network is a Linux network bridge that connects the test's containers. The test's own servers listen on IP addresses of the bridge.
type network struct {
	t      *testing.T
	bridge *netlink.Bridge
	host   netip.Addr
	last   netip.Addr // the address that was assigned last; addresses are never reused
}

// newNetwork creates a bridge for the IP range 10.N.0.0/16, where N is subnet. Tests that run in parallel need different values of N.
func newNetwork(t *testing.T, subnet byte) *network {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = fmt.Sprint("br", subnet)
	// The MAC address is fixed, because Linux would otherwise change it when containers are attached to the bridge or detached.
	attrs.HardwareAddr = net.HardwareAddr{2, 0, 0, 0, 0, subnet}
	n := &network{t: t, bridge: &netlink.Bridge{LinkAttrs: attrs}, last: netip.AddrFrom4([4]byte{10, subnet, 0, 0})}
	check(t, netlink.LinkAdd(n.bridge))
	t.Cleanup(func() { check(t, netlink.LinkDel(n.bridge)) })
	n.host = n.addAddress()
	return n
}

// addAddress assigns the next free IP address to the network bridge, so that one of the test's servers can listen on it.
func (n *network) addAddress() netip.Addr {
	n.last = n.last.Next()
	check(n.t, linkUp(n.bridge.Name, n.last))
	return n.last
}

// endpoint is a container's network namespace, with its IP address and its connection to the test's network bridge.
type endpoint struct {
	addr  netip.Addr
	netns *os.File
	link  netlink.Link
}

func (n *network) attach() *endpoint {
	n.last = n.last.Next()
	e := &endpoint{addr: n.last}
	check(n.t, onOwnThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		e.netns, err = os.Open("/proc/thread-self/ns/net")
		if err != nil {
			return err
		}
		return linkUp("lo")
	}))
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "v" + e.addr.String()
	attrs.MasterIndex = n.bridge.Index
	attrs.Flags = net.FlagUp
	veth := netlink.NewVeth(attrs)
	veth.PeerName, veth.PeerNamespace = "eth0", netlink.NsFd(e.netns.Fd())
	check(n.t, netlink.LinkAdd(veth))
	e.link = veth
	n.t.Cleanup(func() { n.detach(e) })
	check(n.t, onOwnThread(func() error {
		if err := unix.Setns(int(e.netns.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		if err := linkUp("eth0", e.addr); err != nil {
			return err
		}
		return netlink.RouteAdd(&netlink.Route{Gw: n.host.AsSlice()})
	}))
	return e
}

// detach disconnects a container from the network, so that packets to its address get no answer.
func (n *network) detach(e *endpoint) {
	if e.link != nil {
		check(n.t, netlink.LinkDel(e.link))
		check(n.t, e.netns.Close())
		e.link = nil
	}
}

func linkUp(name string, addrs ...netip.Addr) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	for _, addr := range addrs {
		if err := netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(16, 32)}}); err != nil {
			return err
		}
	}
	return netlink.LinkSetUp(link)
}

// onOwnThread calls a function on an OS thread that is discarded afterwards, so that the function can safely switch Linux namespaces.
func onOwnThread(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- do()
	}()
	return <-done
}
