package admin

import (
	"time"

	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// UsageGroupsOf returns the function by which the usage totals find a user's present groups.
func UsageGroupsOf(read func() raftfsm.View) usage.GroupsOf {
	return func(user string, now time.Time) ([]string, bool) {
		v := read()
		facts := identity.FactsOf(v, user, now)
		return lookup.MainGroupNames(v, facts.Groups), facts.GroupsUnknown == ""
	}
}
