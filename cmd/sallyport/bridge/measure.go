package bridge

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	// minRTTGain is the smallest RTT improvement that justifies switching nodes. The improvement must also exceed 25%, to ignore noise.
	minRTTGain = 5 * time.Millisecond

	measureTimeout = 3 * time.Second // limits the measurement of one node

	// Requests wait at most firstScanTimeout for the first node selection. A node that responds more than measureGrace after the fastest one
	// is not waited for.
	firstScanTimeout = 1500 * time.Millisecond
	measureGrace     = 50 * time.Millisecond

	scanInterval        = 30 * time.Second // how often nodes are discovered and their latency is measured, with 20% jitter
	unreadyScanInterval = 2 * time.Second  // how often nodes are measured while the node in use is not ready
	minScanInterval     = time.Second      // the shortest time between two rounds of measurements, even after failures

	// Every round of latency measurements includes the nearest standby nodes, as many as spares, which keeps connections open for a failover.
	// More distant nodes are measured only once in fullScanEvery rounds.
	spares        = 2
	fullScanEvery = 10

	// In a large cluster, a round measures only a sample of the nodes. The node list is then fetched only in full scans.
	fullScanSample = 48
	scanSample     = 8
)

// scanLoop selects the first node to use. It then periodically scans: it discovers the cluster's nodes and measures their latency.
func (n *nodes) scanLoop() {
	listed := n.firstScan()
	close(n.chosen)
	n.saveCaches(true)
	for count := 1; n.waitForNextScan(); count++ {
		full := count%fullScanEvery == 0
		if full || !listed || !n.isLarge() {
			_, listed = n.discoverNodes(n.ctx)
		}
		n.measureAll(n.ctx, n.nodesToMeasure(full))
		n.mu.Lock()
		n.selectNode()
		n.offerNearerNode()
		n.mu.Unlock()
		n.disconnectFarNodes()
		n.saveCaches(full)
	}
}

func (n *nodes) isLarge() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.list) > fullScanSample
}

// firstScan measures the latency of the configured nodes, fetches the list of other nodes from the best one, and measures those too. It
// reports whether a node supplied the list.
func (n *nodes) firstScan() bool {
	n.loadCaches()
	begun := time.Now()
	ctx, cancel := context.WithTimeout(n.ctx, firstScanTimeout)
	defer cancel()
	n.mu.Lock()
	given := slices.Clone(n.list)
	n.mu.Unlock()
	n.measureNearest(ctx, given)
	n.mu.Lock()
	n.selectNode()
	n.mu.Unlock()

	discovered, listed := n.discoverNodes(ctx)
	// A node that takes longer to respond than the best configured node cannot be nearer.
	timeout := time.Since(begun) + measureGrace
	if !listed {
		discovered, timeout = n.addCachedNodes(), firstScanTimeout
	}
	ctx, cancel = context.WithTimeout(n.ctx, min(timeout, firstScanTimeout))
	defer cancel()
	n.mu.Lock()
	discovered = n.sample(discovered, fullScanSample)
	n.mu.Unlock()
	n.measureNearest(ctx, discovered)
	n.mu.Lock()
	n.selectNode()
	n.mu.Unlock()
	return listed
}

// measureNearest measures the latency of the nodes concurrently. It returns once the nodes that have not responded cannot be the nearest,
// or when ctx ends. Their measurements continue in the background.
func (n *nodes) measureNearest(ctx context.Context, list []*node) {
	begun := time.Now()
	answers := make(chan bool, len(list))
	for _, one := range list {
		n.background.Go(func() { answers <- n.measure(n.ctx, one) })
	}
	var late <-chan time.Time
	for range list {
		select {
		case ready := <-answers:
			if ready && late == nil {
				late = time.After(time.Since(begun)/3 + measureGrace)
			}
		case <-late:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (n *nodes) measureAll(ctx context.Context, list []*node) {
	done := make(chan struct{}, len(list))
	for _, one := range list {
		n.background.Go(func() {
			n.measure(ctx, one)
			done <- struct{}{}
		})
	}
	for range list {
		<-done
	}
}

// measure updates a node's readiness and round-trip time, and reports whether the node is ready.
func (n *nodes) measure(ctx context.Context, to *node) bool {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	begun := time.Now()
	resp, _, err := to.get(ctx, "/readyz", maxHealthBody)
	took := time.Since(begun)
	found, rtt := ready, time.Duration(0)
	switch {
	case n.ctx.Err() != nil:
		return false
	case err != nil:
		found = unreachable
	case resp.StatusCode == http.StatusServiceUnavailable:
		found = unready
	default: // any other status shows that the node is reachable
		rtt, err = to.measureRTT(ctx)
		// An idle connection has few samples, so its smoothed RTT remembers the slow handshake of a starting node for many minutes.
		rtt = min(rtt, took)
		if err != nil {
			found = unreachable
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case to.condition == found:
	case found == unreachable && !to.discovered:
		n.log.Warn("node cannot be reached", "url", to.URL, "error", err)
	default:
		n.log.Debug("measured a node", "url", to.URL, "condition", found, "rtt", rtt, "error", err)
	}
	to.condition = found
	// Noise only adds delay, so a node counts as more distant only after two slow measurements in a row.
	to.rtt = min(rtt, cmp.Or(to.lastRTT, rtt))
	to.lastRTT = rtt
	if found == unreachable && len(to.flights) == 0 {
		to.hangUp() // keep the next call from being lost on a dead connection
	}
	return found == ready
}

// measureRTT returns the round-trip time to a node that is already connected.
func (n *node) measureRTT(ctx context.Context) (time.Duration, error) {
	if direct, ok := n.Transport.(connections); ok {
		if rtt, known := direct.RTT(n.url.Host); known {
			return rtt, nil
		}
	}
	begun := time.Now()
	_, _, err := n.get(ctx, "/healthz", maxHealthBody)
	return time.Since(begun), err
}

// waitForNextScan waits until the next round of latency measurements is due. It returns false when the command stops.
func (n *nodes) waitForNextScan() bool {
	n.mu.Lock()
	wait := scanInterval*4/5 + rand.N(scanInterval*2/5)
	if n.current.condition != ready {
		wait = unreadyScanInterval
	}
	for _, one := range n.list {
		if left := time.Until(one.settlesAt); left > 0 {
			wait = min(wait, left)
		}
	}
	n.mu.Unlock()
	if retry.Sleep(n.ctx, minScanInterval) != nil {
		return false
	}
	select {
	case <-time.After(wait - minScanInterval):
	case <-n.scanRequested:
	case <-n.ctx.Done():
		return false
	}
	return true
}

// nodesToMeasure returns the nodes whose latency is measured in one round. Only a full scan includes distant nodes that are ready.
func (n *nodes) nodesToMeasure(full bool) []*node {
	n.mu.Lock()
	defer n.mu.Unlock()
	near := n.nearestNodes()
	var always, others []*node
	for _, one := range n.list {
		switch {
		case near[one] || (!one.discovered && one.condition != ready):
			always = append(always, one)
		case full || one.condition != ready:
			others = append(others, one)
		}
	}
	if full {
		return append(always, n.sample(others, fullScanSample)...)
	}
	return append(always, n.sample(others, scanSample)...)
}

// sample returns at most size of the candidates, and reorders them. Nodes of one region are about equally far away, so it prefers the
// regions of which the fewest nodes are known to be ready. The nearest node of the previous run is always included. The caller holds n.mu.
func (n *nodes) sample(candidates []*node, size int) []*node {
	covered := map[string]int{}
	for _, one := range n.list {
		if one.condition == ready {
			covered[one.region]++
		}
	}
	rand.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })
	rank := map[*node]int{}
	for _, one := range candidates {
		covered[one.region]++
		if !one.discovered || one.id != one.directory.cached.Nearest {
			rank[one] = covered[one.region]
		}
	}
	slices.SortStableFunc(candidates, func(a, b *node) int { return cmp.Compare(rank[a], rank[b]) })
	return candidates[:min(len(candidates), size)]
}

// nearestNodes returns the node in use and the nearest ready nodes that could replace it. The caller holds n.mu.
func (n *nodes) nearestNodes() map[*node]bool {
	near := map[*node]bool{n.current: true}
	for range spares {
		if next := n.best(func(one *node) bool { return !near[one] && one.condition == ready }); next != nil {
			near[next] = true
		}
	}
	return near
}

// disconnectFarNodes closes the connections that were opened only for a measurement.
func (n *nodes) disconnectFarNodes() {
	n.mu.Lock()
	near := n.nearestNodes()
	busy := map[string]bool{} // keyed by host, because two configured nodes may share a connection
	for _, one := range n.list {
		if near[one] || len(one.flights) > 0 {
			busy[one.url.Host] = true
		}
	}
	far := slices.DeleteFunc(slices.Clone(n.list), func(one *node) bool { return busy[one.url.Host] })
	n.mu.Unlock()
	for _, one := range far {
		one.hangUp()
	}
}

// failOverIfUnready reports whether the node at address is shutting down or stale while another is ready. If so, it switches nodes.
func (n *nodes) failOverIfUnready(ctx context.Context, address *url.URL) bool {
	n.mu.Lock()
	at := slices.IndexFunc(n.list, func(one *node) bool { return one.URL == address.String() })
	if at < 0 || len(n.list) == 1 {
		n.mu.Unlock()
		return false
	}
	from := n.list[at]
	n.mu.Unlock()
	if n.measure(ctx, from) {
		return false
	}
	n.requestScan()
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	other := n.alternative(ctx, from)
	if other == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failOver(from, other)
	return true
}
