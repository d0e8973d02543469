package refresh

import "time"

// The loss of a user's single-use token costs that user one visit to a page. The loss of a shared account's token stops every caller until
// an administrator comes. So the circuit breaker asks for more evidence before it sends such a token than before it sends any other.
// Only an operator's forced refresh skips these rules.

// maxProbeAge is how long a finished probe vouches for the refresh of a shared account.
const maxProbeAge = 2 * time.Second

// mayRiskShared reports whether probes allow the single-use token of a shared account to be sent now. If not, it starts the next probe when
// that is due. The ordinary rules of the breaker apply as well. b.mu is held.
func (b *breaker) mayRiskShared(w turn) bool {
	if time.Since(b.failedAt) < b.pause {
		return false
	}
	p := &b.probe
	hasOwnProbe := !p.started.Before(w.since) && time.Since(p.finished) < maxProbeAge
	if hasOwnProbe && !p.holdsShared() {
		return true
	}
	b.startProbe(w.credential)
	return false
}

// holdsShared reports whether the last probe shows an outage that a shared account must sit out. Unless a proxy has said that the server is
// down, the wait is limited, because a firewall may have begun to block probes and nothing else. The limit counts from the proxy's last
// such response, because in a long outage some probes time out before the proxy responds.
func (p *probeState) holdsShared() bool {
	looksDown := p.result == probeFailed || (p.result == probeInconclusive && p.hasEverPassed)
	return p.isUnavailable || (looksDown && time.Since(latest(p.since, p.lastUnavailable)) < maxPause)
}
