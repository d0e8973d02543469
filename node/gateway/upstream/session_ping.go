package upstream

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// Requested delays are kept in this range.
	minPingDelay, maxPingDelay = 2 * time.Second, 5 * time.Minute
	// A ping that fails is repeated, so that a short outage does not cost the caller's process.
	maxPingFailures, pingRetryDelay = 6, 10 * time.Second
)

// pingDelay returns after how long a response asks for a ping, or 0.
func pingDelay(header http.Header) time.Duration {
	value := header.Get(mcp.HeaderPingAfter)
	if value == "" {
		return 0
	}
	seconds, _ := strconv.ParseUint(value, 10, 16) // an invalid value gets one of the limits
	return min(max(time.Duration(seconds)*time.Second, minPingDelay), maxPingDelay)
}

// PingIfAsked keeps pinging in a client's own session for as long as the responses ask for it and the caller has access. `sallyport host`
// ends a process for which no fresh assertion arrives, and a client without a GET stream causes none between its calls.
func (c *Client) PingIfAsked(req *pipeline.Request, replacement *Session, response http.Header) {
	if !req.Upstream.Assertion.Enabled || !req.Session.IsAtUpstream() {
		return
	}
	s, delay := replacement, pingDelay(response)
	if s == nil {
		s, _ = c.cleanup.passed.Get(relayedSessionKeyOf(req, req.Session))
	}
	if delay == 0 || s == nil || s.IsStateless() || s.isPinging.Swap(true) {
		return
	}
	task.Go(func() {
		defer s.isPinging.Store(false)
		for failures := 0; delay > 0 && failures < maxPingFailures && retry.Sleep(c.cleanup.ctx, delay) == nil; {
			var err error
			if delay, err = s.ping(c.cleanup.ctx); err == nil {
				failures = 0
			} else if failures++; !s.lease.Load().HasEnded() {
				delay = pingRetryDelay
			}
		}
	})
}

// ping returns the delay before the next ping.
func (s *Session) ping(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	own, err := s.lease.Load().Permit(ctx, "ping", nil)
	if err != nil {
		return 0, err
	}
	defer own.Close()
	resp, err := s.client.Do(own.Context(), &own.Permit, s.request(mcp.Quote("sallyport-ping"), "ping", nil))
	if err != nil {
		return 0, err
	}
	defer Discard(resp)
	if resp.StatusCode >= http.StatusInternalServerError {
		return 0, StatusError(resp.StatusCode)
	}
	return pingDelay(resp.Header), nil
}
