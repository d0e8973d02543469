package transport

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// If a request and the server's close of an idle HTTP/1.1 connection cross on the wire, the client cannot tell whether the request was
// processed (RFC 9112 section 9.5). A call must not be repeated then, so a connection is avoided around the times at which it may close.
const (
	// commonIdleTimeout is the default of uvicorn, which does not announce it, and of Node.js and Apache.
	commonIdleTimeout = 5 * time.Second
	// shortestIdleTimeout stands for timeout=0, which Node.js announces for anything below a second.
	shortestIdleTimeout = 200 * time.Millisecond
	// marginBeforeClose allows for delays that the measured round trip lacks, such as the way from a proxy to the server.
	marginBeforeClose = time.Second
	// marginAfterClose allows for a late close. Node.js rounds its announcement down, and waits a second longer than its timeout.
	marginAfterClose = 3 * time.Second
)

// errMayBeClosing means that an idle connection was given up before any byte of the request was sent.
var errMayBeClosing = errors.New("the server may be closing the idle connection")

// idleTimer is what the client knows about the server's idle timer of an HTTP/1.1 connection.
type idleTimer struct {
	// The timer starts when the server has written its response. The end of that response arrived between earliest and latest, which differ
	// if the client was slow to read it.
	earliest, latest time.Time
	announced        time.Duration // 0 if the server has announced no timeout
	isStreamed       bool          // the response has no length, so the server may still have been writing after the header
}

// newIdleTimer returns the timer that follows a response whose header has just arrived. The body must be read with readBody.
func newIdleTimer(resp *http.Response, now time.Time) idleTimer {
	return idleTimer{earliest: now, latest: now, announced: parseKeepAlive(resp.Header["Keep-Alive"]), isStreamed: resp.ContentLength < 0}
}

// readBody reads from the response's body. Time spent waiting for a stream is not idle time, but the pauses between reads may be.
func (t *idleTimer) readBody(body io.Reader, p []byte, now func() time.Time) (int, error) {
	var began time.Time
	if t.isStreamed {
		began = now()
	}
	n, err := body.Read(p)
	t.latest = now()
	if t.isStreamed {
		t.earliest = t.earliest.Add(t.latest.Sub(began))
	}
	return n, err
}

// allowsReuse reports whether a request that is written now stays clear of the server's close. A connection that is still open well after
// a timeout is not subject to it: a proxy may have passed on the announcement of the server behind it.
func (t *idleTimer) allowsReuse(now time.Time, roundTrip time.Duration) bool {
	shortest, longest := now.Sub(t.latest), now.Sub(t.earliest)
	isNear := func(timeout time.Duration) bool {
		return longest+roundTrip >= timeout-min(marginBeforeClose, timeout/2) && shortest < timeout+marginAfterClose
	}
	if t.announced > 0 && isNear(t.announced) {
		return false
	}
	return t.announced > commonIdleTimeout || !isNear(commonIdleTimeout)
}

// parseKeepAlive returns the shortest timeout in Keep-Alive headers such as "timeout=5, max=100", or 0 if they have none.
func parseKeepAlive(values []string) (timeout time.Duration) {
	for _, value := range values {
		for parameter := range strings.SplitSeq(value, ",") {
			name, number, _ := strings.Cut(parameter, "=")
			if !strings.EqualFold(strings.TrimSpace(name), "timeout") {
				continue
			}
			seconds, err := strconv.ParseUint(strings.Trim(number, " \t\""), 10, 32)
			found := max(time.Duration(seconds)*time.Second, shortestIdleTimeout)
			if err == nil && (timeout == 0 || found < timeout) {
				timeout = found
			}
		}
	}
	return timeout
}
