package upstream

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// The pause between two rounds of updates grows in this range, because some servers end each GET stream at once.
const minGapPause, maxGapPause = time.Second, 5 * time.Minute

// gapUpdates paces the updates that subscribers get after a gap in the GET stream, in which any resource may have changed. It belongs to
// the session, so that an update that is owed outlasts the restart of a client's stream.
type gapUpdates struct {
	timer      *time.Timer // set while updates are owed
	rounds     int         // since the stream was last steady
	pauseUntil time.Time
}

// endGapLocked is called when the GET stream has opened, and tells the subscribers that they may have missed changes. It skips
// subscriptions that are not acknowledged yet, which have been promised nothing so far.
func (s *sessionStream) endGapLocked() {
	owesUpdates := s.session.hasOneClient() && len(s.session.resources.requestedURIs()) > 0 // the client may be between two streams
	for sub := range s.subscriptionsLocked {
		if !sub.isAcknowledged.Load() {
			continue
		}
		owesUpdates = owesUpdates || len(sub.uris) > 0
		// A repeated acknowledgement tells /mcp of the gap. Only its subrequests get one, because MCP allows a client just the first.
		if sub.listener.permit.Request().IsForAggregate() {
			signal(sub.gapEnded)
		}
	}
	if owesUpdates && s.gaps.timer == nil {
		s.gaps.timer = task.AfterFunc(max(time.Until(s.gaps.pauseUntil), 0), s.sendGapUpdates)
	}
}

func (s *sessionStream) sendGapUpdates() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gaps.timer = nil
	if time.Since(s.gaps.pauseUntil) > maxGapPause {
		s.gaps.rounds = 0
	}
	s.gaps.rounds++
	s.gaps.pauseUntil = time.Now().Add(retry.Delay(minGapPause, maxGapPause, s.gaps.rounds))
	hasSubscriber := false
	for sub := range s.subscriptionsLocked {
		hasSubscriber = true
		signal(sub.updatesDue)
	}
	if !hasSubscriber {
		for _, uri := range s.session.resources.requestedURIs() {
			s.session.resources.noteMissed(uri)
		}
	}
}
