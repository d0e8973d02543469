// Package ledger records clients' sessions at upstreams in the replicated state, so that a session follows its client to any node, and
// the client is told if the session is lost.
//
// A record is committed after a session's handshake and before its first tool call. It names a holder, to which the other nodes forward
// the client's requests. One holder is needed because servers allow one stream for each session, and send their questions there. A node
// that cannot forward to the holder takes the record over, and continues the same session at the upstream.
//
// The holder decides what becomes of a record:
//
//	(none) ──first tool call──▶ open ──session gone──▶ lost ──tool call refused──▶ reported ──next tool call──▶ open
//
// It decides in memory, as a draft, and writes that draft with a compare-and-set. A call waits for the write of a new session and of a
// report, because those could conflict with a record that this node's replica does not have yet. It also waits for a takeover if the
// session is sealed for another region. Other writes may be late, because a later holder would try the recorded session and find it gone.
// Without a leader, calls go on from the drafts.
package ledger

import (
	"context"
	"encoding/binary"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxRemembered limits each kind of entry that a node keeps in memory.
const maxRemembered = 100_000

// Keyrings gives access to the keyrings that this node holds.
type Keyrings interface {
	Keyring(name string) (*crypto.Keyring, error)
}

// Config holds the dependencies of a Ledger.
type Config struct {
	Node string
	Read func() raftfsm.View
	// Ask sends a Request to the leader.
	Ask  func(context.Context, Request) (Reply, error)
	Keys Keyrings
}

// Ledger is one node's access to the records. It is safe for concurrent use.
type Ledger struct {
	cfg  Config
	wake chan struct{} // signals that a draft is unwritten

	mu        sync.Mutex // protects the following, and the drafts and reports
	drafts    lru.Cache[string, *draft]
	unwritten map[string]*draft
	reports   lru.Cache[string, *report]
	// pinned holds the ids of the clients whose sessions this node keeps without records: see PinIfFlooding.
	pinned     lru.Cache[string, struct{}]
	allowances allowances
}

// New returns a Ledger.
func New(cfg Config) *Ledger {
	remembered := lru.Limits{Entries: maxRemembered, Idle: pipeline.SessionMemory}
	l := &Ledger{
		cfg: cfg, wake: make(chan struct{}, 1), unwritten: map[string]*draft{},
		reports:    lru.New[string, *report](remembered),
		pinned:     lru.New[string, struct{}](remembered),
		allowances: newAllowances(),
	}
	l.drafts = lru.NewWithRelease[string](remembered, l.releaseLocked)
	return l
}

// Tracks reports whether the sessions at an upstream are recorded at present.
func (l *Ledger) Tracks(u *raftfsm.Upstream) bool { return !u.NoSessionState && l.IsInUse() }

// TrackedID returns IDOf, or "" unless the ledger Tracks the upstream.
func (l *Ledger) TrackedID(req *pipeline.Request, u *raftfsm.Upstream) string {
	if !l.Tracks(u) {
		return ""
	}
	return IDOf(req, u)
}

// IDOf returns the id of the record for the session of a request's client at an upstream, or "" if the client has no session of its own.
// It consists of the client's id, a tag of the upstream's name, and a digest of what else keeps a client's sessions apart.
//
// The id depends on neither the upstream's URL nor the account. A change of those ends the session, and the record must outlast that.
func IDOf(req *pipeline.Request, u *raftfsm.Upstream) string {
	if req.Client.ID == "" || u.Name == "" {
		return ""
	}
	headers := req.VisibleCaller(u).Headers
	text := binary.BigEndian.AppendUint64(make([]byte, 0, 256), req.CallerIndex())
	text = append(text, headers[:]...)
	text = append(text, req.Capabilities()...)
	id := append(make([]byte, 0, 64), req.Client.ID...)
	return string(pipeline.AppendTag(pipeline.AppendTag(id, []byte(u.Name)), text))
}

// hasOwnID reports whether a record's id is one that IDOf could return for its caller and upstream.
func hasOwnID(record raftfsm.ServerSession) bool {
	client := pipeline.ClientIDOf(record.ID)
	start := pipeline.AppendTag([]byte(client), []byte(record.Upstream))
	return strings.HasPrefix(client, pipeline.CallerTag(record.Agent, record.User)) && strings.HasPrefix(record.ID, string(start))
}

// IsInUse reports whether the cluster records sessions. It does once every node understands the records.
func (l *Ledger) IsInUse() bool { return l.cfg.Read().Has(raftfsm.FeatureSessionsFollowClients) }

// Find returns a record as this node knows it, including its own unwritten changes. The record has no State if there is none.
func (l *Ledger) Find(id string) raftfsm.ServerSession {
	if id == "" {
		return raftfsm.ServerSession{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.findLocked(id)
}

func (l *Ledger) findLocked(id string) raftfsm.ServerSession {
	view := l.cfg.Read()
	stored, _ := view.ServerSession(id)
	d, isDrafted := l.drafts.Get(id)
	if !isDrafted {
		return stored
	}
	if d.stage != committed && stored.ModifyIndex > d.record.ModifyIndex && stored.Holder != l.cfg.Node {
		l.settleLocked(d, stored, view.Index())
	}
	if d.stage == committed && view.Index() >= d.committedAt && d.flight == nil {
		l.drafts.Delete(id)
		return stored
	}
	return d.record
}

// RecordsOf returns the committed records of the request's client, as Find knows them.
func (l *Ledger) RecordsOf(req *pipeline.Request) (records []raftfsm.ServerSession) {
	if req.Client.ID == "" {
		return nil
	}
	for stored := range l.cfg.Read().ServerSessionsOf(req.Client.ID) {
		if record := l.Find(stored.ID); record.State != 0 {
			records = append(records, record)
		}
	}
	return records
}

// IsHeldElsewhere reports whether a record exists, and another node holds it.
func (l *Ledger) IsHeldElsewhere(record raftfsm.ServerSession) bool {
	return record.State != 0 && record.Holder != l.cfg.Node
}

// Follow calls opened for each session that any node records or takes over, until ctx ends.
func (l *Ledger) Follow(ctx context.Context, opened func(*raftfsm.ServerSession)) {
	seen := l.cfg.Read().Index()
	for ctx.Err() == nil {
		view := l.cfg.Read()
		for record := range view.ServerSessionsOpenedAfter(seen) {
			opened(record)
		}
		seen = view.Index()
		_ = view.WatchServerSessions().Wait(ctx) // the loop checks ctx
	}
}
