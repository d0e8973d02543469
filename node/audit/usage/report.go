package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// Names identifies a group of calls. As a filter, an empty name matches all, and Upstream and Tool may be patterns.
type Names struct {
	Agent    string `json:"agent,omitempty"`
	Upstream string `json:"upstream,omitempty"`
	Tool     string `json:"tool,omitempty"`
	User     string `json:"user,omitempty"`
	Group    string `json:"group,omitempty"` // a group of users, as IDP#NAME
}

func (n Names) hasPattern() bool { return toolname.IsPattern(n.Upstream + n.Tool) }

// selects reports whether a name or a pattern in a filter matches a name. No pattern matches a name that is absent or was not kept.
func selects(filter, name string) bool {
	return filter == "" || (name != "" && name != other && toolname.Match(filter, name))
}

// Query selects and groups calls.
type Query struct {
	Period string `json:"period"` // the name of one of QueryPeriods
	Filter Names  `json:"filter"`
	// By is empty, or a comma-separated list of agent, upstream, tool, user and group. A tool includes its upstream.
	By string `json:"by,omitempty"`
	// Now selects the period's last interval, so that nodes with different clocks report the same intervals.
	Now time.Time `json:"now"`
	// LastCallsOf asks for Report.LastCalls instead of figures.
	LastCallsOf *Callers `json:"lastCallsOf,omitempty"`
}

func (q *Query) isBy(dimension string) bool {
	return strings.Contains(q.By, dimension) || (dimension == "upstream" && q.isBy("tool"))
}

// Group holds the figures of one name or combination of names.
type Group struct {
	Names
	Figures
}

// Report is the result of a Query.
type Report struct {
	Series []Figures `json:"series"`           // one element for each interval, the oldest first
	Groups []Group   `json:"groups,omitempty"` // those with the most calls first; calls without such a name are in no group
	// Incomplete is set if calls are missing from Groups, or from a filtered Series, because there were too many names.
	Incomplete bool `json:"incomplete,omitempty"`
	// Problem says why a node's figures may be too low.
	Problem string `json:"problem,omitempty"`
	// HasPeople confirms that the node has understood a query that UsesPeople. Releases up to 0.4.0 answer one with everybody's calls.
	HasPeople bool `json:"hasPeople,omitempty"`
	// HasPatterns confirms that the node understands patterns. Releases up to 0.6.0 take one for a name, and find no calls.
	HasPatterns bool `json:"hasPatterns,omitempty"`
	// GroupsUnknown is the number of calls that count for no group of users, because their user's groups are unknown.
	GroupsUnknown uint64 `json:"groupsUnknown,omitempty"`
	// LastCalls holds the time of each caller's last allowed call, in Unix seconds.
	LastCalls map[string]int64 `json:"lastCalls,omitempty"`
}

// PeriodNamed returns the period with a name.
func PeriodNamed(name string) (Period, error) {
	for _, p := range QueryPeriods() {
		if p.Name == name {
			return p, nil
		}
	}
	return Period{}, fmt.Errorf("there are no usage totals for the period %q", name)
}

// Report returns this node's figures.
func (t *Totals) Report(ctx context.Context, q Query) (Report, error) {
	p, err := PeriodNamed(q.Period)
	if err != nil {
		return Report{}, err
	}
	end := t.log.End()
	awaitCount(ctx, t.wake)
	t.mu.RLock()
	defer t.mu.RUnlock()
	r := t.state.report(q, p, t.groupsOf)
	if t.state.Position.Before(end) {
		r.Problem = "the node is still counting its audit records"
	}
	return r, nil
}

func (s *state) report(q Query, p Period, groupsOf GroupsOf) Report {
	r, groups := Report{Series: make([]Figures, p.Intervals), HasPatterns: true}, groupSet{}
	if s.GapTime >= p.Start(q.Now).Unix() {
		r.Problem = "the node could not count a part of its audit log: " + s.Gap
	}
	if q.UsesPeople() {
		s.reportPeople(&r, &q, p, groupsOf)
		return r
	}
	by := [3]bool{q.isBy("agent"), q.isBy("upstream"), q.isBy("tool")}
	for i, in := range s.intervalsOf(p, q.Now) {
		for key, cell := range in.Cells {
			names := splitKey(key)
			isSelected := [3]bool{
				cmp.Or(q.Filter.Agent, names[0]) == names[0], selects(q.Filter.Upstream, names[1]), selects(q.Filter.Tool, names[2]),
			}
			matches, mayMatch, named := true, true, true
			for n, name := range names {
				if !isSelected[n] {
					matches, mayMatch = false, mayMatch && name == other
				}
				if named = named && (!by[n] || name != ""); !by[n] {
					names[n] = ""
				}
			}
			isFolded := named && slices.Contains(names[:], other)
			r.Incomplete = r.Incomplete || (mayMatch && (!matches || isFolded))
			if matches {
				r.Series[i].Add(cell)
			}
			if matches && named && !isFolded && q.By != "" {
				groups.add(Names{Agent: names[0], Upstream: names[1], Tool: names[2]}, cell)
			}
		}
	}
	r.Groups = groups.sorted()
	return r
}

// splitKey returns the agent, the upstream and the tool of a key, without their JSON escapes.
func splitKey(key string) (names [3]string) {
	for i := range names {
		names[i], key, _ = strings.Cut(key, separator)
		names[i] = unescape(names[i])
	}
	return names
}

func unescape(name string) string {
	if !strings.Contains(name, `\`) {
		return name
	}
	plain := name
	_ = json.Unmarshal([]byte(`"`+name+`"`), &plain) // a name from a corrupt line stays as it is
	return plain
}

type groupSet map[Names]*Figures

func (s groupSet) add(names Names, f *Figures) {
	sum := s[names]
	if sum == nil {
		sum = &Figures{}
		s[names] = sum
	}
	sum.Add(f)
}

func (s groupSet) sorted() []Group {
	groups := make([]Group, 0, len(s))
	for names, f := range s {
		groups = append(groups, Group{names, *f})
	}
	slices.SortFunc(groups, func(a, b Group) int {
		if a.Calls() != b.Calls() {
			return cmp.Compare(b.Calls(), a.Calls())
		}
		return cmp.Or(cmp.Compare(a.Agent, b.Agent), cmp.Compare(a.Upstream, b.Upstream),
			cmp.Compare(a.Tool, b.Tool), cmp.Compare(a.User, b.User), cmp.Compare(a.Group, b.Group))
	})
	return groups
}
