package downstream

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// The delays after which a client is to reopen its stream.
const (
	// restartDelay lets a node restart first. Before VS Code reopens a stream, it refreshes a token that has under five minutes left, and
	// it forgets the sign-in if that refresh fails.
	restartDelay = 15 * time.Second
	// troubleDelay follows a temporary failure, unless that names a later time. maxTroubleDelay limits that time.
	troubleDelay, maxTroubleDelay = 3 * time.Second, time.Minute
	// routineDelay follows any other end, such as the token's expiry. It must be named, because SDKs keep the last delay that they got.
	routineDelay = time.Second
	// crashDelay is the least delay after a stream that breaks without a last event. The TypeScript SDK tries only twice, by default
	// within 2.5 seconds, which is sooner than a node restarts or a load balancer notices its loss.
	crashDelay = 8 * time.Second
)

// isTemporary reports whether a stream that has failed with e may open at a later attempt, although the client changes nothing.
func isTemporary(e *pipeline.Error) bool {
	httpStatus, _ := problemOf(e)
	return httpStatus == http.StatusTooManyRequests || httpStatus >= http.StatusInternalServerError
}

// isLossOfAccess reports whether a stream has failed for a reason that a new token does not remove.
func isLossOfAccess(e *pipeline.Error) bool { return e.Code == mcp.CodeDenied && !pipeline.IsExpiry(e) }

func delayAfter(e *pipeline.Error) time.Duration {
	switch {
	case errors.Is(e, access.ErrDraining), errors.Is(e, access.ErrNodeStopped):
		return withJitter(restartDelay)
	case isTemporary(e) && !errors.Is(e, access.ErrAccountReplaced) && !errors.Is(e, access.ErrSessionReplaced):
		return withJitter(min(max(e.RetryAfter, troubleDelay), maxTroubleDelay))
	}
	return routineDelay
}

// withJitter adds up to a fifth, so that the clients of a node do not all return at once.
func withJitter(delay time.Duration) time.Duration { return delay + rand.N(delay/5) }

// sendCrashDelay tells the client of a new stream how long to wait if that stream breaks. The delay is up to twice crashDelay, which
// spreads the return of a lost node's clients. The event has no data line, because VS Code needs no delay, and would act on one that has.
//
// Only JavaScript clients get it. The Go SDK before 1.4 fails its connection at an event without data, and the Java SDK drops its stream
// at any retry field.
func (s *Stream) sendCrashDelay() {
	if isJavaScriptClient(s.req.Client.Header.Get("User-Agent")) {
		s.sendIfOpen([]byte("retry: " + formatMillis(crashDelay+rand.N(crashDelay)) + "\n\n"))
	}
}

// isJavaScriptClient reports whether a User-Agent is the default of a JavaScript runtime or a browser.
func isJavaScriptClient(userAgent string) bool {
	product, _, _ := strings.Cut(userAgent, "/")
	return slices.Contains([]string{"node", "undici", "Bun", "Deno", "Mozilla"}, product)
}

// sendDelay tells the client of a closing stream how long to wait before it reopens that stream, and gives it a new event id.
func (s *Stream) sendDelay(delay time.Duration) {
	s.writing.Lock()
	defer s.writing.Unlock()
	// The id repeats all parts of the previous one, because the TypeScript SDK remembers only the ids of its latest stream.
	id := eventID{handler: s.handlerID, mark: newMark(delay > routineDelay), elicitations: slices.Concat(s.brought, s.elicitations.ids())}
	// VS Code reads the delay only from an event with a data line.
	last := mcp.Event{ID: id.String(), HasID: true, Retry: formatMillis(delay)}
	if !acceptsEmptyEvents(s.req) {
		// Clients skip an event of an unknown type. The Go SDK before 1.2 does not, and fails its connection unless the data is a message.
		last.Type = "reconnect"
		last.Data = mcp.RequestBody(nil, "notifications/sallyport/reconnect", nil)
	}
	s.sendIfOpen(mcp.AppendEvent(nil, last))
}

func formatMillis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
