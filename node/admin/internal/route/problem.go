package route

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// withoutValues removes the request values that huma quotes in a problem document, because they can be secrets.
func withoutValues(_ huma.Context, _ string, v any) (any, error) {
	problem, ok := v.(*huma.ErrorModel)
	if !ok {
		return v, nil
	}
	for _, detail := range problem.Errors {
		if detail != nil {
			detail.Value = nil
		}
	}
	return problem, nil
}

// Invalid returns a 422 error that lists all validation problems.
func Invalid(problems manifest.Problems) error {
	details := make([]error, len(problems))
	for i, p := range problems {
		location := "body"
		if field := p.Field(); field != "" {
			location += "." + field
		}
		details[i] = &huma.ErrorDetail{Message: p.Message, Location: location}
	}
	return huma.Error422UnprocessableEntity("the document is not valid", details...)
}

const msgStale = "this node cannot confirm that its state is fresh, so it refuses the request: check /v1/status, or use another node"

// Problem maps an internal error to an HTTP error. It returns nil and huma's status errors unchanged.
func (s *Server) Problem(ctx context.Context, err error) error {
	var answer huma.StatusError
	var problems manifest.Problems
	switch {
	case err == nil || errors.As(err, &answer):
		return err
	case errors.As(err, &problems):
		return Invalid(problems)
	case errors.Is(err, raftfsm.ErrAuthorRevoked):
		return huma.Error403Forbidden("the change was rejected because this admin token has been revoked: use another token")
	case errors.Is(err, raftfsm.ErrPanicked):
		return huma.Error500InternalServerError(raftfsm.ErrPanicked.Error())
	case errors.Is(err, raftfsm.ErrNotFound):
		return huma.Error404NotFound(err.Error())
	case errors.Is(err, raftfsm.ErrExists):
		return huma.Error409Conflict("the object already exists")
	case errors.Is(err, raftfsm.ErrConflict):
		return huma.Error409Conflict("the write conflicted with other writes too many times: read the object again and repeat")
	case errors.Is(err, cluster.ErrUnknownOutcome):
		return huma.Error503ServiceUnavailable("the change was not confirmed and may or may not take effect: read the state before repeating it")
	case errors.Is(err, cluster.ErrNotLeader):
		return huma.ErrorWithHeaders(
			huma.Error503ServiceUnavailable("the cluster has no leader at the moment, so it cannot write: repeat the request"),
			http.Header{wire.HeaderNotLeader: {"1"}},
		)
	case errors.Is(err, keyrings.ErrNoRegion):
		return huma.Error400BadRequest(err.Error())
	case errors.Is(err, keyrings.ErrRotationInProgress), errors.Is(err, cluster.ErrTooEarly), errors.Is(err, cluster.ErrRefused),
		errors.Is(err, cluster.ErrOldNode), errors.Is(err, cluster.ErrQuorum), errors.Is(err, raftfsm.ErrUsed),
		errors.Is(err, raftfsm.ErrRemoved):
		return huma.Error409Conflict(err.Error())
	case errors.Is(err, cluster.ErrNoLeader):
		return huma.Error503ServiceUnavailable(err.Error())
	case errors.Is(err, cluster.ErrDiskFull):
		return huma.Error507InsufficientStorage(
			"the node's disk is nearly full, and the rest is reserved for revocations: free some space, then repeat the request",
		)
	case errors.Is(err, cluster.ErrStale):
		return huma.Error503ServiceUnavailable(msgStale)
	case errors.Is(err, context.Canceled):
		return huma.Error503ServiceUnavailable("the request was cancelled: read the state before repeating it")
	}
	s.Log.ErrorContext(ctx, "admin request failed", "error", err)
	return huma.Error500InternalServerError("internal error: see the node's log for the cause")
}

// unknownPath handles requests that match no operation: 405 if the path exists with other methods, and 404 otherwise.
func (s *Server) unknownPath(mux *http.ServeMux) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var allowed []string
		for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete} {
			probe := r.Clone(r.Context())
			probe.Method = method
			if _, pattern := mux.Handler(probe); pattern != "/v1/" {
				allowed = append(allowed, method)
			}
		}
		answer := &huma.ErrorModel{Status: http.StatusNotFound, Detail: "no such path: /v1/openapi.json describes those that exist"}
		if len(allowed) > 0 {
			w.Header().Set("Allow", strings.Join(allowed, ", "))
			answer.Status = http.StatusMethodNotAllowed
			answer.Detail = "this path accepts only " + strings.Join(allowed, ", ")
		}
		answer.Title = http.StatusText(answer.Status)
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(answer.Status)
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			s.Log.DebugContext(r.Context(), "cannot write the response", "error", err)
		}
	}
}

// ErrNoResource is the 404 for a resource.
func ErrNoResource(k manifest.Kind, name string) error {
	return huma.Error404NotFound(fmt.Sprintf("there is no %s %q: `sallyport get %s` lists them", k.Noun(), name, k.PluralNoun()))
}

// Lifetime checks the ttl of a request for a token. Without one, it returns usual.
func Lifetime(asked manifest.Duration, usual, most time.Duration) (time.Duration, error) {
	ttl := time.Duration(asked)
	if ttl == 0 {
		return usual, nil
	}
	if ttl < time.Second || ttl > most {
		return 0, Invalid(manifest.Problems{{Pointer: "/ttl", Message: fmt.Sprintf("%s is not between 1s and %s", ttl, most)}})
	}
	return ttl, nil
}
