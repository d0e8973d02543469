package scim

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The values of scimType (RFC 7644 section 3.12).
const (
	invalidFilter = "invalidFilter"
	invalidPath   = "invalidPath"
	invalidSyntax = "invalidSyntax"
	invalidValue  = "invalidValue"
	mutability    = "mutability"
	noTarget      = "noTarget"
	tooMany       = "tooMany"
	uniqueness    = "uniqueness"
)

// failure is an error that is sent to the client as a SCIM error response.
type failure struct {
	status   int
	scimType string // may be empty
	detail   string // shown to the client; includes the remedy
	header   http.Header
	cause    error // logged only; may be nil
}

// Error returns the cause for the log, or the detail if there is no cause.
func (f *failure) Error() string {
	if f.cause != nil {
		return f.cause.Error()
	}
	return f.detail
}

// Unwrap returns the cause.
func (f *failure) Unwrap() error { return f.cause }

func badRequest(scimType, format string, args ...any) error {
	return &failure{status: http.StatusBadRequest, scimType: scimType, detail: fmt.Sprintf(format, args...)}
}

func errUnauthorized() error {
	return &failure{
		status: http.StatusUnauthorized, header: http.Header{"Www-Authenticate": {"Bearer"}},
		detail: "The bearer token is not the provisioning token of the identity provider in the URL. Check the URL and the token.",
	}
}

func notFound(kind string) error {
	return &failure{status: http.StatusNotFound, detail: "There is no such " + kind + "."}
}

func notAllowed(methods string) error {
	return &failure{
		status: http.StatusMethodNotAllowed, header: http.Header{"Allow": {methods}}, detail: "This endpoint accepts " + methods + " only.",
	}
}

func notImplemented(detail string) error {
	return &failure{status: http.StatusNotImplemented, detail: detail}
}

func errTaken(kind, attribute string) error {
	return &failure{
		status: http.StatusConflict, scimType: uniqueness,
		detail: fmt.Sprintf("Another %s has this %s, and may be inactive. Find it with a filter and update it instead.", kind, attribute),
	}
}

func errChanged() error {
	return &failure{status: http.StatusPreconditionFailed, detail: "The resource has changed. Read it again and repeat with its new version."}
}

// unavailable asks the client to retry a request that may have been partly applied.
func unavailable(cause error) error {
	return &failure{
		status: http.StatusServiceUnavailable, header: http.Header{"Retry-After": {"10"}}, cause: cause,
		detail: "The change is not known to have taken effect on every node. Repeat the request.",
	}
}

// errBug reports a write that the leader has refused because its command panics. Repeating the request does not help.
func errBug(cause error) error {
	return &failure{
		status: http.StatusInternalServerError, cause: cause,
		detail: "The change was refused, because applying it hits a bug in Sallyport. An operator can find the details in the leader's log.",
	}
}

// isRejection reports whether err is the state machine's rejection of a command. After any other error, the command may or may not have
// been applied.
func isRejection(err error) bool {
	for _, outcome := range []error{
		raftfsm.ErrConflict, raftfsm.ErrNotFound, raftfsm.ErrExists, raftfsm.ErrInvalid,
		raftfsm.ErrUsed, raftfsm.ErrExpired, raftfsm.ErrRemoved, raftfsm.ErrRevoked,
	} {
		if errors.Is(err, outcome) {
			return true
		}
	}
	return false
}

// errorResponse converts an error into a SCIM error response, and logs server errors.
func (s *Server) errorResponse(r *http.Request, idp string, err error) *response {
	var f *failure
	switch {
	case errors.As(err, &f):
	case errors.Is(err, raftfsm.ErrNotFound):
		f = &failure{status: http.StatusNotFound, detail: "The resource no longer exists."}
	default:
		f = &failure{status: http.StatusInternalServerError, detail: "Internal error. See the gateway's log for the cause.", cause: err}
	}
	if f.status >= http.StatusInternalServerError && f.cause != nil {
		s.log.Warn("provisioning failed", "idp", idp, "method", r.Method, "status", f.status, "error", err)
	}
	return f.response()
}

// WriteUnavailable responds to a request that has not reached the leader.
func WriteUnavailable(w http.ResponseWriter, detail string) {
	(&failure{status: http.StatusServiceUnavailable, detail: detail}).response().write(w)
}

func (f *failure) response() *response {
	body := object{"schemas": []any{"urn:ietf:params:scim:api:messages:2.0:Error"}, "status": strconv.Itoa(f.status), "detail": f.detail}
	if f.scimType != "" {
		body["scimType"] = f.scimType
	}
	return &response{status: f.status, header: f.header, body: body}
}
