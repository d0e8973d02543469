package bridge

import "time"

const (
	// A node must have been ready and clearly nearer for minSettling before a client moves there. Each move doubles that time, up to
	// maxSettling, so that neither an unsteady network nor a node that keeps failing sends the client back and forth.
	minSettling, maxSettling = 10 * time.Second, 10 * time.Minute
	// moveMemory is how long after the last move the time returns to minSettling.
	moveMemory = time.Hour
)

// moveBackoff spaces the moves to nearer nodes. It never delays a failover.
type moveBackoff struct {
	lastMove time.Time
	next     time.Duration
}

func (b *moveBackoff) settlingTime() time.Duration {
	if time.Since(b.lastMove) > moveMemory {
		return minSettling
	}
	return b.next
}

func (b *moveBackoff) recordMove() {
	b.next = min(2*b.settlingTime(), maxSettling)
	b.lastMove = time.Now()
}

// isClearlyNearerThan reports whether both nodes are ready, and the difference is worth a move. The caller holds nodes.mu.
func (n *node) isClearlyNearerThan(other *node) bool {
	areReady := n.condition == ready && other.condition == ready
	return areReady && other.rtt-n.rtt > minRTTGain && n.rtt*4 < other.rtt*3
}

// offerNearerNode follows each round of measurements. It passes the nearest node that has settled to the relay, which knows whether the
// client can move. The caller holds n.mu.
func (n *nodes) offerNearerNode() {
	for _, one := range n.list {
		if !one.isClearlyNearerThan(n.current) {
			one.settlesAt = time.Time{}
		} else if one.settlesAt.IsZero() {
			one.settlesAt = time.Now().Add(n.moves.settlingTime())
		}
	}
	if to := n.best((*node).hasSettled); to != nil {
		select {
		case n.nearer <- to:
		default: // the relay is still busy with the last offer
		}
	}
}

func (n *node) hasSettled() bool { return !n.settlesAt.IsZero() && !time.Now().Before(n.settlesAt) }

// completeMove switches to a nearer node, unless a failover or a measurement has withdrawn the offer.
func (n *nodes) completeMove(to *node, withStreams bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if to.hasSettled() {
		n.moves.recordMove()
		n.leaveHealthyNode(to, withStreams)
	}
}

// leaveHealthyNode is switchTo for a current node that could keep serving the client's streams. The caller holds n.mu.
func (n *nodes) leaveHealthyNode(to *node, withStreams bool) {
	from := n.current
	n.switchTo(to)
	for f := range from.flights {
		if withStreams && f.opensStream {
			f.cancel(errMoved)
		}
	}
}
