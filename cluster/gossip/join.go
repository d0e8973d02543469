package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	maxConcurrentJoins = 8  // how many addresses Join contacts at the same time
	maxRejoinAddrs     = 16 // how many addresses one call of rejoin contacts at most
	// contestRounds applies when peers know this node's id under another address, usually because the node has moved. The next contestRounds
	// periodic calls of rejoin then contact live peers too, to announce the new address. Peers accept it only after they have declared the old
	// address dead, so the calls must span more time than that takes.
	contestRounds = 10
)

// ErrKeys means that a node responded, but has different gossip keys or belongs to another cluster.
var ErrKeys = errors.New("gossip keys differ, or the node belongs to another cluster")

// Join exchanges membership state with the nodes at addrs (host:port) and returns how many it reached. It returns an error only if it
// reached none. A peer that does not know this node yet ignores it and is retried later; see Config.Peers.
func (g *Gossip) Join(ctx context.Context, addrs []string) (reached int, err error) {
	addrs = g.withoutSelf(addrs)
	results := make(chan error, len(addrs))
	slots := make(chan struct{}, maxConcurrentJoins)
	for _, addr := range addrs {
		ok := g.spawn(func() {
			select {
			case slots <- struct{}{}:
				results <- task.Run(func() error { return g.joinHost(ctx, addr) })
				<-slots
			case <-ctx.Done():
			case <-g.ctx.Done():
			}
		})
		if !ok {
			return 0, errStopped
		}
	}
	var failures []error
	for range addrs {
		select {
		case err := <-results:
			if err == nil {
				reached++
			} else {
				failures = append(failures, err)
			}
		case <-ctx.Done():
			failures = append(failures, fmt.Errorf("gossip: join: %w", ctx.Err()))
		case <-g.ctx.Done():
			failures = append(failures, errStopped)
		}
		if ctx.Err() != nil || g.ctx.Err() != nil {
			break
		}
	}
	if reached > 0 {
		return reached, nil
	}
	return 0, summarizeFailures(failures)
}

// summarizeFailures returns the most informative error, preferring ErrKeys.
func summarizeFailures(failures []error) error {
	if len(failures) == 0 {
		return nil
	}
	most := failures[max(0, slices.IndexFunc(failures, func(err error) bool { return errors.Is(err, ErrKeys) }))]
	if len(failures) == 1 {
		return most
	}
	return fmt.Errorf("%w (and %d other addresses failed)", most, len(failures)-1)
}

// withoutSelf removes duplicates and this node's own addresses.
func (g *Gossip) withoutSelf(addrs []string) []string {
	self, _ := g.roster.get(g.cfg.Node)
	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	return slices.DeleteFunc(addrs, func(a string) bool { return a == self.Addr || a == g.addr })
}

// joinHost tries each IP address of a host. It resolves the name itself, because memberlist would first send an ANY query over TCP.
func (g *Gossip) joinHost(ctx context.Context, addr string) error {
	ips, port, err := lookup(ctx, addr)
	if err != nil {
		return fmt.Errorf("gossip: join %s: %w", addr, err)
	}
	for _, ip := range ips {
		if err = ctx.Err(); err != nil {
			break
		}
		if _, err = g.list.Join([]string{hostPort(ip.String(), port)}); err == nil {
			return nil
		}
	}
	return fmt.Errorf("gossip: join %s: %w", addr, simplifyJoinError(err))
}

// simplifyJoinError unwraps memberlist's single-element error list, and recognizes a key mismatch.
func simplifyJoinError(err error) error {
	var list interface{ WrappedErrors() []error }
	if errors.As(err, &list) && len(list.WrappedErrors()) == 1 {
		err = list.WrappedErrors()[0]
	}
	if strings.Contains(err.Error(), "no installed keys could decrypt") { // memberlist does not wrap the cause
		return ErrKeys
	}
	return err
}

// lookup resolves host:port. An address with a zone is refused: memberlist cannot carry it.
func lookup(ctx context.Context, addr string) ([]netip.Addr, int, error) {
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, 0, fmt.Errorf("%w; write HOST:PORT", err)
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, 0, fmt.Errorf("port %q is not a number up to 65535; write HOST:PORT", service)
	}
	if host == "" {
		return nil, int(port), nil
	}
	if strings.Contains(host, "%") {
		return nil, 0, fmt.Errorf("%s has a zone; use an address that is valid on every node", host)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, 0, err
	}
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	return ips, int(port), nil
}

// rejoin contacts the known peers that are not alive. After a long pause or partition, memberlist forgets dead nodes and would never
// contact them again. While peers still know this node by an old address, it contacts the live ones too.
func (g *Gossip) rejoin(every time.Duration) {
	if g.cfg.Peers == nil {
		return
	}
	peers := g.withoutSelf(g.cfg.Peers())
	var alive []string
	for _, m := range g.Members() {
		if m.ID != g.cfg.Node && (m.State == Alive || m.State == Suspect) {
			alive = append(alive, m.Addr)
		}
	}
	contested := g.contested.Load() > 0
	if contested {
		g.contested.Add(-1)
	}
	if len(alive) >= len(peers) && !contested {
		return
	}
	if !contested {
		peers = slices.DeleteFunc(peers, func(a string) bool { return slices.Contains(alive, a) })
	}
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	ctx, cancel := context.WithTimeout(g.ctx, every)
	defer cancel()
	if _, err := g.Join(ctx, peers[:min(len(peers), maxRejoinAddrs)]); err != nil && g.ctx.Err() == nil {
		g.log.warn("rejoin", "cannot reconnect gossip to the nodes that appear to be down", "error", err)
	}
}
