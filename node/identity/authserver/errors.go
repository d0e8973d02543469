package authserver

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// OAuth error codes (RFC 6749, 7009, 7591, 8693 and 8707).
const (
	accessDenied         = "access_denied"
	invalidClient        = "invalid_client"
	invalidGrant         = "invalid_grant"
	invalidMetadata      = "invalid_client_metadata"
	invalidRedirectURI   = "invalid_redirect_uri"
	invalidRequest       = "invalid_request"
	invalidScope         = "invalid_scope"
	invalidTarget        = "invalid_target"
	unauthorizedClient   = "unauthorized_client"
	unavailable          = "temporarily_unavailable"
	unsupportedGrant     = "unsupported_grant_type"
	unsupportedResponse  = "unsupported_response_type"
	unsupportedTokenType = "unsupported_token_type"
)

// Error is an OAuth error response (RFC 6749 sections 4.1.2.1 and 5.2).
type Error struct {
	Code string
	// Description tells the client what to do. It never echoes the client's input.
	Description string
	// Redirect is the URL that delivers the error to the client. It is empty if the client has no validated redirect URI.
	Redirect string

	status int // HTTP status; 0 means 400
	cause  error
}

func refuse(code, description string) *Error { return &Error{Code: code, Description: description} }

// withCause attaches a cause, which is logged but not sent to the client.
func (e *Error) withCause(cause error) *Error {
	e.cause = cause
	return e
}

// Error returns the text for logs, including the cause.
func (e *Error) Error() string {
	text := e.Code + ": " + e.Description
	if e.cause != nil {
		text += ": " + e.cause.Error()
	}
	return text
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.cause }

// HeaderLeaderLost marks the response to a request that failed because this node lost leadership. The next leader may serve it.
const HeaderLeaderLost = "Sallyport-Leader-Lost"

// fail writes an error response. Any error other than *Error is an internal failure, and is reported as temporary.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	var e *Error
	if !errors.As(err, &e) {
		e = &Error{
			Code: unavailable, Description: "The gateway is temporarily unavailable: try again in a moment", status: http.StatusServiceUnavailable,
			cause: err,
		}
		s.log.Warn("an OAuth request failed", "path", r.URL.Path, "error", err)
	} else {
		s.log.Info("an OAuth request was refused", "path", r.URL.Path, "error", err)
	}
	if errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, cluster.ErrUnknownOutcome) {
		w.Header().Set(HeaderLeaderLost, "true")
	}
	status := cmp.Or(e.status, http.StatusBadRequest)
	if e.Code == invalidClient && r.Header.Get("Authorization") != "" {
		status = http.StatusUnauthorized
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="sallyport"`)
	}
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "5")
	}
	writeJSON(w, status, map[string]string{"error": e.Code, "error_description": e.Description})
}

// WriteUnavailable responds to a request that has not reached the leader, in the format of RFC 6749 section 5.2.
func WriteUnavailable(w http.ResponseWriter, description string) {
	setCommonHeaders(w.Header())
	writeJSON(w, http.StatusServiceUnavailable, map[string]string{"error": unavailable, "error_description": description})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

// isGone reports whether a command failed because its record is missing, expired or revoked.
func isGone(err error) bool {
	return errors.Is(err, raftfsm.ErrNotFound) || errors.Is(err, raftfsm.ErrExpired) || errors.Is(err, raftfsm.ErrRevoked)
}
