package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	minBackoff     = time.Second
	maxBackoff     = 30 * time.Second
	failoverJitter = 100 * time.Millisecond
	maxResumes     = 5 // consecutive attempts to resume one request's stream

	// Bounds on the retry delay that a server may request.
	minRetry = 100 * time.Millisecond
	maxRetry = 10 * time.Minute
)

// listen keeps open the GET stream that carries server-initiated messages in MCP revisions before 2026-07-28. The stream is optional: the
// session continues if it cannot be opened.
func (r *relay) listen(ctx context.Context, state sessionState) {
	var at cursor
	opened, wasForbidden := false, false
	for failures := 0; ctx.Err() == nil; failures++ {
		if failures > 0 && retry.Sleep(ctx, at.reopenDelay(failures)) != nil {
			return
		}
		resp, err := r.openStream(ctx, state, at.lastID)
		if err != nil {
			r.log.Warn("cannot open the stream for server messages; retrying", "error", err)
			continue
		}
		if lost, _ := state.isLostIn(resp, nil); lost && opened {
			drain(resp)
			if _, err := r.session.reopen(ctx, state); err != nil && ctx.Err() == nil {
				r.log.Warn("the session has expired and could not be replaced", "error", err)
			}
			return // the new session starts its own GET stream
		}
		opened = opened || resp.StatusCode == http.StatusOK
		at.progressed = false
		err = readResponse(resp, &at, func(m message) bool {
			r.forwardToClient(m)
			return false
		})
		_ = resp.Body.Close()
		switch {
		case resp.StatusCode == http.StatusMethodNotAllowed:
			return // the server offers no GET stream
		case errors.Is(err, errNoResponse), isTransient(resp):
			r.log.Debug("the stream for server messages ended; reopening it", "error", err)
		case resp.StatusCode == http.StatusForbidden: // an operator can lift a suspension or an emergency stop
			if !wasForbidden {
				r.log.Warn("the stream for server messages was refused; asking again later", "error", err)
			}
		default:
			r.log.Warn("continuing without a stream for server messages", "error", err)
			return
		}
		wasForbidden = resp.StatusCode == http.StatusForbidden
		if at.progressed {
			failures = 0
		}
		if at.broken { // the gateway names a long delay for this case, but only for clients that soon give up
			at.retry = 0
		}
		// A node that stops asks its clients to wait until it is back, but another node can serve the stream now.
		if at.retry > minBackoff && r.nodes.failOverIfUnready(ctx, resp.Request.URL) {
			at.failedOver = true
		}
	}
}

// resume reopens the response stream of a request after the last event received. failures counts the consecutive failures so far.
func (r *relay) resume(ctx context.Context, state sessionState, at *cursor, failures int) (*http.Response, error) {
	for ; ; failures++ {
		if err := retry.Sleep(ctx, at.reopenDelay(failures)); err != nil {
			return nil, err
		}
		at.progressed = false
		resp, err := r.openStream(ctx, state, at.lastID)
		if err == nil && resp.StatusCode == http.StatusOK {
			return resp, nil
		}
		again := failures < maxResumes
		if err == nil {
			again = again && isTransient(resp)
			err = fmt.Errorf("the attempt to resume returned %s", resp.Status)
			drain(resp)
		}
		if !again {
			return nil, err
		}
		r.log.Warn("cannot resume a broken stream; retrying", "error", err)
	}
}

// isTransient reports whether the HTTP status suggests that a retry may succeed.
func isTransient(resp *http.Response) bool {
	return resp.StatusCode/100 == 5 || resp.StatusCode == http.StatusTooManyRequests
}

func (r *relay) openStream(ctx context.Context, state sessionState, lastID string) (*http.Response, error) {
	header := state.addHeaders(http.Header{"Accept": {"text/event-stream"}})
	if lastID != "" {
		header.Set(mcp.HeaderLastEvent, lastID)
	}
	return r.nodes.send(ctx, request{method: http.MethodGet, header: header})
}

// backoff returns the delay after this many consecutive failures. The first retry uses the delay that the server asked for, if any. Later
// ones back off exponentially with jitter, but never wait less than that delay.
func backoff(failures int, asked time.Duration) time.Duration {
	if failures <= 1 && asked > 0 {
		return asked
	}
	return max(asked, retry.Delay(minBackoff, maxBackoff, failures))
}
