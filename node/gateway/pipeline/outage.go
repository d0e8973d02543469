package pipeline

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// This file decides whom the failure of a subrequest concerns, and whether it will probably pass.

// MemberOutage is the member of an error's data by which a node tells another region that IsOutage holds.
const MemberOutage = "outage"

// Outage marks an error of a connection, or a reply that came with status 429 or 5xx.
type Outage struct{ Err error }

func (o Outage) Error() string { return o.Err.Error() }

// About words the marked error with the name of its upstream.
func (o Outage) About(name string) string { return About(name, o.Err) }

// Unwrap returns the marked error.
func (o Outage) Unwrap() error { return o.Err }

// Throttled marks the refusal of an upstream that has said how long to wait.
type Throttled struct {
	Err  error
	Wait time.Duration
}

func (t Throttled) Error() string { return t.Err.Error() + "; " + WaitNotice(t.Wait) }

// About words the refusal with the name of its upstream.
func (t Throttled) About(name string) string { return About(name, t.Err) + "; " + WaitNotice(t.Wait) }

// Unwrap returns the marked error.
func (t Throttled) Unwrap() error { return t.Err }

// WaitNotice words an upstream's Retry-After. It does not advise a repeat, because the call may have run.
func WaitNotice(wait time.Duration) string {
	return fmt.Sprintf("the server asks you to wait %.0fs before the next request", math.Ceil(wait.Seconds()))
}

// IsOutageStatus reports whether an HTTP status says that the upstream is overloaded or broken.
func IsOutageStatus(status int) bool {
	return status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}

// IsOutage reports whether a failure is known to say nothing about the caller's access at the upstream.
func IsOutage(err error) bool {
	if reply, ok := errors.AsType[*ReplyError](err); ok {
		return errors.As(err, new(Outage)) || string(mcp.ObjectOrEmpty(reply.Data).Get(MemberOutage)) == "true"
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Status != UpstreamError {
		return e.Status == Limited
	}
	var refusal interface{ UpstreamStatus() int }
	if errors.As(err, &refusal) {
		return IsOutageStatus(refusal.UpstreamStatus())
	}
	return errors.As(err, new(Outage)) || errors.Is(err, ErrTimeout) || errors.Is(err, ErrNoReply) || errors.Is(err, io.ErrUnexpectedEOF)
}

// IsCallersFailure reports whether the gateway itself has refused or ended a request, so that another caller's might succeed.
func IsCallersFailure(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status != UpstreamError && e.Status != NeedsConnect && e.Problem != ProblemClaims
}
