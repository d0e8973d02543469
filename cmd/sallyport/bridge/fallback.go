package bridge

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

// If no node answers over HTTP/3, the client's network may have begun to drop UDP, as many VPNs do. The relay then tests TCP to the silent
// node. If that works while the connection stays silent, later requests use TCP. The requests that are stranded on the old connection wait
// for as long as they would for any silent node, because UDP may return. Only those that are idempotent are then sent again.

// tcpTestTimeout allows for the handshakes over a slow VPN.
const tcpTestTimeout = 5 * time.Second

// startTCPTest tests TCP to a node whose HTTP/3 connection has been silent since lastSeen, unless such a test is running. The test runs in
// the background, so that it cannot delay a failover.
func (n *nodes) startTCPTest(silent *node, lastSeen time.Time, pingTimeout time.Duration) {
	direct, ok := silent.Transport.(connections)
	if !ok {
		return
	}
	if _, usesHTTP3 := direct.RTT(silent.url.Host); !usesHTTP3 || silent.isTestingTCP.Swap(true) {
		return
	}
	n.background.Go(func() {
		defer silent.isTestingTCP.Store(false)
		if n.answersOnlyOverTCP(silent, direct, pingTimeout) {
			n.switchToTCP(silent, direct, lastSeen)
		}
	})
}

// answersOnlyOverTCP pings once more after TCP has worked, because the end of an outage or of a pause would look the same for a moment.
func (n *nodes) answersOnlyOverTCP(silent *node, direct connections, pingTimeout time.Duration) bool {
	asking, cancel := context.WithTimeout(transport.OverTCP(n.ctx), tcpTestTimeout)
	defer cancel()
	if resp, _, err := silent.get(asking, "/healthz", maxHealthBody); err != nil || resp.StatusCode != http.StatusOK {
		return false
	}
	pinging, cancel := context.WithTimeout(n.ctx, pingTimeout)
	defer cancel()
	return direct.Ping(pinging, silent.url.Host) != nil && n.ctx.Err() == nil
}

func (n *nodes) switchToTCP(to *node, direct connections, lastSeen time.Time) {
	conn := direct.SwitchToTCP(to.url.Host)
	if conn == nil {
		return
	}
	var stranded []*flight
	task.Locked(&n.mu, func() { stranded = slices.Collect(maps.Keys(to.flights)) })
	n.log.Warn("node stopped answering over UDP: using TCP", "url", to.URL)
	n.background.Go(func() { n.watchStranded(to, conn, stranded, lastSeen) })
	n.requestScan()
}

// watchStranded cancels each stranded request once conn has been silent for that request's limit, and closes conn after the last request.
// The node's own lastSeen cannot tell that, because responses over TCP renew it.
func (n *nodes) watchStranded(to *node, conn *transport.StrandedConn, stranded []*flight, lastSeen time.Time) {
	defer conn.Close()
	for {
		stranded = n.cancelOverdue(to, stranded, time.Since(lastSeen))
		if len(stranded) == 0 {
			return
		}
		shortestLimit := stranded[0].silenceLimit
		for _, f := range stranded {
			shortestLimit = min(shortestLimit, f.silenceLimit)
		}
		pinging, cancel := context.WithDeadline(n.ctx, lastSeen.Add(shortestLimit))
		if conn.Ping(pinging) == nil {
			lastSeen = time.Now()
		}
		cancel()
		if retry.Sleep(n.ctx, callSilence) != nil {
			return
		}
	}
}

// cancelOverdue cancels the requests whose silenceLimit has passed, and returns those that are still waiting.
func (n *nodes) cancelOverdue(to *node, flights []*flight, silence time.Duration) (waiting []*flight) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, f := range flights {
		if _, isRunning := to.flights[f]; !isRunning {
			continue
		}
		if silence >= f.silenceLimit {
			f.cancel(errSilent)
		} else {
			waiting = append(waiting, f)
		}
	}
	return waiting
}
