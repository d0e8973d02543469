// Package approval lets people approve single tool calls. A request is a record in the replicated state. Any node reads it, and only the
// leader changes it: it files the request, records decisions, and uses the approval up with a compare-and-set.
package approval

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// MaxArguments limits the bytes of a call's arguments. An approver must be able to read all of them.
	MaxArguments = 32 << 10
	// MaxReason limits the bytes of an approver's reason.
	MaxReason = 500
	// DecideWithin is how long a request stays pending.
	DecideWithin = time.Hour

	useWithin      = 30 * time.Minute // from the last approval
	denialLasts    = 10 * time.Minute // for this long, the same call gets the denial instead of asking again
	continueWithin = time.Hour        // from a request of the call to the retry that brings input
	maxRounds      = 32
)

// Errors of a Service.
var (
	ErrTooLarge    = fmt.Errorf("the arguments have more than %d KiB, which is too long to show to an approver", MaxArguments>>10)
	ErrTooMany     = errors.New("too many requests for approval")
	ErrNotUsable   = errors.New("the approval has been used, has expired, or is for another call")
	ErrNotOpen     = errors.New("the request has already been decided, or is no longer valid")
	ErrNotApprover = errors.New("this user may not decide the request")
	ErrLongReason  = fmt.Errorf("the reason has more than %d bytes", MaxReason)
	ErrInvalid     = errors.New("the request for approval is not valid")
	ErrOtherRegion = errors.New("the node is in none of the server's regions")
	ErrNotAudited  = errors.New("the decision cannot be written to the audit log, so it does not count")
)

// Status is the stored state of an approval, or the reason why that state no longer counts.
type Status string

// The statuses.
const (
	Pending   = Status(raftfsm.ApprovalPending)
	Approved  = Status(raftfsm.ApprovalApproved)
	Denied    = Status(raftfsm.ApprovalDenied)
	Used      = Status(raftfsm.ApprovalUsed)
	Withdrawn = Status(raftfsm.ApprovalWithdrawn)
	Void      = Status(raftfsm.ApprovalVoid) // something that the approval depends on was revoked or changed
	Expired   = Status("expired")
)

// IsOpen reports whether a request with this status can still be decided or used.
func (s Status) IsOpen() bool { return s == Pending || s == Approved }

// StatusOf returns an approval's status at a time.
func StatusOf(view raftfsm.View, a *raftfsm.Approval, now time.Time) Status {
	switch {
	case !Status(a.State).IsOpen():
		return Status(a.State)
	case hasLapsed(a, now):
		return Expired
	case isVoid(view, a, now):
		return Void
	}
	return Status(a.State)
}

func hasLapsed(a *raftfsm.Approval, now time.Time) bool { return now.UnixMilli() >= a.ExpireTime }

// Awaited returns the entries of a.Approvers for which no user has approved yet.
func Awaited(a *raftfsm.Approval) []string {
	return slices.DeleteFunc(slices.Clone(a.Approvers), func(approver string) bool {
		return slices.ContainsFunc(a.Decisions, func(d raftfsm.ApprovalDecision) bool { return slices.Contains(d.For, approver) })
	})
}

// IsApprover reports whether a user is among those whom the request asks, whatever its status.
func IsApprover(view raftfsm.View, a *raftfsm.Approval, user string, now time.Time) bool {
	return slices.ContainsFunc(a.Approvers, func(approver string) bool { return qualifies(view, a, user, approver, now) })
}

// MayDecide reports whether the request is pending and awaits an approval that the user can give.
func MayDecide(view raftfsm.View, a *raftfsm.Approval, user string, now time.Time) bool {
	return StatusOf(view, a, now) == Pending && len(awaitedFrom(view, a, user, now)) > 0
}

func awaitedFrom(view raftfsm.View, a *raftfsm.Approval, user string, now time.Time) []string {
	return slices.DeleteFunc(Awaited(a), func(approver string) bool { return !qualifies(view, a, user, approver, now) })
}

// qualifies reports whether a user can satisfy one entry of a.Approvers. Users cannot approve their own calls as members of a role,
// not even under another id.
func qualifies(view raftfsm.View, a *raftfsm.Approval, user, approver string, now time.Time) bool {
	if u, ok := view.User(user); !ok || view.StandingOf(u).IsBlocked {
		return false
	}
	if approver == policytext.ApproverUser {
		return user == a.User
	}
	role, ok := view.Role(approver)
	if !ok || user == a.User {
		return false
	}
	facts := identity.FactsOf(view, user, now)
	if slices.Contains(facts.Doubts.IDs(), a.User) {
		return false
	}
	groups := facts.Groups // unknown and doubtful groups qualify for nothing
	return slices.Contains(role.Users, user) || slices.ContainsFunc(groups, func(g string) bool { return slices.Contains(role.Groups, g) })
}

// URL returns the page on which a request is decided, or "" if the cluster has no public URL.
func URL(view raftfsm.View, id string) string {
	if s, ok := view.Settings(); ok && s.PublicURL != "" {
		return s.PublicURL + "/approvals/" + id
	}
	return ""
}
