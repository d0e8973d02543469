package oversight

import (
	"context"
	"maps"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
)

type accessInput struct {
	Agent    string `query:"agent" maxLength:"63" doc:"Give an agent or a user, an upstream, or both."`
	User     string `query:"user" maxLength:"320" doc:"Needs the role auditor."`
	Upstream string `query:"upstream" maxLength:"63"`
	route.Page
}

type matrixInput struct {
	Of            string `query:"of" enum:"agents,users,groups" default:"agents" doc:"Users and groups need the role auditor."`
	Search        string `query:"search" maxLength:"320" doc:"Only rows whose name contains this string."`
	Upstream      string `query:"upstream" maxLength:"63" doc:"Only columns whose name contains this string."`
	Period        string `query:"period" enum:"1h,24h,30d" default:"30d" doc:"The period of calls and unused."`
	Unused        bool   `query:"unused" doc:"Only rows and columns that have an unused permit."`
	Limit         int    `query:"limit" minimum:"1" maximum:"200" default:"25"`
	After         string `query:"after" maxLength:"512"`
	Columns       int    `query:"columns" minimum:"1" maximum:"100" default:"10"`
	Sparse        bool   `query:"sparse" doc:"Only the cells with access, in as many columns as fit on a page."`
	AfterUpstream string `query:"afterUpstream" maxLength:"63"`
}

func (a *API) inspector() permissions.Inspector {
	version, view := a.Policies.Current()
	return permissions.Inspector{View: view, Policies: version, Now: a.Clock()}
}

const (
	usersNeedSecurity  = "what users may use is shown only to the roles auditor, security and owner"
	unmarked           = "No permit is marked as unused, because "
	onlyAgentsCompared = "the matrix compares only agents' permits with their calls."
)

func (a *API) serveGetAccess(ctx context.Context, in *accessInput) (*wire.AccessReport, error) {
	inspector := a.inspector()
	page := permissions.Page{After: in.After, Limit: in.Limit}
	grantee := wire.Grantee{Agent: in.Agent, User: lookup.PreferCallingID(ctx, inspector.View, in.User)}
	switch {
	case in.User != "" && !route.MaySeeUsers(ctx):
		return nil, huma.Error403Forbidden(usersNeedSecurity)
	case in.Upstream == "" || grantee != wire.Grantee{}:
		if err := lookup.ResolveGrantee(inspector.View, &grantee); err != nil {
			return nil, err
		}
		return new(inspector.Of(grantee, in.Upstream, page)), nil
	}
	u, ok := inspector.View.Upstream(in.Upstream)
	if !ok {
		return nil, route.ErrNoResource(manifest.KindUpstream, in.Upstream)
	}
	report, err := inspector.At(ctx, u, route.MaySeeUsers(ctx), page)
	report.Notes = append(report.Notes, noteOnUsers(ctx))
	return &report, err
}

// noteOnUsers says which users a list of grantees lacks.
func noteOnUsers(ctx context.Context) string {
	if route.MaySeeUsers(ctx) {
		return "Users appear here after their first sign-in."
	}
	return "Users are left out: " + usersNeedSecurity + "."
}

func (a *API) serveGetAccessMatrix(ctx context.Context, in *matrixInput) (*wire.AccessMatrix, error) {
	q := permissions.MatrixQuery{
		OfUsers: in.Of == "users", Search: in.Search, Upstream: in.Upstream, OnlyUnused: in.Unused, IsSparse: in.Sparse,
		Rows: permissions.Page{After: in.After, Limit: in.Limit}, Columns: permissions.Page{After: in.AfterUpstream, Limit: in.Columns},
	}
	if in.Of != "agents" && !route.MaySeeUsers(ctx) {
		return nil, huma.Error403Forbidden(usersNeedSecurity)
	}
	if in.Of == "groups" {
		inspector := a.inspector()
		m, err := inspector.GroupMatrix(ctx, q, matrixGroups(ctx, inspector.View))
		if q.OnlyUnused {
			m.Notes = append(m.Notes, unmarked+onlyAgentsCompared)
		}
		return &m, err
	}
	notes := a.addUsage(ctx, &q, in.Period)
	m, err := a.inspector().Matrix(ctx, q)
	m.Notes = append(m.Notes, notes...)
	return &m, err
}

// addUsage fills in the calls of the period, and returns what they do not cover.
func (a *API) addUsage(ctx context.Context, q *permissions.MatrixQuery, period string) (notes []string) {
	if q.OfUsers {
		return []string{unmarked + onlyAgentsCompared}
	}
	totals, err := a.readUsage(ctx, usage.Query{Period: period, By: "agent,upstream"})
	if err != nil {
		return []string{unmarked + "the totals cannot be read: " + err.Error()}
	}
	for _, node := range slices.Sorted(maps.Keys(totals.Missing)) {
		notes = append(notes, unmarked+"calls of node "+node+" are missing: "+totals.Missing[node])
	}
	if totals.Incomplete {
		notes = append(notes, unmarked+"the period has more names than the totals can keep apart.")
	}
	q.Calls = make(map[permissions.Pair]uint64, len(totals.Groups))
	q.IsComplete = len(notes) == 0
	q.Since = totals.Since.UnixMilli()
	for _, g := range totals.Groups {
		q.Calls[permissions.Pair{Agent: g.Agent, Upstream: g.Upstream}] = g.Allowed
	}
	return notes
}
