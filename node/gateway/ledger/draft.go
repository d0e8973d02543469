package ledger

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// leaderTimeout is how long a write waits for a leader. It covers an election.
	leaderTimeout = 4 * time.Second
	// batchDelay is how long the drafts that no call waits for are collected, and the pause between two attempts to write them.
	batchDelay = time.Second
	// maxBatchBytes limits the descriptions in one Request.
	maxBatchBytes = 256 << 10
)

// stage says how far a draft is from the replicated state.
type stage int

const (
	unwritten stage = iota
	// refused means that the leader does not accept the draft's token. The client's next call brings another.
	refused
	// private is the stage of a pinned client's drafts, which are never written.
	private
	// committed means that the draft is the leader's record, and stands in until the local replica has it.
	committed
)

// draft is a record as this node has decided it.
type draft struct {
	// record has the ModifyIndex of the committed record that it replaces.
	record      raftfsm.ServerSession
	stage       stage
	committedAt uint64 // a log index

	// description is set if the record's session has not been committed yet, and hasRunTool if a call has nevertheless been sent in it.
	description crypto.Secret
	hasRunTool  bool
	// token proves the caller to the leader. It is nil if this node only ends a session that it holds.
	token *identity.ForwardedToken

	flight  chan struct{} // closed when the running write has ended, or nil if none is running
	awaited chan struct{} // the same for the write that calls must wait for
}

// noteCallLocked is called for a tool call that is sent although its session's draft is not committed.
func (l *Ledger) noteCallLocked(d *draft, req *pipeline.Request) {
	d.hasRunTool = d.hasRunTool || !d.description.Empty()
	d.token = new(identity.NewForwardedToken(req.Client.Header, req.Client.Audience))
	if d.stage == refused {
		l.scheduleLocked(d)
	}
}

// draftLocked makes record the draft of a request's client, with this node as its holder.
func (l *Ledger) draftLocked(req *pipeline.Request, id string, record raftfsm.ServerSession) *draft {
	record.ID = id
	record.Agent = req.Caller.Agent.Name
	record.User = req.Caller.UserID()
	record.Upstream = req.Upstream.Name
	record.Holder = l.cfg.Node
	d := l.changeLocked(record)
	d.token = new(identity.NewForwardedToken(req.Client.Header, req.Client.Audience))
	if record.State == raftfsm.SessionReported {
		d.hasRunTool = false
	}
	return d
}

// changeLocked replaces the content of a draft, and arranges for its write.
func (l *Ledger) changeLocked(record raftfsm.ServerSession) *draft {
	d := l.drafts.GetOrPut(record.ID, func() *draft { return new(draft) })
	if record.Instance != d.record.Instance {
		d.description = crypto.Secret{}
	}
	d.record = record
	d.record.Time = time.Now().UnixMilli()
	if record.ModifyIndex == 0 && l.isPinnedLocked(pipeline.ClientIDOf(record.ID)) {
		d.stage = private
		delete(l.unwritten, record.ID)
		return d
	}
	l.scheduleLocked(d)
	return d
}

func (l *Ledger) scheduleLocked(d *draft) {
	d.stage = unwritten
	l.unwritten[d.record.ID] = d
	l.signal()
}

func (l *Ledger) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// releaseLocked is called for each draft that this node forgets. A pinned client's draft is the only trace of its session, so the pin
// goes with it, and the client's sessions count as lost.
func (l *Ledger) releaseLocked(d *draft) {
	delete(l.unwritten, d.record.ID)
	if d.stage == private {
		l.pinned.Delete(pipeline.ClientIDOf(d.record.ID))
	}
}

// settleLocked compares a draft with the record that was committed at a log index. present has no State if there was none.
func (l *Ledger) settleLocked(d *draft, present raftfsm.ServerSession, index uint64) {
	own := d.record
	isRival := l.IsHeldElsewhere(present)
	isWritten := !isRival && present.State == own.State && present.Instance == own.Instance
	// The leader needs a token to create a record, and a description unless it has the session.
	lacksToken := present.State == 0 && d.token == nil
	lacksDescription := own.State == raftfsm.SessionOpen && d.description.Empty() && present.Instance != own.Instance
	// Tools have run in two sessions of one client, so neither has the state that the client expects.
	isSplit := isRival && d.hasRunTool && d.stage != private && present.State != raftfsm.SessionLost && present.Instance != own.Instance
	switch {
	case isSplit:
		own.ModifyIndex = present.ModifyIndex
		l.changeLocked(ended(own, raftfsm.SessionLost))
	case isWritten, isRival, lacksToken, lacksDescription:
		present.ID = own.ID
		*d = draft{record: present, stage: committed, committedAt: index, flight: d.flight, awaited: d.awaited}
		delete(l.unwritten, own.ID)
		if isRival {
			l.reports.Delete(own.ID)
		}
	default: // an earlier draft was written, or the record was deleted
		d.record.ModifyIndex = present.ModifyIndex
	}
}

// awaitWriteLocked writes a draft at once. It returns a channel that is closed when the draft has been settled, or must be written later.
func (l *Ledger) awaitWriteLocked(d *draft) <-chan struct{} {
	done, id := make(chan struct{}), d.record.ID
	d.awaited = done
	task.Go(func() {
		defer close(done)
		defer task.Locked(&l.mu, func() { d.awaited = nil })
		ctx, cancel := context.WithTimeout(context.Background(), leaderTimeout)
		defer cancel()
		for l.awaitFlight(ctx, id) {
			var batch []sending
			var isWriting bool
			task.Locked(&l.mu, func() {
				isWriting = d.flight != nil
				batch = l.takeLocked(d)
			})
			if !isWriting && (batch == nil || l.send(ctx, batch) != nil) {
				return
			}
		}
	})
	return done
}

// startWriteLocked writes a draft at once, in the background.
func (l *Ledger) startWriteLocked(d *draft) {
	if batch := l.takeLocked(d); batch != nil {
		task.Go(func() { _ = l.send(context.Background(), batch) }) // after a failure, Run writes the draft
	}
}

// awaitFlight waits for the running write of a record, if there is one. It returns false if ctx has ended.
func (l *Ledger) awaitFlight(ctx context.Context, id string) bool {
	var flight chan struct{}
	task.Locked(&l.mu, func() {
		if d, ok := l.drafts.Get(id); ok {
			flight = d.flight
		}
	})
	if flight != nil {
		select {
		case <-flight:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// sending is a draft, and the content with which it is on its way to the leader.
type sending struct {
	draft *draft
	write Write
}

// takeLocked begins the write of as many of the drafts as fit into one Request, and as their callers' allowances permit.
func (l *Ledger) takeLocked(drafts ...*draft) (batch []sending) {
	size := 0
	for _, d := range drafts {
		if len(batch) == raftfsm.MaxServerSessionWrites || size > maxBatchBytes {
			break
		}
		write := Write{Record: d.record, Description: d.description.Expose(), Token: d.token}
		write.Record.Sealed = nil
		isDue := d.stage == unwritten && d.flight == nil
		if !isDue || (d.token != nil && !l.allowances.takeWrite("", write, writesPerMinute)) {
			continue
		}
		d.flight = make(chan struct{})
		batch = append(batch, sending{d, write})
		size += write.size()
	}
	return batch
}

// send writes a batch, and settles its drafts with the leader's reply.
func (l *Ledger) send(ctx context.Context, batch []sending) (err error) {
	var reply Reply
	defer task.Locked(&l.mu, func() {
		for i, s := range batch {
			close(s.draft.flight)
			s.draft.flight = nil
			if i < len(reply.Results) && s.draft.stage == unwritten {
				l.applyResultLocked(s, reply.Results[i], reply.Index)
			}
		}
	})
	request := Request{Index: l.cfg.Read().Index()}
	for _, s := range batch {
		request.Writes = append(request.Writes, s.write)
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	reply, err = l.cfg.Ask(ctx, request)
	for isLeaderChange(err) && retry.Sleep(ctx, 100*time.Millisecond) == nil {
		reply, err = l.cfg.Ask(ctx, request)
	}
	return err
}

func (l *Ledger) applyResultLocked(s sending, result Result, index uint64) {
	switch {
	case !result.IsRefused:
		l.settleLocked(s.draft, result.Present, index)
	case s.draft.token == s.write.Token:
		s.draft.stage = refused
		delete(l.unwritten, s.draft.record.ID)
	}
}

func isLeaderChange(err error) bool {
	return errors.Is(err, cluster.ErrUnknownOutcome) || errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, cluster.ErrStale)
}

// Run writes the drafts that no call waits for, in batches, until ctx ends. It sleeps while there are none.
func (l *Ledger) Run(ctx context.Context) {
	for {
		select {
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		if retry.Sleep(ctx, batchDelay) == nil && !l.Flush(ctx) {
			l.signal()
		}
	}
}

// Flush writes one batch of drafts, and reports whether no draft is left.
func (l *Ledger) Flush(ctx context.Context) (isDone bool) {
	var batch []sending
	task.Locked(&l.mu, func() { batch = l.takeLocked(slices.Collect(maps.Values(l.unwritten))...) })
	if batch != nil {
		_ = l.send(ctx, batch) // the drafts stay unwritten
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unwritten) == 0
}
