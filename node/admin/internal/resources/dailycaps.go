package resources

import (
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// dailyUseOfTools returns today's use of an upstream's capped tools, by their names in toolLimits.
func dailyUseOfTools(v raftfsm.View, u *raftfsm.Upstream) map[string]manifest.DailyUse {
	uses := map[string]manifest.DailyUse{}
	day := raftfsm.DayOf(time.Now())
	for name, limits := range u.ToolLimits {
		if limits.PerDay > 0 {
			uses[name] = manifest.DailyUse{PerDay: limits.PerDay, Resets: day.End()}
		}
	}
	for count := range v.DailyCounts(raftfsm.CapTool, day) {
		tool, isOwn := strings.CutPrefix(count.Key.Name, raftfsm.ToolID(u.Name, ""))
		if !isOwn {
			continue
		}
		for name, use := range uses { // toolLimits may spell a tool's name in several ways
			if toolname.SelectsWithin(name, u.Name, tool) {
				use.Reserved = max(use.Reserved, count.Reserved)
				uses[name] = use
			}
		}
	}
	return uses
}

// noteCapsUnderAllowance returns a note if a write combines a daily cap with an allowance for stale nodes, which cannot lift the cap.
func noteCapsUnderAllowance(v raftfsm.View, c raftfsm.Command) []string {
	var isCombined bool
	switch c := c.(type) {
	case *raftfsm.PutAgent:
		isCombined = c.Agent.Limits.PerDay > 0 && access.LongestAllowance(v) > 0
	case *raftfsm.PutIdentityProvider:
		isCombined = c.Provider.UserLimits.PerDay > 0 && access.LongestAllowance(v) > 0
	case *raftfsm.PutUpstream:
		u := &c.Upstream
		isCombined = (hasDailyCap(u) && access.Allowance(v, u) > 0) || (u.StaleMillis > raftfsm.StaleRefuse && hasCappedCallers(v))
	case *raftfsm.PutSettings:
		isCombined = c.Settings.StaleMillis > 0 && (hasCappedCallers(v) || hasCappedUpstreams(v))
	}
	if !isCombined {
		return nil
	}
	return []string{"onStale does not apply to perDay: without a leader, a node refuses capped calls once it has made those that it reserved"}
}

func hasDailyCap(u *raftfsm.Upstream) bool {
	for _, limits := range u.ToolLimits {
		if limits.PerDay > 0 {
			return true
		}
	}
	return u.Limits.PerDay > 0
}

func hasCappedUpstreams(v raftfsm.View) bool {
	for u := range v.Upstreams() {
		if hasDailyCap(u) {
			return true
		}
	}
	return false
}

func hasCappedCallers(v raftfsm.View) bool {
	for a := range v.Agents() {
		if a.Limits.PerDay > 0 {
			return true
		}
	}
	for p := range raftfsm.All[raftfsm.IdentityProvider](v) {
		if p.UserLimits.PerDay > 0 {
			return true
		}
	}
	return false
}
