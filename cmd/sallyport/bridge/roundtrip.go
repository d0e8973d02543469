package bridge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

var (
	errSilent = errors.New("the node stopped answering")
	errMoved  = errors.New("switched to another node")
)

// request is an HTTP request to the MCP endpoint of whichever node is in use.
type request struct {
	method       string
	header       http.Header
	content      []byte
	silenceLimit time.Duration // how long to keep waiting for a silent node although another node could take the request
	first        *node         // if set, this node is tried before the current one
}

// flight is an HTTP request whose response body has not been closed yet.
type flight struct {
	opensStream  bool // the request is for a GET stream or a subscription
	longLived    bool // that stream is open, so silence is normal
	silenceLimit time.Duration
	trace        connTrace
	cancel       context.CancelCauseFunc
}

// exchange sends a request to one node. It returns an *unsentError if no byte of the request was sent.
func (n *nodes) exchange(ctx context.Context, to *node, r request) (*http.Response, error) {
	// Use a separate context that follows ctx, so that it can be detached later to finish reading the response body (see drain).
	exchange, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	keep := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	opensStream := r.method == http.MethodGet || r.header.Get(mcp.HeaderMethod) == listenMethod
	f := &flight{opensStream: opensStream, silenceLimit: r.silenceLimit, cancel: cancel}
	n.trackRequest(to, f)
	end := func() {
		keep()
		cancel(nil)
		n.untrackRequest(to, f)
	}

	req, err := http.NewRequestWithContext(f.trace.in(exchange), r.method, to.URL, bytes.NewReader(r.content))
	if err != nil {
		end()
		return nil, err
	}
	if len(r.content) == 0 {
		req.Body, req.GetBody = http.NoBody, nil
	}
	req.Header = r.header.Clone()
	if !to.Token.Empty() {
		req.Header.Set("Authorization", "Bearer "+to.Token.ExposeString())
	}
	// Use the transport directly: http.Client would follow redirects and could leak the token.
	resp, err := to.Transport.RoundTrip(req)
	if err != nil {
		if isCancelledByFailover(exchange) {
			err = context.Cause(exchange)
		}
		end()
		if f.trace.noConnection() || noConnection(err) {
			err = &unsentError{err}
		}
		return nil, err
	}
	n.recordResponse(to, f)
	resp.Request = req
	resp.Body = &trackedBody{ReadCloser: resp.Body, ctx: exchange, detach: keep, end: end, markSeen: func() { n.markSeen(to) }}
	compression.Decode(resp, compression.NoLimit)
	return resp, nil
}

// trackRequest registers f as in flight and starts checking that the node stays alive. The time without data from the node is counted from
// the start of its first pending call.
func (n *nodes) trackRequest(to *node, f *flight) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !to.hasPendingCall() {
		to.lastSeen = time.Now()
	}
	to.flights[f] = struct{}{}
	if _, direct := to.Transport.(connections); !direct && len(n.list) == 1 {
		return // do not watch the node: neither reconnecting nor a failover is possible
	}
	if !to.watched && n.ctx.Err() == nil {
		to.watched = true
		n.background.Go(func() { n.watch(to) })
	}
	select {
	case to.callStarted <- struct{}{}:
	default:
	}
}

// recordResponse records that the response headers of f have arrived.
func (n *nodes) recordResponse(by *node, f *flight) {
	n.mu.Lock()
	defer n.mu.Unlock()
	by.lastSeen = time.Now()
	f.longLived = f.opensStream
}

func (n *nodes) untrackRequest(to *node, f *flight) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(to.flights, f)
}

// markSeen records that the node has just been seen alive.
func (n *nodes) markSeen(from *node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	from.lastSeen = time.Now()
}

// hasPendingCall reports whether a request other than a long-lived stream is waiting for the node. The caller holds nodes.mu.
func (n *node) hasPendingCall() bool {
	for f := range n.flights {
		if !f.longLived {
			return true
		}
	}
	return false
}

// trackedBody wraps a response body to record the node's activity and to unregister the request on Close.
type trackedBody struct {
	io.ReadCloser
	ctx      context.Context
	detach   func() bool // stops cancellation by the caller's context; returns false if that has already ended
	end      func()
	markSeen func()
}

func (b *trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.markSeen()
	}
	return n, err
}

func (b *trackedBody) Close() error {
	b.detach()
	defer b.end()
	return b.ReadCloser.Close()
}

// wasFailedOver reports whether the response was cancelled by a failover to another node.
func wasFailedOver(resp *http.Response) bool {
	b, ok := resp.Body.(*trackedBody)
	return ok && isCancelledByFailover(b.ctx)
}

func isCancelledByFailover(exchange context.Context) bool {
	cause := context.Cause(exchange)
	return errors.Is(cause, errSilent) || errors.Is(cause, errMoved)
}

// get fetches a public path from the node, without sending the token.
func (n *node) get(ctx context.Context, path string, limit int64) (*http.Response, []byte, error) {
	at := *n.url
	at.Path = path
	at.RawPath = ""
	at.RawQuery = ""
	at.Fragment = ""
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return nil, nil, err
	}
	resp, err := n.Transport.RoundTrip(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err != nil {
		return nil, nil, err
	}
	if int64(len(body)) > limit {
		return nil, nil, fmt.Errorf("%s is longer than %d bytes", &at, limit)
	}
	return resp, body, nil
}
