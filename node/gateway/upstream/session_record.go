package upstream

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file keeps a pooled session and its record in the ledger in step.

// maxDescribedCapabilities limits the bytes of an upstream's capabilities in a record, which every node keeps in memory.
const maxDescribedCapabilities = 2 << 10

// recording is the part of a session that concerns its record. It is zero if the session is shared. Any other session has
// an id even while none is recorded, because the upgrade may be finished or sessionState changed while the session is in use.
type recording struct {
	id       string
	instance uint64
	// toolRuns counts the calls that may have run in the session. A session that another node has begun starts with one.
	toolRuns atomic.Int64
	// continuedAt is zero unless another node or process has begun the session.
	continuedAt time.Time
	// isPinged is set if the upstream pings on the session's stream. Such a server ends the session if a ping finds no stream.
	isPinged atomic.Bool
	// isHandedOver is set once another node has continued the session. This copy then only finishes its calls, even if the session returns.
	isHandedOver atomic.Bool
	// hasDeparted is set from StopListening until the client's next request.
	hasDeparted atomic.Bool
	// superseded ends when the client's requests go to another node or session from now on.
	superseded context.Context
	supersede  context.CancelFunc
}

// description is what another node needs to continue a session. It is stored, sealed, in the record.
type description struct {
	ID           string         `json:"id"`
	Cookies      string         `json:"cookies,omitempty"`
	Version      string         `json:"version"`
	Capabilities jsontext.Value `json:"capabilities"`
	// Target, Index and Generation say at which server, and with which account or key, the session began.
	Target     []byte `json:"target"`
	Index      uint64 `json:"index"`
	Generation uint64 `json:"generation,omitempty"`
}

// targetOf returns a digest of the parts of a session's key that its record's id leaves out.
func targetOf(key pipeline.Identity) []byte {
	digest := sha256.Sum256(fmt.Appendf(nil, "%q %d %q", key.Upstream.URL, key.Upstream.CreateIndex, key.Account))
	return digest[:12]
}

func (s *Session) describe() crypto.Secret {
	var capabilities mcp.Object
	room := maxDescribedCapabilities
	for _, m := range mcp.ObjectOrEmpty(s.init.Get("capabilities")) {
		if size := len(m.Name) + len(m.Value); size <= room {
			capabilities = append(capabilities, m)
			room -= size
		}
	}
	mark := s.mark()
	text, _ := json.Marshal(description{ // cannot fail, because the capabilities have been parsed
		ID: s.id, Cookies: s.cookies.current(), Version: s.version, Capabilities: capabilities.JSON(),
		Target: targetOf(s.key), Index: mark.Index, Generation: mark.Generation,
	})
	return crypto.NewSecret(text)
}

// recordID returns the id of the record of the session that a request runs in, or "" if that session is not recorded.
func (c *Client) recordID(req *pipeline.Request) string {
	if req.IsShared {
		return ""
	}
	return c.ledger.TrackedID(req, req.Upstream)
}

// continueRecorded returns the session that the client's record describes. It returns nil if a new one must be opened.
func (o opener) continueRecorded(key pipeline.Identity) (*Session, error) {
	l := o.client.ledger
	record, sealed := l.Continue(o.ctx, o.recordID)
	switch {
	case o.ctx.Err() != nil:
		return nil, context.Cause(o.ctx)
	case l.IsHeldElsewhere(record):
		return nil, ledger.ErrMoved
	case record.State != raftfsm.SessionOpen:
		return nil, nil
	}
	var d description
	err := json.Unmarshal(sealed.Expose(), &d)
	mark := raftfsm.AccountMark{Index: d.Index, Generation: d.Generation}
	if err != nil || string(d.Target) != string(targetOf(key)) || !o.permit.HasSameAccount(mark) || key.Caller == "" {
		l.End(record.ID, record.Instance, raftfsm.SessionLost)
		return nil, nil
	}
	s := o.client.newSession(key, &o.permit.Request().Client, mark)
	s.id = d.ID
	s.version = d.Version
	s.cookies.header = d.Cookies
	s.init = mcp.Object{{Name: "capabilities", Value: d.Capabilities}}
	s.idPrefix = rand.Text() // the upstream may still be working on the requests of the earlier holder
	s.settling.session = s
	s.recording.continuedAt = time.Now()
	s.recording.toolRuns.Store(1)
	s.beginRecording(record.ID, record.Instance)
	s.renewLease(o.permit)
	return s, nil
}

func newInstance() uint64 {
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	return binary.BigEndian.Uint64(random[:]) | 1
}

func (s *Session) beginRecording(id string, instance uint64) {
	s.recording.id = id
	s.recording.instance = instance
	s.client.recorded.add(s)
}

func (s *Session) isContinued() bool { return !s.recording.continuedAt.IsZero() }

// matchesRecord reports whether a session is the one that its client's record names, or may become that.
func (s *Session) matchesRecord(record raftfsm.ServerSession) bool {
	if record.State == raftfsm.SessionOpen {
		return record.Instance == s.recording.instance
	}
	return record.State == 0 || s.recording.toolRuns.Load() == 0
}

// Admit must succeed before the permit's request is sent in s, which is nil at an upstream without sessions. It records a session before
// its first tool call, and refuses a call whose client has yet to learn that an earlier session is lost.
func (c *Client) Admit(ctx context.Context, p *permit.Permit, s *Session) error {
	req := p.Request()
	if !req.Is("tools/call") {
		return nil
	}
	if s == nil || s.recording.id == "" {
		return c.ledger.Admit(ctx, req, c.recordID(req), ledger.Session{})
	}
	r := &s.recording
	if c.ledger.Tracks(req.Upstream) { // a client's session has a record id even if recording was off when it opened
		if err := c.ledger.Admit(ctx, req, r.id, ledger.Session{Instance: r.instance, Describe: s.describe}); err != nil {
			return err
		}
	}
	r.toolRuns.Add(1)
	return nil
}

// noteRefusedCall undoes the count of Admit for a request that the upstream has not processed.
func (s *Session) noteRefusedCall(req *pipeline.Request) {
	if req.Is("tools/call") && s.recording.toolRuns.Add(-1) < 0 { // recordForgotten has come first
		s.recording.toolRuns.Add(1)
	}
}

// recordEnd gives the session's record another state, if this node holds it.
func (s *Session) recordEnd(state raftfsm.ServerSessionState) {
	if s.recording.id != "" && !s.recording.isHandedOver.Load() {
		s.client.ledger.End(s.recording.id, s.recording.instance, state)
	}
}

// recordForgotten notes that the upstream has forgotten the session's state. The client misses nothing if its first call has found that.
func (s *Session) recordForgotten() {
	if s.recording.toolRuns.Swap(0) > 0 {
		s.recordEnd(raftfsm.SessionLost)
	} else {
		s.recordEnd(raftfsm.SessionReported)
	}
}

// recordExpiry notes that the session has been idle for too long. A script is not told of that, so its record is deleted.
func (s *Session) recordExpiry() {
	if s.isOfScript {
		s.recordEnd(0)
	} else {
		s.recordEnd(raftfsm.SessionLost)
	}
}

// recordEnding updates the record of a session that leaves the pool. It reports whether the session must stay open at the upstream,
// because another node uses it or may continue it.
func (s *Session) recordEnding(ending session.Ending) (staysOpen bool) {
	r, l := &s.recording, s.client.ledger
	if r.id == "" {
		return false
	}
	s.client.recorded.remove(s)
	record := l.Find(r.id)
	switch {
	case r.isHandedOver.Load(), record.Instance == r.instance && l.IsHeldElsewhere(record):
		return true
	case ending == session.NodeStopping && !r.hasDeparted.Load() && l.IsCommitted(r.id, r.instance):
		return true
	case ending == session.Expired:
		s.recordExpiry()
	case ending == session.Gone:
		s.recordForgotten()
	default:
		s.recordEnd(raftfsm.SessionLost)
	}
	return false
}

// LetGo stops using the session of a record that now names another holder or another session. Running calls finish.
func (c *Client) LetGo(recordID string) {
	s := c.recorded.find(recordID)
	if s == nil {
		return
	}
	record := c.ledger.Find(recordID)
	isHeldElsewhere := c.ledger.IsHeldElsewhere(record)
	if isHeldElsewhere && record.Instance == s.recording.instance {
		s.recording.isHandedOver.Store(true)
	}
	if isHeldElsewhere || !s.matchesRecord(record) {
		c.sessions.Withdraw(s)
		s.recording.supersede()
	}
}

// Superseded returns a context that ends when the client's requests go to another node or session from then on.
func (s *Session) Superseded() context.Context { return s.recording.superseded }

// PingedSessions returns the last request of each recorded session that would not outlast a gap in its stream.
func (c *Client) PingedSessions() (requests []*pipeline.Request) {
	for _, s := range c.sessions.All() {
		if r := &s.recording; r.isPinged.Load() && !r.isHandedOver.Load() && c.ledger.IsCommitted(r.id, r.instance) && s.stream.isKept() {
			requests = append(requests, s.lease.Load().Request())
		}
	}
	return requests
}

// HasSessionOf reports whether the pool has a session for a record.
func (c *Client) HasSessionOf(recordID string) bool { return c.recorded.find(recordID) != nil }

// NoteOverdue implements session.Held. A client's stream at another node does not know when the session was last called, so it listens
// for as long as the record is open. If only such streams use the session, its record expires first, and they then release it.
func (s *Session) NoteOverdue() {
	if s.recording.id != "" && !s.router.hasExchanges() && s.stream.isOnlyWatched() {
		s.recordExpiry()
	}
}

// isOnlyWatched reports whether the stream's only subscriptions are those with which /mcp follows the session's lists.
func (s *sessionStream) isOnlyWatched() (isWatched bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sub := range s.subscriptionsLocked {
		if len(sub.uris) > 0 || !sub.listener.permit.Request().IsForAggregate() {
			return false
		}
		isWatched = true
	}
	return isWatched
}

// IdleTimeout implements session.Held.
func (s *Session) IdleTimeout() time.Duration { return s.idleTimeout }

// recordedSessions holds the newest pooled session of each record's id. The zero value is ready to use.
type recordedSessions struct {
	mu   sync.Mutex // protects byID
	byID map[string]*Session
}

func (all *recordedSessions) add(s *Session) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byID == nil {
		all.byID = map[string]*Session{}
	}
	all.byID[s.recording.id] = s
}

func (all *recordedSessions) remove(s *Session) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byID[s.recording.id] == s {
		delete(all.byID, s.recording.id)
	}
}

func (all *recordedSessions) find(id string) *Session {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byID[id]
}
