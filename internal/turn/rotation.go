package turn

// Lane is a kind of work. The lanes share the processors' time, so a burst of one kind does not hold up the others.
type Lane int

const (
	// Handshakes is for TLS handshakes, over TCP and QUIC.
	Handshakes Lane = iota
	// Anonymous is for the requests of clients that have not authenticated: pages, OAuth endpoints and refusals.
	Anonymous
	// Calls is for calls, and for the admin API.
	Calls
	// Starts is for the requests with which an MCP client begins: its handshake, streams and lists.
	Starts
	// Steps is for work that has begun: the next part of a large result, or a subrequest.
	Steps
	// Lists is for fetching, comparing and sending merged lists. Each turn causes many steps, so this lane gives way to Steps.
	Lists

	// Reads is for the next bytes of a TCP connection. Thousands of connections can share an address, and so a party. Among Steps, that one
	// party would get too few turns, and its connections would be closed because their answers to pings were not read.
	Reads
	// LaneCount is the number of lanes.
	LaneCount
)

// String returns the lane's label in metrics.
func (l Lane) String() string {
	return [LaneCount]string{"handshakes", "anonymous", "calls", "starts", "steps", "lists", "reads"}[l]
}

const (
	// maxAnonymous bounds the memory of the lane Anonymous. The memory budget does that for callers, and time limits do it for handshakes.
	maxAnonymous = 4096
	// maxHandshakeRun is how many slices in a row Handshakes gets while other lanes have waiters.
	maxHandshakeRun = 5
	// maxListSkips is how many slices in a row Lists leaves to Steps.
	maxListSkips = 7
)

// rotation decides which lane gets the next slice.
type rotation struct {
	lanes        [LaneCount]lane
	last         Lane // of those after Handshakes
	handshakeRun int  // the slices that Handshakes has had in a row
	listSkips    int
}

func newRotation() (r rotation) {
	for i := range r.lanes {
		r.lanes[i].parties = map[string]*party{}
	}
	r.lanes[Handshakes].favorsNewest = true
	r.lanes[Anonymous].favorsNewest = true
	r.lanes[Anonymous].limit = maxAnonymous
	return r
}

func (r *rotation) of(l Lane) *lane { return &r.lanes[l] }

// next returns the next lane that has waiters, or nil if none has.
//
// Handshakes get most slices. A health check or a revocation that connects amid a burst can be recognized only after its handshake,
// and should not also wait for the later work of the clients ahead of it.
func (r *rotation) next() *lane {
	handshakes := r.of(Handshakes)
	if r.handshakeRun == maxHandshakeRun || handshakes.isEmpty() {
		r.handshakeRun = 0
		if l := r.nextForRequests(); l != nil || handshakes.isEmpty() {
			return l
		}
	}
	r.handshakeRun++
	return handshakes
}

func (r *rotation) nextForRequests() *lane {
	for range LaneCount {
		r.last = (r.last + 1) % LaneCount
		if r.last == Handshakes || r.of(r.last).isEmpty() {
			continue
		}
		if r.last == Lists {
			if !r.of(Steps).isEmpty() && r.listSkips < maxListSkips {
				r.listSkips++
				continue
			}
			r.listSkips = 0
		}
		return r.of(r.last)
	}
	return nil
}
