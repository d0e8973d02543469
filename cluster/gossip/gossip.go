// Package gossip tells nodes which other nodes are alive. It is a thin layer over hashicorp/memberlist (SWIM with the Lifeguard
// extensions).
//
// Gossip is only a hint. Every node holds the gossip keys and so can impersonate any other. Membership, roles and trusted addresses come
// from the replicated state, and gossip never changes them.
package gossip

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// refreshEvery is how often this node's metadata is read again from Config.Self, and members that are not alive are contacted again.
	refreshEvery = 10 * time.Second
	// spreadWait limits how long an update of this node's metadata waits to be sent to a few other nodes. Broadcasting continues afterwards.
	spreadWait = time.Second
	// lookupWait is the timeout for resolving this node's listen and advertise addresses in DNS.
	lookupWait = 10 * time.Second
	// maxPacket is the largest UDP payload. With the IP and UDP headers, it fits a path with an MTU of 1280.
	maxPacket = 1200
)

// Config configures Start. Its functions are called from several goroutines. They must return quickly and must not call this package.
type Config struct {
	Node        string                 // this node's id
	Listen      string                 // host:port for TCP and UDP; port 0 picks a free one, and no host means all addresses
	Listener    *Listener              // already bound to Listen; the first Start takes it over, and later ones bind again; may be nil
	Advertise   string                 // host:port for other nodes; defaults to Listen, or to the first private address
	Label       string                 // the cluster's id, sent unencrypted with each message; messages with another label are dropped
	Keys        [][]byte               // at least one AES key of 32 bytes; the first encrypts, and all decrypt
	Self        func() Meta            // returns this node's metadata; called every ten seconds and after Refresh
	Allowed     func(node string) bool // reports whether a node is a current member; all others are ignored
	Peers       func() []string        // returns the members' gossip addresses, for contacting those that seem dead; may be nil
	OnBroadcast func(message []byte)   // called with each message that another node sends with Broadcast; may be nil
	WAN         bool                   // use multi-region timings: failure detection takes a minute, not ten seconds
	Logger      *slog.Logger
}

// Gossip is this node's running gossip instance.
type Gossip struct {
	cfg        Config
	addr       string
	log        *throttledLog
	roster     *roster
	list       *memberlist.Memberlist
	broadcasts memberlist.TransmitLimitedQueue

	keyMu sync.Mutex // serialises SetKeys
	ring  *memberlist.Keyring

	spreadMu sync.Mutex // serializes UpdateNode, which is not safe for concurrent use
	metaMu   sync.Mutex
	meta     []byte // the last encoded Meta

	refresh   chan struct{}
	contested atomic.Int32 // how many more rounds must announce this node's new address to live peers; see contestRounds

	ctx     context.Context // ends when Leave or Close is first called
	cancel  context.CancelFunc
	stopMu  sync.Mutex
	work    task.Background
	stopped chan struct{} // closed when Leave or Close has finished
}

// Start binds the listeners and starts gossiping. No other node is known until Join. Start fails if an address cannot be resolved or bound,
// a key is not 32 bytes long, or the node's metadata is too large.
func Start(cfg Config) (*Gossip, error) {
	timing := memberlist.DefaultLANConfig()
	if cfg.WAN {
		timing = memberlist.DefaultWANConfig()
	}
	return start(cfg, timing, refreshEvery)
}

func start(cfg Config, list *memberlist.Config, every time.Duration) (*Gossip, error) {
	if cfg.Node == "" || cfg.Self == nil || cfg.Allowed == nil || cfg.Logger == nil {
		return nil, errors.New("gossip: Node, Self, Allowed and Logger are required")
	}
	if len(cfg.Label) > memberlist.LabelMaxSize {
		return nil, fmt.Errorf("gossip: the label has %d bytes, the limit is %d", len(cfg.Label), memberlist.LabelMaxSize)
	}
	ring, err := newKeyring(cfg.Keys)
	if err != nil {
		return nil, err
	}
	cfg.Keys = nil // do not retain keys that may later be rotated out
	g := &Gossip{
		cfg: cfg, log: newThrottledLog(cfg.Logger), roster: newRoster(), ring: ring, refresh: make(chan struct{}, 1),
		stopped: make(chan struct{}),
	}
	if _, err := g.encodeSelf(false); err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	g.log.suspect = g.roster.suspect
	g.log.alive = g.roster.refute
	g.ctx, g.cancel = context.WithCancel(context.Background())
	if err := g.open(list); err != nil {
		g.cancel()
		return nil, err
	}
	g.work.Keep(g.ctx, func(context.Context) { g.every(every, g.refresh, func() { g.spread(spreadWait, false) }) })
	g.work.Keep(g.ctx, func(context.Context) {
		g.every(every, nil, func() {
			g.roster.prune(g.isMember)
			g.rejoin(every)
		})
	})
	return g, nil
}

// open binds the addresses and starts memberlist.
func (g *Gossip) open(list *memberlist.Config) error {
	ctx, cancel := context.WithTimeout(g.ctx, lookupWait)
	defer cancel()
	at, err := g.cfg.addresses(ctx)
	if err != nil {
		return err
	}
	sockets := g.cfg.Listener.take()
	if sockets == nil {
		if sockets, err = bind(at.bindHost, at.bindPort, g.log); err != nil {
			return err
		}
	}
	t := newTransport(g.ctx, sockets, g.cfg.Label, g.log)
	port := t.GetAutoBindPort()
	g.addr = hostPort(at.bindHost, port)
	at.port = cmp.Or(at.port, port)
	list.Name = g.cfg.Node
	list.Label = g.cfg.Label
	list.Transport = t
	list.Logger = g.log.memberlist()
	list.BindAddr = at.bindHost
	list.BindPort = port
	list.AdvertiseAddr = at.host
	list.AdvertisePort = at.port
	list.Keyring = g.ring
	list.GossipVerifyIncoming = true
	list.GossipVerifyOutgoing = true
	list.UDPBufferSize = maxPacket
	list.EnableCompression = false // the state of even a thousand nodes is small
	// Let a dead node return at another address immediately. It was already suspect for a while before it was declared dead.
	list.DeadNodeReclaimTime = time.Nanosecond
	g.broadcasts.RetransmitMult, g.broadcasts.NumNodes = list.RetransmitMult, func() int { return len(g.roster.list()) }
	d := delegate{g}
	list.Delegate = d
	list.Events = d
	list.Alive = d
	list.Conflict = d
	list.Ping = d
	g.list, err = memberlist.Create(list)
	if err != nil {
		return errors.Join(fmt.Errorf("gossip: start: %w; if no private address was found, give an address to advertise", err), t.Shutdown())
	}
	return nil
}

// Addr returns the bound host:port. Other nodes use Member(self).Addr instead.
func (g *Gossip) Addr() string { return g.addr }

// Refresh polls Config.Self in the background and broadcasts any change.
func (g *Gossip) Refresh() {
	select {
	case g.refresh <- struct{}{}:
	default: // a refresh is already queued
	}
}

// encodeSelf updates the encoded metadata and reports whether it changed.
func (g *Gossip) encodeSelf(leaving bool) (changed bool, err error) {
	b, err := g.cfg.Self().encode(leaving)
	if err != nil {
		return false, err
	}
	g.metaMu.Lock()
	defer g.metaMu.Unlock()
	changed = !bytes.Equal(b, g.meta)
	g.meta = b
	return changed, nil
}

func (g *Gossip) spread(wait time.Duration, leaving bool) {
	g.spreadMu.Lock()
	defer g.spreadMu.Unlock()
	changed, err := g.encodeSelf(leaving)
	if err != nil {
		g.log.warn("self", "cannot update this node's gossip metadata: other nodes keep the previous version", "error", err)
	}
	if changed {
		_ = g.list.UpdateNode(wait) // only fails on a timeout, and the broadcast continues anyway
	}
}
