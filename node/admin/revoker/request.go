package revoker

import (
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Request is a request to revoke a subject's access, with the reason and the requester.
type Request struct {
	Kind                raftfsm.SubjectKind
	Subject, Reason, By string
	// Record is the template for the audit record. It names the requester, and may set Change to override "revoke".
	Record audit.Record
	// SignOut marks the logout of an admin token. Unlike a revocation, it lets the token's uncommitted changes take effect.
	SignOut bool
	// AsideUntil, Suspends and IsRoutine are as in raftfsm.Revocation.
	AsideUntil int64
	Suspends   bool
	IsRoutine  bool
	// Wait makes the call block until every node has either confirmed the revocation or been cut off for so long that it refuses calls.
	Wait bool
}

// Ended is the result of a request to revoke access: the revocation's id and progress.
type Ended struct {
	revocation.Progress
	ID string
	// Recorded is false if the audit log could not be written.
	Recorded bool
}
