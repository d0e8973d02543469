package policy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Review decides which new tools of an upstream wait for an administrator, because they may be a restricted tool under a new name.
//
// A tool waits if the first complete list that has it lacks a tool which the upstream had listed before, and which a restriction names
// exactly. The reporting node stores the missing names in Tool.ListedWithout. Accepting the tool clears them. Whether a restriction still
// names one of them is decided at each use, so correcting the restriction releases the tool in the same change, and a rollback holds it
// again.
//
// The zero value holds no tool.
type Review struct {
	view         raftfsm.View
	upstream     *raftfsm.Upstream
	now          time.Time
	restrictions []toolRestriction
}

// Hold is one reason for which a tool waits.
type Hold struct {
	Missing     string // the tool that the list lacked
	Restriction string // such as "policy no-deletes"
	IsSwitch    bool   // the restriction was written by switching the tool off
}

// Holds is all reasons for which a tool waits.
type Holds []Hold

// Reason returns a clause such as "the server may have renamed delete_ticket, which is named in policy no-deletes", or "" if there is no
// hold. It is for administrators, because it discloses restrictions.
func (h Holds) Reason() string {
	const most = 3
	var clauses []string
	for _, hold := range h[:min(len(h), most)] {
		clauses = append(clauses, fmt.Sprintf("%s, which is named in %s", hold.Missing, hold.Restriction))
	}
	if len(h) > most {
		clauses = append(clauses, "other restricted tools")
	}
	if len(clauses) == 0 {
		return ""
	}
	return "the server may have renamed " + strings.Join(clauses, ", or ")
}

// DescribeWaiting returns a clause such as "the new tool ticket_delete waits".
func DescribeWaiting(tools []string) string {
	const most = 5
	switch {
	case len(tools) == 1:
		return "the new tool " + tools[0] + " waits"
	case len(tools) > most:
		return fmt.Sprintf("the new tools %s and %d more wait", strings.Join(tools[:most], ", "), len(tools)-most)
	}
	return "the new tools " + strings.Join(tools, ", ") + " wait"
}

// Review returns the review of an upstream's tools. view must have the policies of v.
func (v Version) Review(view raftfsm.View, u *raftfsm.Upstream, now time.Time) Review {
	return Review{view, u, now, v.compiled.namedToolsAt(view).byUpstream[u.Name]}
}

// HoldsOf is Review.HoldsOf under the current policies, for a tool of any upstream.
func (e *Engine) HoldsOf(t *raftfsm.Tool, now time.Time) Holds {
	if len(t.ListedWithout) == 0 {
		return nil
	}
	version, view := e.Current()
	u, ok := view.Upstream(t.Upstream)
	if !ok {
		return nil
	}
	return version.Review(view, u, now).HoldsOf(t)
}

// FormerNames returns the missing tools of HoldsOf.
func (e *Engine) FormerNames(t *raftfsm.Tool, now time.Time) (names []string) {
	for _, hold := range e.HoldsOf(t, now) {
		names = append(names, hold.Missing)
	}
	return names
}

// NamesTools reports whether any restriction names a tool exactly.
func (v Version) NamesTools(view raftfsm.View) bool {
	return len(v.compiled.namedToolsAt(view).byUpstream) > 0
}

// IsActive reports whether a restriction names a tool of the upstream exactly. Otherwise no tool waits.
func (r Review) IsActive() bool {
	return slices.ContainsFunc(r.restrictions, func(one toolRestriction) bool { return one.isInForce(r.now) })
}

// Missing returns the tools that a restriction names and that the upstream has listed before, but that a complete list lacks.
func (r Review) Missing(isListed func(tool string) bool) (missing []*raftfsm.Tool) {
	if !r.IsActive() {
		return nil
	}
	for t := range r.view.ToolRecords(r.upstream.Name) {
		namesTool := func(one toolRestriction) bool { return one.isInForce(r.now) && one.names(t.Upstream, t.Name) }
		if !isListed(t.Name) && slices.ContainsFunc(r.restrictions, namesTool) {
			missing = append(missing, t)
		}
	}
	return missing
}

// ListedWithout returns the value of Tool.ListedWithout for a tool that is not settled, given the result of Missing. A tool that returns
// can have replaced only the tools that went after it, so a list that was briefly empty holds nothing back.
func (r Review) ListedWithout(tool string, missing []*raftfsm.Tool) (names []string) {
	if len(missing) == 0 {
		return nil
	}
	var own raftfsm.Tool
	if stored, ok := r.view.ToolRecord(r.upstream.Name, tool); ok {
		own = *stored
	}
	names = slices.Clone(own.ListedWithout)
	for _, t := range missing {
		hasOutlived := !t.IsGone() || t.GoneTime > own.GoneTime
		if t.Name != tool && hasOutlived {
			names = append(names, t.Name)
		}
	}
	return sortedSet(names)
}

// HoldsOf returns why a stored tool waits.
func (r Review) HoldsOf(t *raftfsm.Tool) Holds { return r.holds(t.Name, t.ListedWithout) }

// IsNamedBy reports whether the restriction of a hold names a tool exactly.
func (r Review) IsNamedBy(restriction, tool string) bool {
	return slices.ContainsFunc(r.restrictions, func(one toolRestriction) bool {
		return one.source == restriction && one.isInForce(r.now) && one.names(r.upstream.Name, tool)
	})
}

// HoldsIn returns why any name waits, given the result of Missing for a complete list.
func (r Review) HoldsIn(missing []*raftfsm.Tool, tool string) Holds {
	if !r.IsActive() {
		return nil
	}
	if stored, ok := r.view.ToolRecord(r.upstream.Name, tool); ok && (stored.IsSettled() || len(missing) == 0) {
		return r.HoldsOf(stored)
	}
	return r.holds(tool, r.ListedWithout(tool, missing))
}

// Foresee returns why any name waits, if the upstream's list is still the stored one.
func (r Review) Foresee(tool string) Holds {
	if !r.IsActive() {
		return nil
	}
	if stored, ok := r.view.Tool(r.upstream.Name, tool); ok {
		return r.HoldsOf(stored)
	}
	// A record without a definition does not show whether the upstream has the tool at its present URL.
	missing := slices.DeleteFunc(r.Missing(func(string) bool { return false }), func(t *raftfsm.Tool) bool {
		return !t.IsGone() || !t.HasDefinition() || r.upstream.DistinguishesCallers()
	})
	return r.HoldsIn(missing, tool)
}

// holds skips a restriction that names the tool too, because the tool cannot escape it.
func (r Review) holds(tool string, listedWithout []string) (holds Holds) {
	for _, missing := range listedWithout {
		for _, one := range r.restrictions {
			isLost := one.isInForce(r.now) && one.names(r.upstream.Name, missing) && !one.names(r.upstream.Name, tool)
			if isLost {
				holds = append(holds, Hold{missing, one.source, one.isSwitch})
			}
		}
	}
	return unique(holds)
}
