package wire

import (
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// The paths of the cluster's usage totals, and of their spreadsheet.
const (
	PathUsage       = "/v1/usage"
	PathUsageExport = PathUsage + "/export"
)

// Usage holds the totals of all nodes' audit logs for one period.
type Usage struct {
	Since      time.Time         `json:"since" doc:"The start of the first interval."`
	Step       manifest.Duration `json:"step" doc:"The length of an interval."`
	Total      UsageFigures      `json:"total"`
	Series     []UsageFigures    `json:"series" nullable:"false" doc:"One element for each interval, ending with the current one."`
	Groups     []UsageGroup      `json:"groups" nullable:"false" doc:"The groups that the parameter by asks for, with the most calls first."`
	Omitted    int               `json:"omitted,omitempty" doc:"The number of groups, or of unused upstreams and tools, beyond the limit."`
	Missing    map[string]string `json:"missing,omitempty" doc:"The nodes whose figures are absent or too low, each with the reason."`
	LostEnds   []string          `json:"lostEnds,omitempty" doc:"The nodes in missing that were removed, and lack at most their last calls."`
	Incomplete bool              `json:"incomplete,omitempty" doc:"There were too many names, so groups and filtered figures may lack calls."`

	GroupsUnknown uint64 `json:"groupsUnknown,omitempty" doc:"The calls that count for no group, because their users' groups are unknown."`

	Filter       *UsageFilter `json:"filter,omitempty" doc:"The filters as they were understood. Releases up to 0.6.0 omit it."`
	UnknownNames []string     `json:"unknownNames,omitempty" doc:"If no call was found, a sentence for each filter that names nothing known."`
	CountedSince time.Time    `json:"countedSince,omitzero" doc:"Set if a search ran out of time. The figures lack earlier calls."`
	Unused       []Unused     `json:"unused,omitzero" nullable:"false" doc:"What the parameter unused asks for: upstreams, and then tools."`
}

// IsExact reports whether the figures have all the calls that were asked for. Otherwise a zero among them means "unknown".
func (u Usage) IsExact() bool {
	return len(u.Missing) == 0 && !u.Incomplete && u.GroupsUnknown == 0 && len(u.UnknownNames) == 0 && u.CountedSince.IsZero()
}

// FormatCount formats one of the figures. Unless they are exact, it returns "unknown" for zero, and otherwise a text like "at least 3".
func (u Usage) FormatCount(n uint64) string {
	switch {
	case u.IsExact():
		return strconv.FormatUint(n, 10)
	case n == 0:
		return "unknown"
	}
	return "at least " + strconv.FormatUint(n, 10)
}

// UsageFilter holds the filters of a query, with the names that audit records have.
type UsageFilter struct {
	Agent    string `json:"agent,omitempty"`
	Upstream string `json:"upstream,omitempty"`
	Tool     string `json:"tool,omitempty"`
	User     string `json:"user,omitempty"`
	Group    string `json:"group,omitempty"` // a group of users, as IDP#NAME
}

// Unused is an upstream or a tool for which no allowed call was counted.
type Unused struct {
	Upstream   string    `json:"upstream"`
	Tool       string    `json:"tool,omitempty" doc:"Absent if the whole upstream is meant."`
	KnownSince time.Time `json:"knownSince" doc:"When the upstream was added, or the tool was first listed."`
	Uncertain  string    `json:"uncertain,omitempty" doc:"Why it is unknown whether it is unused. Absent if that is certain."`
}

// UsageFigures counts calls.
type UsageFigures struct {
	Calls   uint64            `json:"calls" doc:"The sum of allowed and denied."`
	Allowed uint64            `json:"allowed" doc:"Calls of tools, prompts and resources."`
	Denied  uint64            `json:"denied" doc:"Denied requests, except streams."`
	Asked   uint64            `json:"asked" doc:"Requests for approval. An approved call also counts as allowed."`
	Failed  uint64            `json:"failed" doc:"Allowed calls that failed."`
	P50     manifest.Duration `json:"p50,omitzero" doc:"The median duration of allowed calls, within 13%."`
	P95     manifest.Duration `json:"p95,omitzero"`
}

// UsageGroup counts the calls of one agent, upstream, tool, user or group of users, or of a combination.
type UsageGroup struct {
	Agent    string `json:"agent,omitempty"`
	Upstream string `json:"upstream,omitempty"`
	Tool     string `json:"tool,omitempty"`
	User     string `json:"user,omitempty" doc:"IDP#SUB."`
	UserName string `json:"userName,omitempty" doc:"The user's present name. Teams do not see it."`
	Group    string `json:"group,omitempty" doc:"IDP#NAME. A call counts for each group that its user is in now."`
	UsageFigures
}

// UsagePeriods returns the names of the periods for which there are totals, the shortest first.
func UsagePeriods() []string { return []string{"1h", "24h", "7d", "30d"} }
