package ledger

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file has the decisions of a record's holder.

// renewAfter is the age at which a call writes its session's record again, so that the record is not purged.
const renewAfter = 24 * time.Hour

// ErrMoved means that the client's session is not the one in which a request was about to be sent. Nothing of the request has been sent,
// and it must be routed again.
var ErrMoved = errors.New("another node or session has taken the client's calls over")

// Session describes the session in which a tool call is about to run. The zero Session stands for an upstream that keeps none.
type Session struct {
	// Instance is a random number other than zero, which the session keeps at every node.
	Instance uint64
	// Describe returns what another node needs to continue the session.
	Describe func() crypto.Secret
}

// Admit must succeed before a tool call is sent. It records a new session, and refuses the call if the client has yet to learn of a loss.
func (l *Ledger) Admit(ctx context.Context, req *pipeline.Request, id string, s Session) error {
	if id == "" {
		return nil
	}
	for {
		written, err := l.decide(req, id, s)
		if written == nil {
			return err
		}
		select {
		case <-written:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// decide is one round of Admit. If it returns a channel, another round follows when that is closed.
func (l *Ledger) decide(req *pipeline.Request, id string, s Session) (written <-chan struct{}, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	record := l.findLocked(id)
	d, isDrafted := l.drafts.Get(id)
	switch {
	case isDrafted && d.awaited != nil:
		return d.awaited, nil
	case l.IsHeldElsewhere(record):
		return nil, ErrMoved
	case l.hasUnreportedLossLocked(req, record, s):
		l.reports.Put(id, new(report))
		return l.awaitWriteLocked(l.draftLocked(req, id, ended(record, raftfsm.SessionReported))), nil
	case l.refusesLocked(req, id):
		return nil, lossReport(req)
	case s.Instance == 0:
		return nil, nil
	case record.State != raftfsm.SessionOpen:
		record.State = raftfsm.SessionOpen
		record.Instance = s.Instance
		d := l.draftLocked(req, id, record)
		d.description = s.Describe()
		return l.awaitWriteLocked(d), nil
	case record.Instance != s.Instance:
		return nil, ErrMoved
	case time.Since(time.UnixMilli(record.Time)) > renewAfter:
		l.draftLocked(req, id, record)
	case isDrafted && d.stage != committed:
		l.noteCallLocked(d, req)
	}
	return nil, nil
}

// hasUnreportedLossLocked reports whether a tool may have run in a session that is gone, without the client's knowing.
func (l *Ledger) hasUnreportedLossLocked(req *pipeline.Request, record raftfsm.ServerSession, s Session) bool {
	switch record.State {
	case raftfsm.SessionOpen:
		return s.Instance == 0 // the upstream has been replaced by one without sessions
	case raftfsm.SessionLost:
		wouldHaveExpired := req.Client.IsScript && time.Since(time.UnixMilli(record.Time)) > req.Client.SessionIdleTimeout()
		return !wouldHaveExpired
	case raftfsm.SessionReported:
		return false
	}
	// Two kinds of session have no record, so a tool may have run in them: the one that a client opens at the upstream itself, and those of
	// a pinned client.
	if req.Session.IsAtUpstream() || (req.Session != nil && req.Session.Outdated != nil) {
		return true
	}
	return s.Instance != 0 && l.HomeOf(req) != "" && !l.isPinnedLocked(req.Client.ID)
}

// ended returns a record without its session.
func ended(record raftfsm.ServerSession, state raftfsm.ServerSessionState) raftfsm.ServerSession {
	record.State = state
	record.Instance = 0
	record.Region = ""
	record.Sealed = nil
	return record
}

// TakeOver makes this node the holder of a record. It does not wait for the write, because two nodes that continue the same session for
// a moment do not disturb its state.
func (l *Ledger) TakeOver(req *pipeline.Request, id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if record := l.findLocked(id); l.IsHeldElsewhere(record) {
		l.startWriteLocked(l.draftLocked(req, id, record))
	}
}

// Continue returns the description of a record's open session. The secret is empty if there is none, or if this node cannot open it.
func (l *Ledger) Continue(ctx context.Context, id string) (record raftfsm.ServerSession, description crypto.Secret) {
	record = l.Find(id)
	if record.State != raftfsm.SessionOpen {
		return record, crypto.Secret{}
	}
	if description, err := open(l.cfg.Keys, record); err == nil {
		return record, description
	}
	l.awaitFlight(ctx, id) // the write of a takeover has the leader seal the session for this node's region
	record = l.Find(id)
	description, _ = open(l.cfg.Keys, record)
	return record, description
}

func open(keys Keyrings, record raftfsm.ServerSession) (crypto.Secret, error) {
	value := record.SealedValue()
	keyring, err := keys.Keyring(value.Keyring)
	if err != nil {
		return crypto.Secret{}, err
	}
	return keyring.Open(value.Sealed, value.Binding)
}

// End changes the state of a record, if this node holds it and instance is its session. The state 0 deletes the record.
func (l *Ledger) End(id string, instance uint64, state raftfsm.ServerSessionState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if record := l.findLocked(id); record.Holder == l.cfg.Node && record.State == raftfsm.SessionOpen && record.Instance == instance {
		l.changeLocked(ended(record, state))
	}
}

// EndClient deletes the records that this node holds for a client that has ended its session. pooled names the records of the client's
// sessions in this node's pool, which may not be committed.
func (l *Ledger) EndClient(req *pipeline.Request, pooled []string) {
	ids := pooled
	for _, record := range l.RecordsOf(req) {
		ids = append(ids, record.ID)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		record := l.findLocked(id)
		if d, isDrafted := l.drafts.Get(id); isDrafted && d.stage == private {
			l.drafts.Delete(id)
		} else if record.Holder == l.cfg.Node && record.State != 0 {
			l.changeLocked(ended(record, 0))
		}
		l.reports.Delete(id)
	}
	l.pinned.Delete(req.Client.ID)
}

// IsCommitted reports whether other nodes can continue the session of a record.
func (l *Ledger) IsCommitted(id string, instance uint64) bool {
	record := l.Find(id)
	return record.Instance == instance && record.Sealed != nil
}
