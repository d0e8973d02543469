package downstream

import (
	"crypto/rand"
	"strings"
)

const (
	// eventIDSeparator occurs in neither sealed values nor digests.
	eventIDSeparator = "~"
	// gapMark begins the mark of a stream whose client is asked to stay away for long enough to miss a change.
	gapMark = "gap."
)

// eventID is the id of an event on a Stream. A client sends the last one when it reopens the stream, so its contents reach another node,
// and outlast a restart, although no node stores them.
type eventID struct {
	// handler is the id that the stream's handler has last set, if any.
	handler string
	// mark is set in the last event of a stream.
	mark string
	// elicitations holds the ids of the pending elicitations.
	elicitations []string
}

// newMark returns a mark that differs each time. The Go SDK closes its whole session after a few streams that bring no new event id.
func newMark(isGap bool) string {
	nonce := rand.Text()[:8]
	if isGap {
		return gapMark + nonce
	}
	return nonce
}

// parseEventID undoes String, and also accepts a handler's bare id. The parts come from the client, and have not been checked.
func parseEventID(text string) eventID {
	handler, rest, _ := strings.Cut(text, eventIDSeparator)
	parts := strings.SplitN(rest, eventIDSeparator, 1+maxElicitations)
	return eventID{handler: handler, mark: parts[0], elicitations: parts[1:]}
}

// String never returns an empty id, at which clients would keep their previous one.
func (id eventID) String() string {
	return strings.Join(append([]string{id.handler, id.mark}, id.elicitations...), eventIDSeparator)
}
