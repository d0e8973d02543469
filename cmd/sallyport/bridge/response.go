package bridge

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const (
	maxErrorBody = 64 << 10 // bytes read of an HTTP error body
	maxDetail    = 500      // runes of an error body that are shown to the client

	drainTimeout     = 2 * time.Second
	errorBodyTimeout = 10 * time.Second // limits the wait for an HTTP error body
)

// cursor is the position in an event stream from which the stream can be resumed.
type cursor struct {
	lastID     string
	retry      time.Duration // the server's SSE retry field; zero if it sent none
	progressed bool          // an event has arrived since the stream was opened
	broken     bool          // the stream ended with a connection error, not a clean close
	failedOver bool          // the stream was cancelled to fail over to another node
}

// reopenDelay returns the delay before the stream is reopened after this many consecutive failures.
func (at *cursor) reopenDelay(failures int) time.Duration {
	if at.failedOver {
		at.failedOver, at.retry = false, 0 // the old node's retry delay does not apply to the new node
		return rand.N(failoverJitter)      // all clients of a dead node fail over at once, so spread them out
	}
	return backoff(failures, at.retry)
}

var errNoResponse = errors.New("the stream ended before the response")

// readResponse passes the JSON-RPC messages in an HTTP response to each, until each returns true to mark the final one. It returns
// errNoResponse if an event stream ends earlier, and a *failure for any other unusable response.
func readResponse(resp *http.Response, at *cursor, each func(message) bool) error {
	if resp.StatusCode/100 == 2 && mediaType(resp) == "text/event-stream" {
		return readStream(resp, at, each)
	}
	limit := maxMessage
	if mediaType(resp) != "application/json" {
		limit = maxErrorBody
	}
	succeeded := resp.StatusCode/100 == 2
	if !succeeded {
		// Do not wait indefinitely for the rest of an error body.
		deadline := time.AfterFunc(errorBodyTimeout, func() { _ = resp.Body.Close() })
		defer deadline.Stop()
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit)+1))
	if err != nil && succeeded {
		return brokenConnection("the response from %s was cut off (%v)", resp.Request.URL, err)
	}
	if len(body) > limit && succeeded {
		return unknownOutcome("the response from %s is longer than %d bytes", resp.Request.URL, limit)
	}
	if m, err := parseMessage(body); err == nil && m.Kind == mcp.Response && each(m) {
		return nil
	}
	return httpFailure(resp, body)
}

// readStream passes the JSON-RPC messages of an event stream to each, until each returns true. If the stream ends first, for any reason, it
// returns errNoResponse, because only the caller knows whether the stream can be resumed.
func readStream(resp *http.Response, at *cursor, each func(message) bool) error {
	at.broken, at.failedOver = false, false
	events := mcp.NewEventReader(resp.Body, maxMessage)
	for {
		event, err := events.Next()
		if errors.Is(err, mcp.ErrEventSize) {
			return unknownOutcome("%s sent an event longer than %d bytes", resp.Request.URL, maxMessage)
		}
		if err != nil {
			at.broken = !errors.Is(err, io.EOF) && !errors.Is(err, mcp.ErrEventCut)
			at.failedOver = wasFailedOver(resp)
			return errNoResponse
		}
		at.progressed = true
		if event.HasID && isValidHeaderValue(event.ID) {
			at.lastID = event.ID
		}
		if ms, err := strconv.ParseUint(event.Retry, 10, 31); err == nil {
			at.retry = min(max(time.Duration(ms)*time.Millisecond, minRetry), maxRetry)
		}
		// The first event of a resumable stream only carries an id.
		if !event.IsMessage() {
			continue
		}
		m, err := parseMessage(event.Data)
		if err != nil {
			return unknownOutcome("%s sent an event that is not an MCP message: %v", resp.Request.URL, err)
		}
		if each(m) {
			return nil
		}
	}
}

// drain briefly reads the rest of a response body, even if the request's context ends now. Closing a stream early looks like a cancellation
// to the server and prevents reuse of the connection. If the request was already cancelled, drain only closes the body.
func drain(resp *http.Response) {
	if b, ok := resp.Body.(*trackedBody); ok && !b.detach() {
		_ = b.Close()
		return
	}
	deadline := time.AfterFunc(drainTimeout, func() { _ = resp.Body.Close() })
	defer deadline.Stop()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxErrorBody))
	_ = resp.Body.Close()
}

// peek returns the start of an error body without consuming it.
func peek(resp *http.Response) []byte {
	const enough = 4 << 10
	body := &resp.Body
	if tracked, ok := resp.Body.(*trackedBody); ok { // it stays outermost, where drain looks for it
		body = &tracked.ReadCloser
	}
	rest := *body
	deadline := time.AfterFunc(errorBodyTimeout, func() { _ = rest.Close() })
	defer deadline.Stop()
	start, _ := io.ReadAll(io.LimitReader(resp.Body, enough)) // the next Read returns the error again
	*body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), rest), rest}
	return start
}

// httpFailure describes an HTTP response that contains no JSON-RPC response.
func httpFailure(resp *http.Response, body []byte) *failure {
	url := resp.Request.URL.String()
	token, hasToken := strings.CutPrefix(resp.Request.Header.Get("Authorization"), "Bearer ")
	if hasToken {
		body = bytes.ReplaceAll(body, []byte(token), []byte("[token]"))
	}
	detail := problemDetail(mediaType(resp), body)
	status := strconv.Itoa(resp.StatusCode) + " " + http.StatusText(resp.StatusCode)
	if detail != "" {
		status += ": " + detail
	}

	var f *failure
	switch code := resp.StatusCode; {
	case code == http.StatusUnauthorized && hasToken:
		f = newFailure(codeToken, "%s refused the token (%s); %s", url, status, tokenAdvice)
	case code == http.StatusUnauthorized:
		f = newFailure(codeToken, "%s requires a token, but none is configured (%s); %s", url, status, tokenAdvice)
	case code/100 == 2:
		f = newFailure(
			codeBroken, "%s returned no MCP response (%s, content type %q); is this the address of an MCP endpoint?", url, status, mediaType(resp),
		)
	case code/100 == 3:
		f = newFailure(
			codeHTTP, "%s returned a redirect (%s), which is not followed because it could leak the token; use the final address", url, status,
		)
	case code == http.StatusNotFound:
		f = newFailure(codeHTTP, "%s has no such endpoint (%s); check the name of the server in the address", url, status)
	default:
		f = newFailure(codeHTTP, "%s returned %s", url, status)
	}
	f.mayHaveRun = !mcp.IsRefusal(resp, body)
	f.data = mcp.Object{}.Set("status", jsontext.Value(strconv.Itoa(resp.StatusCode))).Set("url", mcp.Quote(url))
	if detail != "" {
		f.data = f.data.Set("detail", mcp.Quote(detail))
	}
	if after := resp.Header.Get("Retry-After"); isValidHeaderValue(after) && len(after) < 64 {
		f.data = f.data.Set("retryAfter", mcp.Quote(after))
	}
	return f
}

// problemDetail extracts the human-readable part of an error body: a problem document (RFC 9457), a JSON-RPC error with another request's
// id, or plain text.
func problemDetail(mediaType string, body []byte) string {
	var detail string
	switch {
	case strings.HasSuffix(mediaType, "json"):
		for _, candidate := range []jsontext.Value{
			member(body, "detail"), member(member(body, "error"), "message"), member(body, "title"),
		} {
			if detail = stringValue(candidate); detail != "" {
				break
			}
		}
	case mediaType == "text/plain":
		detail = string(bytes.TrimSpace(body))
	}
	printable := []rune(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, detail))
	if len(printable) > maxDetail {
		return string(printable[:maxDetail]) + "..."
	}
	return string(printable)
}

func mediaType(resp *http.Response) string {
	mediaType, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if err != nil {
		return ""
	}
	return mediaType
}

// isValidHeaderValue reports whether value can be sent unchanged in a header: printable ASCII without leading or trailing spaces.
func isValidHeaderValue(value string) bool {
	if value == "" || len(value) > 8<<10 || strings.TrimSpace(value) != value {
		return false
	}
	return !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' })
}
