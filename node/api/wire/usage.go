package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
)

// PathUsage is the path of the cluster's usage totals.
const PathUsage = "/v1/usage"

// Usage holds the totals of all nodes' audit logs for one period.
type Usage struct {
	Since      time.Time         `json:"since" doc:"The start of the first interval."`
	Step       manifest.Duration `json:"step" doc:"The length of an interval."`
	Total      UsageFigures      `json:"total"`
	Series     []UsageFigures    `json:"series" nullable:"false" doc:"One element for each interval, ending with the current one."`
	Groups     []UsageGroup      `json:"groups" nullable:"false" doc:"The groups that the parameter by asks for, with the most calls first."`
	Omitted    int               `json:"omitted,omitempty" doc:"The number of groups beyond the limit."`
	Missing    map[string]string `json:"missing,omitempty" doc:"The nodes whose figures are absent or too low, each with the reason."`
	Incomplete bool              `json:"incomplete,omitempty" doc:"There were too many names, so groups and filtered figures may lack calls."`

	GroupsUnknown uint64 `json:"groupsUnknown,omitempty" doc:"The calls that count for no group, because their users' groups are unknown."`
}

// UsageFigures counts calls.
type UsageFigures struct {
	Calls   uint64            `json:"calls" doc:"The sum of allowed and denied."`
	Allowed uint64            `json:"allowed" doc:"Calls of tools, prompts and resources."`
	Denied  uint64            `json:"denied" doc:"Denied requests of any method."`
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
func UsagePeriods() (names []string) {
	for _, p := range usage.Periods() {
		names = append(names, p.Name)
	}
	return names
}
