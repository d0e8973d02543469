package gossip

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// State is a member's liveness as this node sees it.
type State string

// The states of a member.
const (
	Alive   State = "alive"
	Suspect State = "suspect" // failed this node's last probe, both direct and indirect
	Dead    State = "dead"    // stayed suspect until memberlist's timeout ran out
	Left    State = "left"    // announced that it is stopping
)

// Member is a node as this one sees it.
type Member struct {
	ID    string
	State State
	Meta  Meta      // zero if the node's metadata is unreadable
	Addr  string    // the node's gossip host:port
	Since time.Time // when State last changed
}

// roster tracks every node that was ever seen, because memberlist forgets dead nodes and does not expose the suspect and left states. The
// roster's methods must not call memberlist, which calls them while holding its own lock.
type roster struct {
	mu      sync.Mutex
	nodes   map[string]record
	changed chan struct{} // closed and replaced at each change
}

type record struct {
	Member
	leaving bool
}

func newRoster() *roster {
	return &roster{nodes: map[string]record{}, changed: make(chan struct{})}
}

// update applies change to a node's record. If change returns false, the record is left as it was.
func (r *roster) update(id string, change func(n *record) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.nodes[id]
	before := n.State
	if !change(&n) {
		return
	}
	if n.State != before {
		n.Since = time.Now()
	}
	n.ID = id
	r.nodes[id] = n
	r.announce()
}

func (r *roster) announce() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// markAlive stores a node's address and metadata, and marks the node alive if it has just joined. It returns any error in the metadata.
func (r *roster) markAlive(node *memberlist.Node, joined bool) error {
	meta, leaving, err := decodeMeta(node.Meta)
	r.update(node.Name, func(n *record) bool {
		n.Meta = meta
		n.leaving = leaving
		n.Addr = node.Address()
		if joined {
			n.State = Alive
		}
		return true
	})
	return err
}

func (r *roster) markGone(id string) {
	r.update(id, func(n *record) bool {
		was := n.State
		n.State = Dead
		if n.leaving {
			n.State = Left
		}
		return was != ""
	})
}

func (r *roster) suspect(id string) {
	r.update(id, func(n *record) bool {
		was := n.State
		n.State = Suspect
		return was == Alive
	})
}

// refuteAt marks a suspect node as alive again after a message from addr, provided that addr is the node's known address.
func (r *roster) refuteAt(id, addr string) {
	r.update(id, func(n *record) bool {
		was := n.State
		n.State = Alive
		return was == Suspect && n.Addr == addr
	})
}

// refute marks a suspect node as alive again, after memberlist reached it over TCP when UDP probes had failed.
func (r *roster) refute(id string) {
	r.update(id, func(n *record) bool {
		was := n.State
		n.State = Alive
		return was == Suspect
	})
}

func (r *roster) get(id string) (Member, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, ok := r.nodes[id]
	return n.Member, ok
}

func (r *roster) list() []Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	members := make([]Member, 0, len(r.nodes))
	for n := range maps.Values(r.nodes) {
		members = append(members, n.Member)
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return members
}

// prune drops the dead or departed nodes that are no longer members. Live ones stay, since memberlist would not announce them again.
func (r *roster) prune(allowed func(id string) bool) {
	for _, m := range r.list() {
		if (m.State != Dead && m.State != Left) || allowed(m.ID) {
			continue
		}
		task.Locked(&r.mu, func() {
			delete(r.nodes, m.ID)
			r.announce()
		})
	}
}

func (r *roster) next() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// Members returns the nodes that gossip has seen and that Config.Allowed accepts, including this node, sorted by id.
func (g *Gossip) Members() []Member {
	return slices.DeleteFunc(g.roster.list(), func(m Member) bool { return !g.isMember(m.ID) })
}

// Member returns the node with this id, if gossip has seen it and Config.Allowed accepts it.
func (g *Gossip) Member(id string) (Member, bool) {
	m, ok := g.roster.get(id)
	if !ok || !g.isMember(id) {
		return Member{}, false
	}
	return m, true
}

func (g *Gossip) isMember(id string) bool { return id == g.cfg.Node || g.cfg.Allowed(id) }

// Changed returns a channel that is closed at the next change of any member, except of its round-trip time.
func (g *Gossip) Changed() <-chan struct{} { return g.roster.next() }
