package gossip

import (
	"fmt"

	"github.com/hashicorp/memberlist"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// MaxMessage limits the size of a broadcast, which must fit in a packet together with other messages.
const MaxMessage = 1 << 10

// Broadcast broadcasts a message to all nodes, with no guarantee of delivery. It replaces a queued message of the same name.
func (g *Gossip) Broadcast(name string, message []byte) error {
	if len(message) > MaxMessage {
		return fmt.Errorf("gossip: a message has %d bytes, the limit is %d", len(message), MaxMessage)
	}
	g.broadcasts.QueueBroadcast(broadcast{name, message})
	return nil
}

// broadcast is a queued message.
type broadcast struct {
	name    string
	message []byte
}

var _ memberlist.NamedBroadcast = broadcast{}

// Name implements memberlist.NamedBroadcast.
func (t broadcast) Name() string { return t.name }

// Invalidates implements memberlist.Broadcast.
func (t broadcast) Invalidates(other memberlist.Broadcast) bool {
	o, ok := other.(broadcast)
	return ok && o.name == t.name
}

// Message implements memberlist.Broadcast.
func (t broadcast) Message() []byte { return t.message }

// Finished implements memberlist.Broadcast.
func (broadcast) Finished() {}

// NotifyMsg implements memberlist.Delegate. It copies the message, because memberlist reuses the buffer.
func (d delegate) NotifyMsg(message []byte) {
	if d.g.cfg.OnBroadcast != nil {
		// This runs on memberlist's goroutine, where a panic would end the process.
		_ = task.Try(func() { d.g.cfg.OnBroadcast(append([]byte(nil), message...)) })
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.g.broadcasts.GetBroadcasts(overhead, limit)
}
