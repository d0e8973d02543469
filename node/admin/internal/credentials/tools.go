package credentials

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// explainListFailure returns the status 409 if the administrator has no account to list with, which says nothing about the upstream.
func explainListFailure(v raftfsm.View, p route.Principal, u *raftfsm.Upstream, err error) error {
	perPerson := "server " + u.Name + " lists its tools only with a person's own account"
	switch {
	case u.PerUser() && v.SignedInAdmin(p.TokenID) == nil:
		return huma.Error409Conflict(perPerson + ", and only a sign-in uses yours: sign in as a person, in the console or with `sallyport login`")
	case errors.Is(err, credential.ErrConnect):
		return huma.Error409Conflict(perPerson + ", and you have none that works: once you may use the server, connect yours at " +
			credential.ConnectPage(v, u.Name))
	}
	return huma.Error502BadGateway(describeListFailure(p, err))
}

// describeListFailure tells an administrator no more about a failed list than its audit record would.
func describeListFailure(p route.Principal, err error) string {
	refused, ok := errors.AsType[*RefusedListError](err)
	switch {
	case !ok, auditrecord.RepeatsStatus(refused.Refusal, err.Error()):
		return err.Error()
	case p.MayReadRefusals():
		return auditrecord.WithRefusal(err.Error(), refused.Refusal)
	}
	return err.Error() + "; the server's reason is in the audit log, for the roles auditor, security and owner"
}

func (a *API) holdsOf(t *raftfsm.Tool) policy.Holds { return a.Policies.HoldsOf(t, a.Clock()) }

// needsApproval reports whether a tool has changed, is new under a pin, or waits for review.
func (a *API) needsApproval(t *raftfsm.Tool) bool { return t.Changed() || len(a.holdsOf(t)) > 0 }

func newTool(t *raftfsm.Tool, holds policy.Holds) *wire.Tool {
	waits := len(holds) > 0
	return &wire.Tool{
		Upstream: t.Upstream, Name: t.Name, Approved: !t.Changed() && !waits, ReadOnly: t.ReadOnly, Destructive: t.Destructive,
		Seen: wire.Time(t.ModifyTime), Digest: hex.EncodeToString(t.Digest), New: t.IsNew() || waits,
		Waits: holds.Reason(), ListedWithout: t.ListedWithout,
	}
}

// ToolWithSchema describes a tool with its description, its input schema and, if it has changed, its approved version.
func ToolWithSchema(t *raftfsm.Tool, holds policy.Holds) *wire.Tool {
	tool := newTool(t, holds)
	tool.Description = t.Description
	tool.InputSchema = t.InputSchema
	tool.ApprovedVersion = approvedVersion(t)
	return tool
}

type listToolsInput struct {
	Upstream string `query:"upstream" maxLength:"63"`
	Changed  bool   `query:"changed" doc:"Only tools that are not approved."`
	Schemas  bool   `query:"schemas" doc:"Add the input schemas and descriptions."`
	route.SearchPage
}

func (a *API) serveListTools(_ context.Context, in *listToolsInput) (*wire.List[wire.Tool], error) {
	idOf := func(t *raftfsm.Tool) string { return raftfsm.ToolID(t.Upstream, t.Name) }
	view := a.Store.Read()
	tools := raftfsm.From[raftfsm.Tool](view, in.After)
	if in.Upstream != "" {
		tools = view.Tools(in.Upstream)
	}
	off := policy.FindOffTools(view, a.Clock())
	return route.PageOf(in.Page, tools, idOf, func(t *raftfsm.Tool) *wire.Tool {
		if t.IsGone() || (in.Changed && !a.needsApproval(t)) || !in.MatchesWords(idOf(t)) {
			return nil
		}
		tool := newTool(t, a.holdsOf(t))
		if in.Schemas {
			tool = ToolWithSchema(t, a.holdsOf(t))
		}
		tool.Off = off.Has(t.Upstream, t.Name)
		return tool
	}), nil
}

type askInput struct {
	Name string `path:"name" maxLength:"31"`
}

func (a *API) serveAskTools(ctx context.Context, in *askInput) (*wire.List[wire.Tool], error) {
	if err := a.RequireOwn(ctx, manifest.KindUpstream, in.Name); err != nil {
		return nil, err
	}
	u, ok := a.Store.Read().Upstream(in.Name)
	if !ok {
		return nil, route.ErrNoResource(manifest.KindUpstream, in.Name)
	}
	// Detach the call from the admin token: a token refresh that it triggers must be stored even if that admin token is revoked meanwhile.
	listed, err := a.ListTools(cluster.WithAuthor(ctx, ""), in.Name, route.Caller(ctx).TokenID)
	if err != nil {
		return nil, explainListFailure(a.Store.Read(), route.Caller(ctx), u, err)
	}
	out := &wire.List[wire.Tool]{Items: []*wire.Tool{}}
	view := a.Store.Read()
	for _, t := range listed {
		tool := &wire.Tool{
			Upstream: in.Name, Name: t.Name, Approved: true, Seen: a.Clock().UTC(), ReadOnly: t.ReadOnly, Destructive: t.Destructive,
		}
		if known, ok := view.Tool(in.Name, t.Name); ok {
			tool = newTool(known, a.holdsOf(known))
		}
		tool.Description = t.Description
		out.Items = append(out.Items, tool)
	}
	for t := range view.Tools(in.Name) { // add the unapproved tools, which a pin or a review hides from the list
		if a.needsApproval(t) && !slices.ContainsFunc(listed, func(l ListedTool) bool { return l.Name == t.Name }) {
			tool := newTool(t, a.holdsOf(t))
			tool.Description = t.Description
			out.Items = append(out.Items, tool)
		}
	}
	a.markOffTools(out.Items)
	return out, nil
}

func (a *API) markOffTools(tools []*wire.Tool) {
	off := policy.FindOffTools(a.Store.Read(), a.Clock())
	for _, t := range tools {
		t.Off = off.Has(t.Upstream, t.Name)
	}
}

type approveInput struct{ Body wire.ApproveTools }

func (a *API) serveApproveTools(ctx context.Context, in *approveInput) (*wire.List[wire.Tool], error) {
	out := &wire.List[wire.Tool]{Items: []*wire.Tool{}}
	view := a.Store.Read()
	command, err := a.approvalCommand(in.Body, view)
	if err != nil || (len(command.Names) == 0 && !view.CanClosePin(command.Upstream)) {
		return out, err
	}
	_, err = a.Commit(ctx, route.Action{Method: "approve", Kind: "tools of", Name: in.Body.Upstream}, command)
	if errors.Is(err, raftfsm.ErrConflict) {
		err = errNotReviewed()
	}
	if err != nil {
		return nil, err
	}
	for _, name := range command.Names {
		if t, ok := a.Store.Read().Tool(in.Body.Upstream, name); ok {
			out.Items = append(out.Items, newTool(t, a.holdsOf(t)))
		}
	}
	a.markOffTools(out.Items)
	return out, nil
}

// approvalCommand selects the tools to approve. If the request has digests, they must be exactly those of the selected tools.
func (a *API) approvalCommand(in wire.ApproveTools, v raftfsm.View) (*raftfsm.ApproveTools, error) {
	if _, ok := v.Upstream(in.Upstream); !ok {
		return nil, huma.Error404NotFound(fmt.Sprintf("there is no server %q: `sallyport get servers` lists them", in.Upstream))
	}
	c := &raftfsm.ApproveTools{Time: a.Now(), Upstream: in.Upstream}
	if in.CloseOnly {
		if len(in.Names)+len(in.Digests) > 0 {
			return nil, huma.Error422UnprocessableEntity("closeOnly approves no tool: omit either it, or names and digests")
		}
		return c, nil
	}
	for _, name := range in.Names {
		c.Names = append(c.Names, toolsNamed(v, in.Upstream, name)...)
	}
	reviewed := slices.Compact(slices.Sorted(slices.Values(in.Digests)))
	for t := range v.Tools(in.Upstream) {
		_, isReviewed := slices.BinarySearch(reviewed, hex.EncodeToString(t.Digest))
		if len(in.Names) == 0 && (isReviewed || (len(reviewed) == 0 && a.needsApproval(t))) {
			c.Names = append(c.Names, t.Name)
		}
	}
	var current []string
	for _, name := range c.Names {
		t, ok := v.Tool(in.Upstream, name)
		if !ok {
			return nil, huma.Error404NotFound(fmt.Sprintf("the gateway has not seen a tool %q at server %q", name, in.Upstream))
		}
		c.Digests = append(c.Digests, t.Digest)
		current = append(current, hex.EncodeToString(t.Digest))
	}
	slices.Sort(current)
	if len(reviewed) > 0 && !slices.Equal(reviewed, slices.Compact(current)) {
		return nil, errNotReviewed()
	}
	return c, nil
}

func errNotReviewed() error {
	return huma.Error409Conflict("nothing was accepted, because a tool's definition is not the one that you reviewed: review it again")
}

// toolsNamed returns the own names of the upstream's tools that a name or pattern selects, or the name itself if it selects none.
func toolsNamed(v raftfsm.View, upstream, name string) (names []string) {
	if _, ok := v.Tool(upstream, name); !ok {
		for t := range v.Tools(upstream) {
			if toolname.SelectsWithin(name, upstream, t.Name) {
				names = append(names, t.Name)
			}
		}
	}
	if names == nil {
		return []string{name}
	}
	return names
}
