package gossip

import (
	"errors"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

var errNotAllowed = errors.New("the node is not a member of this cluster")

// delegate receives memberlist's callbacks. It must not call memberlist, because most callbacks run under a lock that memberlist's methods
// also take. Only messages encrypted with one of this cluster's keys reach the delegate.
type delegate struct{ g *Gossip }

var (
	_ memberlist.Delegate         = delegate{}
	_ memberlist.EventDelegate    = delegate{}
	_ memberlist.AliveDelegate    = delegate{}
	_ memberlist.ConflictDelegate = delegate{}
	_ memberlist.PingDelegate     = delegate{}
)

func (d delegate) NodeMeta(int) []byte {
	d.g.metaMu.Lock()
	defer d.g.metaMu.Unlock()
	return d.g.meta
}

// NotifyAlive vetoes alive messages about non-members and about nodes with an invalid address or metadata.
func (d delegate) NotifyAlive(peer *memberlist.Node) (err error) {
	defer task.Recover(&err) // a panic on memberlist's goroutine would end the process
	if !d.g.isMember(peer.Name) {
		return errNotAllowed
	}
	addr, ok := netip.AddrFromSlice(peer.Addr)
	addr = addr.Unmap()
	if !ok || addr.IsUnspecified() || addr.IsMulticast() || peer.Port == 0 {
		return errors.New("the node's address is invalid")
	}
	if len(peer.Meta) > metaLimit {
		return errors.New("the node's metadata is too long")
	}
	d.g.roster.refuteAt(peer.Name, peer.Address())
	return nil
}

func (d delegate) NotifyJoin(node *memberlist.Node)   { d.alive(node, true) }
func (d delegate) NotifyUpdate(node *memberlist.Node) { d.alive(node, false) }
func (d delegate) NotifyLeave(node *memberlist.Node)  { d.g.roster.markGone(node.Name) }

func (d delegate) alive(node *memberlist.Node, joined bool) {
	if err := task.Run(func() error { return d.g.roster.markAlive(node, joined) }); err != nil {
		d.g.log.warn("meta "+node.Name, "ignoring unreadable gossip metadata of a node",
			"node", node.Name, "error", err)
	}
}

// NotifyConflict is called when a node id appears at a second address while the first is not known to be dead.
func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	if existing.Name == d.g.cfg.Node {
		d.g.contested.Store(contestRounds)
		d.g.log.warn("conflict "+existing.Name, "another address uses this node's id: unless a second node was started with this id, "+
			"other nodes still know its old address and will switch once they find that one dead",
			"node", existing.Name, "here", existing.Address(), "other", other.Address())
		return
	}
	d.g.log.warn("conflict "+existing.Name, "two addresses use the same node id: "+
		"the node has just moved, or two nodes were started with the same id; "+
		"the first address is used until it is found dead", "node", existing.Name, "first", existing.Address(), "second", other.Address())
}

func (d delegate) NotifyPingComplete(other *memberlist.Node, _ time.Duration, _ []byte) {
	d.g.roster.refuteAt(other.Name, other.Address())
}

// Pings and full state exchanges carry no application data.
func (d delegate) AckPayload() []byte            { return nil }
func (d delegate) LocalState(bool) []byte        { return nil }
func (d delegate) MergeRemoteState([]byte, bool) {}
