package budget

// route is one caller's calls to one upstream.
type route struct {
	caller   Caller
	upstream string // empty for the requests that /mcp answers itself
}

// ledger holds the charges of calls in flight, in bytes. Its maps have no zero entries.
type ledger struct {
	total      int64
	byUpstream map[string]int64
	byCaller   map[Caller]int64
	byRoute    map[route]int64
}

func newLedger() ledger {
	return ledger{byUpstream: map[string]int64{}, byCaller: map[Caller]int64{}, byRoute: map[route]int64{}}
}

// fits reports whether a route may have a further charge, in a budget of the given size.
//
// An upstream may hold three quarters of what the other upstreams leave, so one that hangs spares the others. A caller may hold half of
// what the other callers leave, both of that share and of the whole budget, so a busy agent spares its colleagues.
func (l *ledger) fits(r route, charge, size int64) bool {
	free, atUpstream, own := size-l.total, l.byUpstream[r.upstream], l.byRoute[r]
	upstreamRoom := (free+atUpstream)*3/4 - atUpstream
	switch {
	case charge > upstreamRoom:
		return false
	case own > 0 && own+charge > (upstreamRoom+own)/2: // a caller's only call at an upstream may use all of the room
		return false
	case own+charge <= free/8:
		// Admit a small charge whatever the caller holds elsewhere. Its calls at a hanging upstream can come to exceed its half of the
		// budget as other callers pile up there too, and that must not block its calls to healthy upstreams.
		return true
	}
	ofCaller := l.byCaller[r.caller]
	return ofCaller == 0 || ofCaller+charge <= (free+ofCaller)/2
}

// add changes a route's charges by n bytes, which may be negative.
func (l *ledger) add(r route, n int64) {
	l.total += n
	addTo(l.byUpstream, r.upstream, n)
	addTo(l.byCaller, r.caller, n)
	addTo(l.byRoute, r, n)
}

func addTo[K comparable](sums map[K]int64, key K, n int64) {
	sums[key] += n
	if sums[key] == 0 {
		delete(sums, key)
	}
}
