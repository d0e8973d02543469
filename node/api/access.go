package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lossesTimeout limits the search for everyone who loses access.
const lossesTimeout = 5 * time.Second

type accessInput struct {
	Agent    string `query:"agent" maxLength:"63" doc:"Give an agent or a user, an upstream, or both."`
	User     string `query:"user" maxLength:"320" doc:"Needs the role auditor."`
	Upstream string `query:"upstream" maxLength:"63"`
	route.Page
}

type matrixInput struct {
	Of            string `query:"of" enum:"agents,users" default:"agents" doc:"Users need the role auditor."`
	Search        string `query:"search" maxLength:"320" doc:"Only rows whose name contains this string."`
	Upstream      string `query:"upstream" maxLength:"63" doc:"Only columns whose name contains this string."`
	Period        string `query:"period" enum:"1h,24h,30d" default:"30d" doc:"The period of calls and unused."`
	Unused        bool   `query:"unused" doc:"Only rows and columns that have an unused permit."`
	Limit         int    `query:"limit" minimum:"1" maximum:"200" default:"25"`
	After         string `query:"after" maxLength:"512"`
	Columns       int    `query:"columns" minimum:"1" maximum:"100" default:"10"`
	AfterUpstream string `query:"afterUpstream" maxLength:"63"`
}

type withdrawalInput struct {
	DryRun bool `query:"dryRun" doc:"Report the edits and who loses access, without changing anything."`
	Body   wire.WithdrawalRequest
}

// registerAccess serves the answers of the package permissions. Those about users need the role auditor, because they reveal groups.
func (a *api) registerAccess(routes route.Table) {
	readers := route.Everyone.AndTeams()
	route.Handle(routes, route.Operation(readers, http.MethodGet, wire.PathAccess, "getAccess",
		"List what an agent or user may use, or who may use an upstream"), a.report)
	route.Handle(routes, route.Operation(readers, http.MethodGet, wire.PathMatrix, "getAccessMatrix",
		"Get a page of the matrix of agents or users and upstreams"), a.matrix)
}

func (a *api) registerAccessWithdrawal(routes route.Table) {
	route.Handle(routes, route.Operation(route.Security, http.MethodPost, wire.PathWithdrawal, "withdrawAccess",
		"Take a tool or an upstream away from an agent or user, as one revision of the policies"), a.withdraw)
}

func (a *api) inspector() permissions.Inspector {
	version, view := a.Policies.Current()
	return permissions.Inspector{View: view, Policies: version, Now: a.Clock()}
}

const usersNeedSecurity = "what users may use is shown only to the roles auditor, security and owner"

func (a *api) report(ctx context.Context, in *accessInput) (*permissions.AccessReport, error) {
	inspector, page := a.inspector(), permissions.Page{After: in.After, Limit: in.Limit}
	grantee := permissions.Grantee{Agent: in.Agent, User: in.User}
	switch {
	case in.User != "" && !route.MaySeeUsers(ctx):
		return nil, huma.Error403Forbidden(usersNeedSecurity)
	case in.Upstream == "" || grantee != permissions.Grantee{}:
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
	if route.MaySeeUsers(ctx) {
		report.Notes = append(report.Notes, "Users appear here after their first sign-in.")
	} else {
		report.Notes = append(report.Notes, "Users are left out: "+usersNeedSecurity+".")
	}
	return &report, err
}

func (a *api) matrix(ctx context.Context, in *matrixInput) (*permissions.AccessMatrix, error) {
	q := permissions.MatrixQuery{
		OfUsers: in.Of == "users", Search: in.Search, Upstream: in.Upstream, OnlyUnused: in.Unused,
		Rows: permissions.Page{After: in.After, Limit: in.Limit}, Columns: permissions.Page{After: in.AfterUpstream, Limit: in.Columns},
	}
	if q.OfUsers && !route.MaySeeUsers(ctx) {
		return nil, huma.Error403Forbidden(usersNeedSecurity)
	}
	notes := a.addUsage(ctx, &q, in.Period)
	m, err := a.inspector().Matrix(ctx, q)
	m.Notes = append(m.Notes, notes...)
	return &m, err
}

// addUsage fills in the calls of the period, and returns what they do not cover.
func (a *api) addUsage(ctx context.Context, q *permissions.MatrixQuery, period string) (notes []string) {
	const unmarked = "No permit is marked as unused, because "
	if q.OfUsers {
		return []string{unmarked + "the matrix compares only agents' permits with their calls."}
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
	q.Calls, q.IsComplete = make(map[permissions.Pair]uint64, len(totals.Groups)), len(notes) == 0
	q.Since = totals.Since.UnixMilli()
	for _, g := range totals.Groups {
		q.Calls[permissions.Pair{Agent: g.Agent, Upstream: g.Upstream}] = g.Allowed
	}
	return notes
}

func (a *api) withdraw(ctx context.Context, in *withdrawalInput) (*wire.WithdrawalAnswer, error) {
	w, out := in.Body.Withdrawal, &wire.WithdrawalAnswer{}
	var plan permissions.Plan
	version, _ := a.Policies.Current()
	inspector := permissions.Inspector{Policies: version, Now: a.Clock()}
	terms := wire.ChangeTerms{Message: cmp.Or(in.Body.Message, fmt.Sprintf("Take back %.200s from %s", w.Target(), w.Grantee))}
	list := func(v raftfsm.View) (edits []*edit, err error) {
		if err := lookup.ResolveGrantee(v, &w.Grantee); err != nil {
			return nil, err
		}
		inspector.View, inspector.Policies = v, inspector.Policies.At(v)
		if plan, err = inspector.Plan(w); errors.Is(err, permissions.ErrNotPermitted) {
			return nil, huma.Error409Conflict(fmt.Sprintf("no policy permits %s to %s, so there is nothing to take back", w.Target(), w.Grantee))
		} else if err != nil {
			return nil, err
		}
		var request wire.ChangeRequest
		request, out.Digest, err = changeOf(v, plan)
		if err != nil {
			return nil, err
		}
		if in.Body.Digest != "" && in.Body.Digest != out.Digest {
			return nil, huma.Error409Conflict("nothing was taken back, because the policies have changed since the preview: review it again")
		}
		return a.editsOf(v, &request)
	}
	answer, err := a.answerChange(ctx, change{ChangeMode: wire.ChangeMode{DryRun: in.DryRun}, ChangeTerms: terms, list: list})
	if err != nil {
		return nil, err
	}
	out.ChangeAnswer, out.Method = *answer, plan.Method
	if in.DryRun {
		limited, cancel := context.WithTimeout(ctx, lossesTimeout)
		defer cancel()
		out.Losses, out.Notes, err = inspector.Losses(limited, plan)
	}
	return out, err
}

// changeOf returns the change that carries out a plan, and a digest of its policies before and after.
func changeOf(v raftfsm.View, plan permissions.Plan) (change wire.ChangeRequest, digest string, err error) {
	hash := sha256.New()
	add := func(name string, after []byte) {
		var version uint64
		if stored, ok := v.Policy(name); ok {
			version = stored.ModifyIndex
		}
		fmt.Fprintf(hash, "%s %d %s\n", name, version, after)
	}
	for _, document := range plan.Put {
		text, err := json.Marshal(document)
		if err != nil {
			return change, "", err
		}
		change.Documents = append(change.Documents, text)
		add(document.Metadata.Name, text)
	}
	for _, name := range plan.Delete {
		change.Delete = append(change.Delete, wire.ResourceName{Kind: manifest.KindPolicy, Name: name})
		add(name, nil)
	}
	return change, fmt.Sprintf("%x", hash.Sum(nil)), nil
}
