package aggregate

import (
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxUses = 100_000
	// sessionEndDelay is how long after use.until the upstream session is certainly gone. The client's stream releases the session at its
	// next check, and the pool then closes it in its next sweep.
	sessionEndDelay = maxCheckInterval + 20*time.Second
)

// clientName names the clients that share their sessions at upstreams.
type clientName struct{ agent, user, id string }

func clientNameOf(req *pipeline.Request) clientName {
	return clientName{req.Caller.Agent.Name, req.Caller.UserID(), req.Client.ID}
}

type useKey struct {
	client   clientName
	upstream string
}

// use describes a client's last call or subscription at an upstream, which may have changed the upstream's lists.
type use struct {
	ended catalog.Moment
	// needsOwnStream is set if no watcher hears the upstream's notifications for this client.
	needsOwnStream bool
	// until is when an upstream session would become idle.
	until catalog.Moment
}

// NoteCall is called when a request has ended. mayHaveSession is true if the client has, or may have, a session of its own at the upstream.
func (a *Aggregate) NoteCall(req *pipeline.Request, mayHaveSession bool) {
	needsOwnStream := mayHaveSession || isPersonal(req.Upstream)
	// A client that searches must find a tool that its call has added, although it does not listen.
	if req.Prefixed && req.IsAboutItem() && (needsOwnStream || usesSearch(req)) {
		a.noteUse(req, req.Upstream, needsOwnStream)
	}
}

// NoteSession is called when any node has recorded a client's session, so that the client's stream follows it there.
func (a *Aggregate) NoteSession(record *raftfsm.ServerSession) {
	a.watchers.wakeClient(clientName{record.Agent, record.User, pipeline.ClientIDOf(record.ID)})
}

func (a *Aggregate) noteUse(req *pipeline.Request, u *raftfsm.Upstream, needsOwnStream bool) {
	a.storeUse(req, u, use{ended: a.catalog.Changes.Now(), needsOwnStream: needsOwnStream}, req.Client.SessionIdleTimeout())
}

// prolongUse is called for a client's list in its own session, which restarts the session's idle timeout.
func (a *Aggregate) prolongUse(req *pipeline.Request, u *raftfsm.Upstream) {
	if last := a.lastUse(req, u); last.needsOwnStream && a.sessionEnd(req, u) == 0 {
		a.storeUse(req, u, last, req.Client.SessionIdleTimeout())
	}
}

func (a *Aggregate) storeUse(req *pipeline.Request, u *raftfsm.Upstream, last use, remaining time.Duration) {
	wasInUse := a.isInUse(req, u)
	last.until = a.catalog.Changes.Now().Add(remaining)
	// Keep the record beyond the idle timeout, so that a stream which opens later still learns that the session has ended.
	a.uses.PutSized(useKey{clientNameOf(req), u.Name}, last, 0, remaining+time.Hour)
	if last.needsOwnStream && !wasInUse {
		a.watchers.wakeClient(clientNameOf(req))
	}
}

func (a *Aggregate) lastUse(req *pipeline.Request, u *raftfsm.Upstream) use {
	last, _ := a.uses.Get(useKey{clientNameOf(req), u.Name})
	return last
}

// isInUse reports whether the client's stream needs a stream of its own to an upstream. That lasts as long as an idle session would.
func (a *Aggregate) isInUse(req *pipeline.Request, u *raftfsm.Upstream) bool {
	last := a.lastUse(req, u)
	return last.needsOwnStream && a.catalog.Changes.Now() < last.until
}

// sessionEnd returns the moment by which the client's idle session in another region was gone, or zero if that is still to come.
func (a *Aggregate) sessionEnd(req *pipeline.Request, u *raftfsm.Upstream) catalog.Moment {
	last := a.lastUse(req, u)
	if end := last.until.Add(sessionEndDelay); last.needsOwnStream && end < a.catalog.Changes.Now() {
		return end
	}
	return 0
}
