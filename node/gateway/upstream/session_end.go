package upstream

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

const (
	maxConcurrentDeletes = 32
	// stopTimeout is how long a node that stops waits for its DELETE requests.
	stopTimeout = 2 * time.Second
	// passedOverhead estimates the memory for the lease of a session that a client has opened itself.
	passedOverhead = 4 << 10
)

// cleanup ends sessions at upstreams, because many keep a process or a browser for each.
type cleanup struct {
	// passed holds the sessions that clients have opened at upstreams through this node. The gateway ends those only after a revocation,
	// because it cannot tell whether they are in use at another node.
	passed lru.Cache[relayedSessionKey, *Session]
	slots  chan struct{}
	ctx    context.Context
	cancel context.CancelFunc

	mu       sync.Mutex // keeps end from adding to deleting while finish waits
	deleting task.Background
}

type relayedSessionKey struct {
	upstream   pipeline.UpstreamID
	caller, id string
	// cookies are those that the session began with. They tell apart the sessions of replicas that give out the same ids.
	cookies string
}

func newCleanup() *cleanup {
	c := &cleanup{
		passed: lru.New[relayedSessionKey, *Session](lru.Limits{BytesFunc: memlimit.ClientSessions.Bytes}),
		slots:  make(chan struct{}, maxConcurrentDeletes),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// end sends a session's DELETE in the background. If that fails or is not permitted, the upstream's own idle limit ends the session.
func (c *cleanup) end(s *Session) {
	lease := s.lease.Load()
	if lease == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deleting.Go(func() {
		c.slots <- struct{}{}
		defer func() { <-c.slots }()
		ctx, cancel := context.WithTimeout(c.ctx, cleanupTimeout)
		defer cancel()
		if own, err := lease.PermitDelete(ctx); err == nil {
			defer own.Close()
			s.delete(own.Context(), &own.Permit)
		}
	})
}

func (c *cleanup) finish() {
	defer task.AfterFunc(stopTimeout, c.cancel).Stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deleting.Wait()
	c.cancel()
}

func (s *Session) delete(ctx context.Context, p *permit.Permit) {
	// Ignore the result: an upstream may refuse with 405, or may have ended the session already.
	_ = s.post(ctx, p, s.deleteRequest())
}

func (s *Session) deleteRequest() Request {
	return s.Bind(Request{HTTPMethod: http.MethodDelete, Method: "DELETE", Header: http.Header{}})
}

func (s *Session) renewLease(p *permit.Permit) { s.lease.Store(p.Lease(s.lease.Load())) }

// EndSessions ends the sessions that were opened for the request's session, and deletes their records.
func (c *Client) EndSessions(req *pipeline.Request) {
	var recordIDs []string
	for _, s := range c.sessions.OfClient(req.Client.SessionName) {
		recordIDs = append(recordIDs, s.recording.id)
	}
	c.ledger.EndClient(req, recordIDs)
	c.sessions.DropClient(req.Client.SessionName)
}

func relayedSessionKeyOf(req *pipeline.Request, session *pipeline.Session) relayedSessionKey {
	return relayedSessionKey{pipeline.UpstreamOf(req.Upstream), req.Caller.Principal(), session.UpstreamID, session.Cookies}
}

// TrackSession records the use of a session that the client has opened at the upstream, so that EndRevokedSessions can end it. It
// returns the session's cookies, which may be newer than those in the client's session id.
func (c *Client) TrackSession(p *permit.Permit, session *pipeline.Session) *Cookies {
	key := relayedSessionKeyOf(p.Request(), session)
	s, ok := c.cleanup.passed.Get(key)
	if !ok {
		s = &Session{client: c, id: session.UpstreamID, version: session.Version, cookies: Cookies{header: session.Cookies}}
	}
	s.renewLease(p)
	if !ok || session.Cookies != "" { // the newest cookies must last for as long as the session is in use
		c.cleanup.passed.PutSized(key, s, len(s.id)+len(s.version)+2*len(session.Cookies)+passedOverhead, pipeline.SessionMemory)
	}
	return &s.cookies
}

// UntrackSession forgets the request's session, which has ended at the upstream.
func (c *Client) UntrackSession(req *pipeline.Request) {
	c.cleanup.passed.Delete(relayedSessionKeyOf(req, req.Session))
	c.relayedInputs.Delete(req.Client.SessionName)
}

// EndOutdatedSession ends the upstream's session that the gateway has taken over from the request's client, if there is one. That waits
// for the client's DELETE, because calls may still be running in it through other nodes.
func (c *Client) EndOutdatedSession(req *pipeline.Request) {
	if req.Session.Outdated == nil {
		return
	}
	key := relayedSessionKeyOf(req, req.Session.Outdated)
	if s, ok := c.cleanup.passed.Get(key); ok {
		c.cleanup.passed.Delete(key)
		c.cleanup.end(s)
	}
}

// EndRevokedSessions ends the sessions whose last user has lost access, among those that changes may concern. A session in which another
// token's call is running is spared. It also withdraws the pooled sessions of replaced accounts and keys.
func (c *Client) EndRevokedSessions(changes access.Changes) {
	for _, s := range c.sessions.All() {
		lease := s.lease.Load()
		if lease == nil {
			continue
		}
		if lease.HasEndedBy(changes) {
			c.sessions.EndIfIdle(s)
		} else if lease.IsReplacedBy(changes) {
			c.sessions.Withdraw(s)
		}
	}
	passed := map[relayedSessionKey]*Session{}
	c.cleanup.passed.DeleteFunc(func(key relayedSessionKey, s *Session) bool {
		passed[key] = s // evaluate the policies later, without the cache's lock
		return false
	})
	for key, s := range passed {
		if s.lease.Load().HasEndedBy(changes) {
			c.cleanup.passed.Delete(key)
			c.cleanup.end(s)
		}
	}
}
