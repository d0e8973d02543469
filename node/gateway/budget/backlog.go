package budget

// Flow control stops a sender only when the connection's buffers are full, so even a message that nobody reads takes memory. The backlog
// counts those buffers. Each caller's part is compared with the room that is still free, which leaves some for other callers. As the part
// grows, the caller's uploads no longer wait, then its new calls are refused, and only then are results dropped. That last step needs
// a burst of calls that were all sent before the first results arrived.
const (
	uploadsPerFree = 0.25
	callsPerFree   = 0.5
	resultsPerFree = 4

	// resultBuffers is the flow-control window of a response from an upstream or another node.
	resultBuffers = 256 << 10
	// uploadBuffers is the flow-control window of a request.
	uploadBuffers = 1 << 20
	// maxBacklog keeps unread results from filling the window of 1 GiB that all calls on a connection to an HTTP/2 upstream share.
	maxBacklog = 768 << 20
)

// hasRoomLocked reports whether a caller's backlog may grow by n bytes, if it may be perFree times the room that is then left.
func (b *Budget) hasRoomLocked(u *usage, n int64, perFree float64) bool {
	free := min(b.size(), maxBacklog) - b.backlog.Load() - n
	return free >= 0 && float64(u.backlog) <= perFree*float64(free)
}

func (b *Budget) isBackloggedLocked(u *usage) bool {
	return u.backlog > 0 && !b.hasRoomLocked(u, 0, callsPerFree)
}

// CheckBacklog returns ErrFull if so many of the caller's results are waiting or unread that it must not begin another call.
func (p Payer) CheckBacklog() error {
	b := p.budget
	if b.backlog.Load() == 0 {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if u := b.callers[p.caller]; u != nil && b.isBackloggedLocked(u) {
		b.shedLocked(Refused)
		return ErrFull
	}
	return nil
}

// joinBacklog counts a response that is passed on in parts, until the hold is released.
func (h *Hold) joinBacklog() error {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if h.isReleased {
		return errReleased
	}
	h.openLocked()
	if !b.hasRoomLocked(h.owner, resultBuffers, resultsPerFree) {
		b.shedLocked(Dropped)
		return ErrDropped
	}
	h.setBacklogLocked(resultBuffers)
	return nil
}

func (h *Hold) setBacklogLocked(n int64) {
	h.budget.backlog.Add(n - h.backlog)
	h.owner.backlog += n - h.backlog
	h.backlog = n
}
