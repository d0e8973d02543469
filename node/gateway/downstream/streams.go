package downstream

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// These limit the sessions whose elicitations are kept while they have no stream.
const maxUnfinished, unfinishedLifetime = 4096, time.Hour

// StreamKey is a hash of a caller and a session. It reveals neither to the other nodes.
type StreamKey = [sha256.Size]byte

// StreamKeyOf returns the key of the streams of a request's session.
func StreamKeyOf(req *pipeline.Request) StreamKey {
	return sha256.Sum256([]byte(req.Caller.Principal() + "\n" + req.Client.SessionName))
}

// Streams holds the GET streams that legacy clients have open at this node.
type Streams struct {
	state   pipeline.State
	sealer  pipeline.Sealer
	catchUp func(context.Context) error
	// unfinished holds the ids of the elicitations that a closed stream has left, for a client that returns without its last event id.
	unfinished lru.Cache[StreamKey, []string]

	mu   sync.Mutex
	open map[StreamKey][]*Stream // the newest is last
}

// NewStreams returns an empty Streams. catchUp blocks until the local state includes every committed write.
func NewStreams(state pipeline.State, sealer pipeline.Sealer, catchUp func(context.Context) error) *Streams {
	return &Streams{
		state: state, sealer: sealer, catchUp: catchUp, open: map[StreamKey][]*Stream{},
		unfinished: lru.New[StreamKey, []string](lru.Limits{Entries: maxUnfinished, TTL: unfinishedLifetime}),
	}
}

// TakeElicitation has a session's newest stream announce the completion of an elicitation. It returns false if no stream can.
func (all *Streams) TakeElicitation(key StreamKey, id string) bool {
	var newest *Stream
	task.Locked(&all.mu, func() {
		if open := all.open[key]; len(open) > 0 {
			newest = open[len(open)-1]
		}
	})
	return newest != nil && newest.takeElicitation(id)
}

// add registers a stream, and returns the ids of the elicitations that the session's earlier streams have not completed.
func (all *Streams) add(s *Stream) (elicitations []string) {
	key := StreamKeyOf(s.req)
	all.mu.Lock()
	defer all.mu.Unlock()
	elicitations, _ = all.unfinished.Take(key)
	if open := all.open[key]; len(open) > 0 { // its connection may be dead
		elicitations = append(elicitations, open[len(open)-1].elicitations.ids()...)
	}
	all.open[key] = append(all.open[key], s)
	return elicitations
}

func (all *Streams) remove(s *Stream) {
	key := StreamKeyOf(s.req)
	all.mu.Lock()
	defer all.mu.Unlock()
	all.open[key] = slices.DeleteFunc(all.open[key], func(other *Stream) bool { return other == s })
	if len(all.open[key]) == 0 {
		delete(all.open, key)
	}
	if ids := s.elicitations.ids(); len(ids) > 0 {
		all.unfinished.Put(key, ids)
	}
}
