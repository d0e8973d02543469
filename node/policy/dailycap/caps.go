// Package dailycap enforces the daily caps (perDay) of agents, users, tools and upstreams in the whole cluster.
//
// A node asks the leader to reserve a block of calls through Raft, and spends the block from memory. The replicated state never grants
// more than a cap, so no restart, election or partition lets more calls through. The price is that calls which a node has reserved but
// does not make are lost for the day. Only the leader's clock says which day it is.
package dailycap

import (
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// KeysOf returns the caps that apply to a call, the caller's own first. tool is empty for a prompt or resource. If no cap applies, KeysOf
// returns nil and allocates nothing.
func KeysOf(caller *identity.Caller, u *raftfsm.Upstream, tool string) (keys []raftfsm.CapKey) {
	if caller.Agent.Limits.PerDay > 0 {
		keys = append(keys, raftfsm.CapKey{Kind: raftfsm.CapAgent, Name: caller.Agent.Name})
	}
	if caller.User != nil && caller.UserLimits.PerDay > 0 {
		keys = append(keys, raftfsm.CapKey{Kind: raftfsm.CapUser, Name: caller.User.ID})
	}
	if len(u.ToolLimits) > 0 && toolname.Lookup(u.ToolLimits, u.Name, tool).PerDay > 0 {
		keys = append(keys, raftfsm.CapKey{Kind: raftfsm.CapTool, Name: raftfsm.ToolID(u.Name, tool)})
	}
	if u.Limits.PerDay > 0 {
		keys = append(keys, raftfsm.CapKey{Kind: raftfsm.CapUpstream, Name: u.Name})
	}
	return keys
}

// PerDay returns the configured number of calls per day, or 0 if there is no cap.
func PerDay(view raftfsm.View, key raftfsm.CapKey) uint32 {
	switch key.Kind {
	case raftfsm.CapAgent:
		if a, ok := view.Agent(key.Name); ok {
			return a.Limits.PerDay
		}
	case raftfsm.CapUser:
		if p, ok := view.IdentityProvider(providerOf(key)); ok {
			return p.UserLimits.PerDay
		}
	case raftfsm.CapTool:
		upstream, tool, _ := strings.Cut(key.Name, "/")
		if u, ok := view.Upstream(upstream); ok {
			return toolname.Lookup(u.ToolLimits, upstream, tool).PerDay
		}
	case raftfsm.CapUpstream:
		if u, ok := view.Upstream(key.Name); ok {
			return u.Limits.PerDay
		}
	}
	return 0
}

func providerOf(user raftfsm.CapKey) string {
	provider, _, _ := strings.Cut(user.Name, "#")
	return provider
}

// warnPercent is how much of a cap must be reserved for its condition to become a warning.
const warnPercent = 90

// Conditions returns a warning for each cap that is nearly spent. Users are only counted, because a condition must not name them.
func Conditions(view raftfsm.View, now time.Time) (conditions []health.Condition) {
	day := raftfsm.DayOf(now)
	warn := func(subject, message string) {
		conditions = append(conditions, health.Condition{
			Kind: health.DailyCap, Subject: subject, State: health.Warning, Message: message,
			Remedy: "Look for an agent in a loop with `sallyport audit search`, or raise perDay. The count resets at 00:00 UTC.",
		})
	}
	usersByProvider := map[string]int{}
	for _, kind := range []raftfsm.CapKind{raftfsm.CapAgent, raftfsm.CapUser, raftfsm.CapTool, raftfsm.CapUpstream} {
		for count := range view.DailyCounts(kind, day) {
			switch perDay := PerDay(view, count.Key); {
			case perDay == 0, uint64(count.Reserved)*100 < uint64(perDay)*warnPercent:
			case kind == raftfsm.CapUser:
				usersByProvider[providerOf(count.Key)]++
			default:
				warn(string(kind)+"/"+count.Key.Name, fmt.Sprintf("%d of today's %d calls are used or reserved", count.Reserved, perDay))
			}
		}
	}
	for provider, users := range usersByProvider {
		warn("users/"+provider, fmt.Sprintf("users who have used at least %d%% of today's calls: %d", warnPercent, users))
	}
	return conditions
}
