//go:build faults

package faults

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// namespaces gives each node a network namespace with one interface, which is connected to a bridge. This process shares the bridge's
// namespace, which is separate from the machine's and disappears with its last process.
//
// Packets between two nodes are blocked by sending them to an unused hardware address. That drops them silently and in one direction,
// without needing a firewall.
type namespaces struct {
	home   *os.File
	nodes  []*os.File
	subnet uint8
}

// lastSubnet numbers the test networks. Each derives its interface names and addresses from its number, so that several
// clusters can run at once.
var lastSubnet atomic.Uint32

const (
	hubMAC     = "02:00:00:00:00:01"
	nowhereMAC = "02:00:00:00:ff:ff"
)

func macOf(node int) string { return fmt.Sprintf("02:00:00:00:00:%02x", 0x10+node) }

func (n *namespaces) bridge() string         { return fmt.Sprintf("br%d", n.subnet) }
func (n *namespaces) hostOf(node int) string { return fmt.Sprintf("10.213.%d.%d", n.subnet, 10+node) }
func (n *namespaces) linkOf(node int) string { return fmt.Sprintf("br%dnode%d", n.subnet, node) }

func newNamespaces(nodes int) (*namespaces, error) {
	home, err := currentNamespace()
	if err != nil {
		return nil, err
	}
	n := &namespaces{home: home, subnet: uint8(lastSubnet.Add(1))}
	if err := n.build(nodes); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

func (n *namespaces) build(nodes int) error {
	bridge := n.bridge()
	hub := []string{
		"link add " + bridge + " type bridge",
		"link set " + bridge + " address " + hubMAC + " up",
		"addr add " + n.Host() + "/24 dev " + bridge,
	}
	if err := ip(hub...); err != nil {
		return err
	}
	for node := range nodes {
		space, err := makeNamespace()
		if err != nil {
			return err
		}
		n.nodes = append(n.nodes, space)
		hub := []string{
			fmt.Sprintf("link add %s type veth peer name eth0 netns /proc/%d/fd/%d", n.linkOf(node), os.Getpid(), space.Fd()),
			fmt.Sprintf("link set %s master %s up", n.linkOf(node), bridge),
			fmt.Sprintf("neigh replace %s lladdr %s nud permanent dev %s", n.hostOf(node), macOf(node), bridge),
		}
		if err := ip(hub...); err != nil {
			return err
		}
		inside := []string{
			"link set lo up",
			"link set eth0 address " + macOf(node) + " up",
			"addr add " + n.hostOf(node) + "/24 dev eth0",
			fmt.Sprintf("neigh replace %s lladdr %s nud permanent dev eth0", n.Host(), hubMAC),
		}
		for _, other := range others([]int{node}, nodes) {
			inside = append(inside, n.neighbour(other, macOf(other)))
		}
		if err := n.within(node, func() error { return ip(inside...) }); err != nil {
			return err
		}
	}
	return nil
}

func (n *namespaces) neighbour(node int, mac string) string {
	return fmt.Sprintf("neigh replace %s lladdr %s nud permanent dev eth0", n.hostOf(node), mac)
}

func (n *namespaces) Address(node int) Address {
	host := n.hostOf(node)
	return Address{Public: host + ":8443", Cluster: host + ":7443", Gossip: host + ":7444", Ops: "127.0.0.1:9443"}
}

func (n *namespaces) Host() string     { return fmt.Sprintf("10.213.%d.1", n.subnet) }
func (n *namespaces) Kinds() []Kind    { return []Kind{Split, Leader, Deaf, Mute, Unplug} }
func (n *namespaces) Describe() string { return "a network namespace for each node" }

func (n *namespaces) Start(node int, cmd *exec.Cmd) error {
	return n.within(node, cmd.Start)
}

func (n *namespaces) Block(from int, to []int, blocked bool) error {
	var commands []string
	for _, node := range to {
		mac := macOf(node)
		if blocked {
			mac = nowhereMAC
		}
		commands = append(commands, n.neighbour(node, mac))
	}
	return n.within(from, func() error { return ip(commands...) })
}

func (n *namespaces) Plug(node int, plugged bool) error {
	state := "down"
	if plugged {
		state = "up"
	}
	return ip(fmt.Sprintf("link set %s %s", n.linkOf(node), state))
}

// Close deletes the bridge and the links explicitly, because the kernel would remove them only some time after the last process has exited.
func (n *namespaces) Close() error {
	failed := []error{n.home.Close(), ip("link del " + n.bridge())}
	for node, space := range n.nodes {
		failed = append(failed, ip("link del "+n.linkOf(node)), space.Close())
	}
	return errors.Join(failed...)
}

// within runs a function in a node's network namespace. Processes that it starts inherit the namespace.
func (n *namespaces) within(node int, do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if err := unix.Setns(int(n.nodes[node].Fd()), unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("enter the network namespace of node %d: %w", node, err)
			return // Returning with the OS thread still locked makes the Go runtime discard the thread.
		}
		err := do()
		if back := unix.Setns(int(n.home.Fd()), unix.CLONE_NEWNET); back != nil {
			done <- errors.Join(err, fmt.Errorf("leave the network namespace of node %d: %w", node, back))
			return
		}
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}

func currentNamespace() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") }

// makeNamespace makes a network namespace, which lives as long as the file is open.
func makeNamespace() (space *os.File, err error) {
	made := make(chan struct{})
	go func() {
		defer close(made)
		// The thread moves into the new namespace, so no other goroutine may use it. It is never unlocked, and so exits with this goroutine.
		runtime.LockOSThread()
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			err = fmt.Errorf("make a network namespace: %w", err)
			return
		}
		space, err = currentNamespace()
	}()
	<-made
	return space, err
}

// ip runs commands of ip(8) in the namespace of the calling thread.
func ip(commands ...string) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	var said bytes.Buffer
	cmd.Stderr, cmd.Stdout = &said, &said
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(commands, "; "), err, strings.TrimSpace(said.String()))
	}
	return nil
}
