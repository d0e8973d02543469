package api

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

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

func (a *api) registerUsage(routes table) {
	type usageInput struct {
		Period   string `query:"period" enum:"1h,24h,30d" default:"24h"`
		Agent    string `query:"agent" maxLength:"63"`
		Upstream string `query:"upstream" maxLength:"63"`
		Tool     string `query:"tool" maxLength:"128" doc:"A tool's name at its upstream."`
		User     string `query:"user" maxLength:"320" doc:"IDP#SUB, an email address or a login."`
		Group    string `query:"group" maxLength:"1024" doc:"Only the calls of this group's present members, as IDP#NAME."`
		By       string `query:"by" pattern:"^(agent|upstream|tool|user|group)(,(agent|upstream|tool|user|group))*$" doc:"What to group by."`
		Limit    int    `query:"limit" minimum:"0" doc:"The maximum number of groups; 0 for all."`
	}
	get := operation(everyone.andTeams().evenIfStale(), http.MethodGet, PathUsage, "getUsage", "Calls, denials, failures and latency")
	get.Description += " Users and groups need the role auditor; a team may see the users of its own agent or upstream." +
		" With either, the figures cover only calls for users, and have neither tools nor latency."
	handle(routes, get, func(ctx context.Context, in *usageInput) (*Usage, error) {
		filter := usage.Names{Agent: in.Agent, Upstream: in.Upstream, Tool: in.Tool, User: in.User, Group: in.Group}
		v, q := a.Store.Read(), usage.Query{Period: in.Period, Filter: filter, By: in.By}
		if err := resolveUsagePeople(ctx, v, &q); err != nil {
			return nil, err
		}
		u, err := a.readUsage(ctx, q)
		if in.Limit > 0 && len(u.Groups) > in.Limit {
			u.Groups, u.Omitted = u.Groups[:in.Limit], len(u.Groups)-in.Limit
		}
		for i, g := range u.Groups {
			u.Groups[i].UserName = userName(ctx, v, g.User)
		}
		return &u, err
	})
}

// readUsage collects the totals of all nodes for the period that ends now.
func (a *api) readUsage(ctx context.Context, q usage.Query) (Usage, error) {
	q.Now = a.Clock()
	m, err := a.Usage(ctx, q)
	if err != nil {
		return Usage{}, huma.Error422UnprocessableEntity(err.Error())
	}
	u := Usage{
		Since: m.Period.Start(q.Now), Step: manifest.Duration(m.Period.Step), Groups: []UsageGroup{},
		Missing: m.Missing, Incomplete: m.Incomplete, GroupsUnknown: m.GroupsUnknown,
	}
	var total usage.Figures
	for _, f := range m.Series {
		total.Add(&f)
		u.Series = append(u.Series, usageFigures(&f))
	}
	for _, g := range m.Groups {
		u.Groups = append(u.Groups, UsageGroup{
			Agent: g.Agent, Upstream: g.Upstream, Tool: g.Tool, User: g.User, Group: g.Group, UsageFigures: usageFigures(&g.Figures),
		})
	}
	u.Total = usageFigures(&total)
	return u, nil
}

func usageFigures(f *usage.Figures) UsageFigures {
	p50, p95 := manifest.Duration(f.Quantile(.5)), manifest.Duration(f.Quantile(.95))
	return UsageFigures{f.Calls(), f.Allowed, f.Denied, f.Asked, f.Failed, p50, p95}
}
