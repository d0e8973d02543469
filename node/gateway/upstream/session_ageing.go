package upstream

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
)

// Some servers choose their tools when a session begins, so a list may demand a recent session (pipeline.Request.SessionAfter). The old
// list session is then retired: it finishes its running lists, and its subscriptions move to its successor.

const (
	// pageTimeout is how long a list session is kept for the request for a list's next page.
	pageTimeout = 15 * time.Second
	// replaceTimeout is how long lists wait for a new session, although the old one would answer them.
	replaceTimeout = 10 * time.Second
	// successorTimeout limits the opening of that session, which goes on without the lists.
	successorTimeout = 2 * time.Minute
	// replaceRetryDelay is how long an old list session goes on serving after its upstream has refused a new one.
	replaceRetryDelay = 30 * time.Second
)

// replacing lets concurrent lists share one attempt to replace a session.
type replacing struct {
	mu sync.Mutex // protects the following
	// wait ends with the attempt, or after replaceTimeout. It is nil unless an attempt is running or has succeeded.
	wait     context.Context
	failedAt time.Time
}

// retiredError ends the subscriptions of a retired session.
type retiredError struct{ successor *Session }

func (*retiredError) Error() string { return "the session of this stream was replaced: listen again" }

func (s *Session) isTooOldFor(req *pipeline.Request) bool {
	_, isList := mcp.IsList(req.Method())
	return isList && req.Message.Cursor == "" && s.openedAt.Before(req.SessionAfter) && s.isForLists()
}

// replace opens a successor for a list session, retires s once that is open, and waits up to replaceTimeout for the result. If no
// successor can be opened, s stays in use, because outdated tools are better than none.
func (s *Session) replace(ctx context.Context, p *permit.Permit) {
	r := &s.replacing
	var wait context.Context
	task.Locked(&r.mu, func() {
		if r.wait == nil && time.Since(r.failedAt) >= replaceRetryDelay && s.client.sessions.Retain(s) {
			replacing, endWait := context.WithTimeout(s.ctx, replaceTimeout)
			r.wait = replacing
			own := p.DetachBeside()
			task.Go(func() {
				defer endWait()
				defer s.Release()
				defer own.Close()
				s.openSuccessor(&own.Permit)
			})
		}
		wait = r.wait
	})
	if wait != nil {
		awaitEither(ctx, wait)
	}
}

func (s *Session) openSuccessor(p *permit.Permit) {
	ctx, cancel := context.WithTimeout(p.Context(), successorTimeout)
	defer cancel()
	defer task.AfterDone(s.ctx, cancel)()
	successor, err := task.Get(func() (*Session, error) { return opener{ctx: ctx, client: s.client, permit: p}.handshake(s.key) })
	if err != nil {
		s.replacing.mu.Lock()
		defer s.replacing.mu.Unlock()
		s.replacing.wait, s.replacing.failedAt = nil, time.Now()
		return
	}
	if s.client.sessions.Retire(s, successor) {
		s.stream.endSubscriptions(&retiredError{successor})
	} else {
		successor.Close(session.Ended)
	}
}

// Successor returns the session in which to continue a subscription that has ended with err, or nil. The caller must release it. It opens
// no session, because a watcher may have outlived the access of the caller whose permit it has.
func (c *Client) Successor(err error) *Session {
	if retired, ok := errors.AsType[*retiredError](err); ok && c.sessions.Retain(retired.successor) {
		return retired.successor
	}
	return nil
}

// awaitedPages keeps list sessions in use between the pages of a list, because a cursor may be valid only in the session that issued it.
type awaitedPages struct {
	mu    sync.Mutex // protects byKey
	byKey map[pageKey][]*awaitedPage
}

type pageKey struct {
	session pipeline.Identity
	method  string
	cursor  [sha256.Size]byte
}

type awaitedPage struct {
	session *Session
	client  string
}

func clientOf(req *pipeline.Request) string {
	return req.Caller.Principal() + " " + req.Client.SessionName
}

// AwaitNextPage reserves a list session for the next page, if the exchange's result has one.
func (x *Exchange) AwaitNextPage(result jsontext.Value) {
	s, req := x.Session, x.permit.Request()
	if !req.IsShared || !s.isForLists() || !bytes.Contains(result, []byte(`"nextCursor"`)) {
		return
	}
	cursor, _ := mcp.ObjectOrEmpty(result).Text("nextCursor")
	if cursor != "" && s.client.sessions.Retain(s) {
		s.client.pages.add(pageKey{s.key, req.Method(), sha256.Sum256([]byte(cursor))}, &awaitedPage{s, clientOf(req)})
	}
}

func (a *awaitedPages) add(key pageKey, page *awaitedPage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byKey[key] = append(a.byKey[key], page)
	task.AfterFunc(pageTimeout, func() {
		if s := a.remove(key, func(other *awaitedPage) bool { return other == page }); s != nil {
			s.Release()
		}
	})
}

// take returns the session that has issued a cursor, or nil. The caller must release it.
//
// Two sessions may issue the same cursor, so take prefers the one that served this client's previous page. Failing that, any of them will
// do, because the client may have got that page from another client's fetch.
func (a *awaitedPages) take(p *permit.Permit, cursor string) *Session {
	req := p.Request()
	if cursor == "" || !req.IsShared {
		return nil
	}
	key, client := pageKey{poolKey(req, p.Identity()), req.Method(), sha256.Sum256([]byte(cursor))}, clientOf(req)
	s := a.remove(key, func(page *awaitedPage) bool { return page.client == client })
	if s == nil {
		s = a.remove(key, func(*awaitedPage) bool { return true })
	}
	if s != nil && !p.HasSameAccount(s.mark()) {
		s.Release()
		return nil
	}
	return s
}

// remove removes the newest page that fits, and returns its session or nil.
func (a *awaitedPages) remove(key pageKey, fits func(*awaitedPage) bool) *Session {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, page := range slices.Backward(a.byKey[key]) {
		if fits(page) {
			a.byKey[key] = slices.Delete(a.byKey[key], i, i+1)
			if len(a.byKey[key]) == 0 {
				delete(a.byKey, key)
			}
			return page.session
		}
	}
	return nil
}
