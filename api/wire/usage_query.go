package wire

// UsageQuery selects and groups calls. An empty filter matches all.
type UsageQuery struct {
	Period                string // one of UsagePeriods; empty for a day
	Agent, Upstream, Tool string
	User, Group           string
	By                    string // one of Breakdowns, or several with commas
	Limit                 int    // the maximum number of groups; 0 for all
	Unused                bool   // asks for Usage.Unused instead of groups
}

// Breakdowns returns the values of By that go with the query's filters. Groups' calls are not counted by tool.
func (q UsageQuery) Breakdowns() []string {
	switch {
	case q.Group != "":
		return []string{"user", "agent", "upstream"}
	case q.User != "" && q.Tool != "": // each of these costs a search of the audit log
		return []string{"agent", "tool"}
	case q.User != "" || q.Tool != "":
		return []string{"user", "agent", "upstream", "tool"}
	}
	return []string{"user", "group", "agent", "upstream", "tool"}
}
