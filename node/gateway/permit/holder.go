package permit

import (
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Holder is the access.Holder for the caller of a request.
type Holder struct {
	Policies *Policies
	Request  *pipeline.Request
}

// CheckAccess implements access.Holder.
func (h *Holder) CheckAccess(grace time.Duration) (validUntil time.Time, err error) {
	if h.Request.Watch.IsOpen() { // each member has a guard of its own, and the watcher ends with the last
		return validUntil, nil
	}
	if !h.Request.Admin {
		current, err := h.Policies.Callers.Current(h.Request.Caller, grace)
		if err != nil {
			return validUntil, err
		}
		return current.Expires, current.CheckSuspension(h.Policies.State.Read())
	}
	view := h.Policies.State.Read()
	if token, ok := view.AdminToken(h.Request.Caller.Token); ok && view.AdminTokenRevoked(token) { // the local socket needs no token
		err = identity.ErrRevoked
	}
	return validUntil, err
}

// MayBeAffectedBy implements access.NarrowHolder.
func (h *Holder) MayBeAffectedBy(s raftfsm.Subject) bool { return h.Request.Caller.MayBeAffectedBy(s) }
