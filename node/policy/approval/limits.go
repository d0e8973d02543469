package approval

import (
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Limits on requests that no person has approved. They protect approvers and the Raft log. A caller is an agent with one user. There is no
// limit for an agent as a whole, because all employees share one.
const (
	maxPendingOfCaller = 5
	maxHourlyOfCaller  = 20
)

// CheckLimits returns an error that wraps ErrTooMany if the caller may not file another request. Every node checks this, so that a flood
// does not reach the leader.
func CheckLimits(view raftfsm.View, agent, user string, now time.Time) error {
	var pending, hourly int
	for a := range view.ApprovalsOf(agent, user) {
		if len(Awaited(a)) == 0 || now.Sub(time.UnixMilli(a.CreateTime)) >= time.Hour {
			continue
		}
		hourly++
		if StatusOf(view, a, now) == Pending {
			pending++
		}
	}
	switch {
	case pending >= maxPendingOfCaller:
		return fmt.Errorf("%w: %d are already pending", ErrTooMany, pending)
	case hourly >= maxHourlyOfCaller:
		return fmt.Errorf("%w: %d in the last hour were not approved", ErrTooMany, hourly)
	}
	return nil
}
