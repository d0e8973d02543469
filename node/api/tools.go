package api

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Tool describes an upstream's tool, as seen in the tools/list responses that passed through the gateway.
type Tool struct {
	Upstream string `json:"upstream"`
	Name     string `json:"name"`
	// Approved is false if the definition has changed since it was last approved, or if the tool is new. If the upstream has spec.pin, calls
	// to the tool are then refused.
	Approved        bool            `json:"approved"`
	New             bool            `json:"new,omitempty" doc:"The tool appeared after the pin closed, and was never approved."`
	Digest          string          `json:"digest,omitempty" doc:"Identifies this definition in an approval."`
	ReadOnly        bool            `json:"readOnly,omitempty" doc:"The tool's own readOnlyHint."`
	Destructive     bool            `json:"destructive,omitempty"`
	Seen            time.Time       `json:"seen" doc:"When this definition was first seen."`
	Description     string          `json:"description,omitempty" doc:"Set by askTools, or with schemas=true."`
	InputSchema     json.RawMessage `json:"inputSchema,omitempty" doc:"With schemas=true, unless it is too large to be kept."`
	ApprovedVersion *ToolVersion    `json:"approvedVersion,omitempty" doc:"With schemas=true, for a changed tool of a pinned upstream."`
}

// ListedTool is a tool as an upstream has just listed it.
type ListedTool struct {
	Name, Description     string
	ReadOnly, Destructive bool
}

// RefusedListError is the failure of Config.ListTools if the upstream or its token endpoint has given a reason.
type RefusedListError struct {
	Err error
	// Refusal is that of the list's audit record. It is not part of the message, because not every administrator may read it.
	Refusal string
}

func (e *RefusedListError) Error() string { return e.Err.Error() }

// describeListFailure tells an administrator no more about a failed list than its audit record would.
func describeListFailure(p principal, err error) string {
	refused, ok := errors.AsType[*RefusedListError](err)
	switch {
	case !ok:
		return err.Error()
	case p.mayReadRefusals():
		return err.Error() + "; refusal: " + refused.Refusal
	}
	return err.Error() + "; the server's reason is in the audit log, for the roles auditor, security and owner"
}

// ApproveTools names the tools whose current definitions are to be approved.
type ApproveTools struct {
	Upstream string   `json:"upstream" minLength:"1" maxLength:"63"`
	Names    []string `json:"names,omitempty" maxItems:"2000" nullable:"false" doc:"The default is all changed and new tools."`
	// Digests are the hashes of the reviewed definitions. They keep an upstream from replacing a definition between its review and its
	// approval.
	Digests   []string `json:"digests,omitempty" maxItems:"2000" nullable:"false" doc:"Approve only the definitions with these digests."`
	CloseOnly bool     `json:"closeOnly,omitempty" doc:"Only close the upstream's pin, which every approval does."`
}

func newTool(t *raftfsm.Tool) *Tool {
	return &Tool{
		Upstream: t.Upstream, Name: t.Name, Approved: !t.Changed(), ReadOnly: t.ReadOnly, Destructive: t.Destructive, Seen: at(t.ModifyTime),
		Digest: hex.EncodeToString(t.Digest), New: t.IsNew(),
	}
}

func (a *api) registerTools(routes table) {
	type listInput struct {
		Upstream string `query:"upstream" maxLength:"63"`
		Changed  bool   `query:"changed" doc:"Only tools that are not approved."`
		Schemas  bool   `query:"schemas" doc:"Add the input schemas and descriptions."`
		SearchPage
	}
	handle(routes, operation(everyone.andTeams(), http.MethodGet, "/v1/tools", "listTools",
		"List the tools that the gateway has seen at upstreams"),
		func(_ context.Context, in *listInput) (*List[Tool], error) {
			idOf := func(t *raftfsm.Tool) string { return raftfsm.ToolID(t.Upstream, t.Name) }
			view := a.Store.Read()
			tools := raftfsm.From[raftfsm.Tool](view, in.After)
			if in.Upstream != "" {
				tools = view.Tools(in.Upstream)
			}
			return searchOf(in.SearchPage, tools, idOf, func(t *raftfsm.Tool) *Tool {
				if in.Changed && !t.Changed() {
					return nil
				}
				tool := newTool(t)
				if in.Schemas {
					tool.Description = t.Description
					tool.InputSchema = t.InputSchema
					tool.ApprovedVersion = approvedVersion(t)
				}
				return tool
			}), nil
		})

	type askInput struct {
		Name string `path:"name" maxLength:"31"`
	}
	ask := operation(operators.andTeams(), http.MethodPost, "/v1/upstreams/{name}/tools", "askTools",
		"Fetch an upstream's tool list with the gateway's own credential")
	handle(routes, ask, func(ctx context.Context, in *askInput) (*List[Tool], error) {
		if err := a.requireOwn(ctx, manifest.KindUpstream, in.Name); err != nil {
			return nil, err
		}
		if _, ok := a.Store.Read().Upstream(in.Name); !ok {
			return nil, errNoResource(manifest.KindUpstream, in.Name)
		}
		// Detach the call from the admin token: a token refresh that it triggers must be stored even if that admin token is revoked meanwhile.
		listed, err := a.ListTools(cluster.WithAuthor(ctx, ""), in.Name, caller(ctx).tokenID)
		if err != nil {
			return nil, huma.Error502BadGateway(describeListFailure(caller(ctx), err))
		}
		out, view := &List[Tool]{Items: []*Tool{}}, a.Store.Read()
		for _, t := range listed {
			tool := &Tool{Upstream: in.Name, Name: t.Name, Approved: true, Seen: a.Clock().UTC(), ReadOnly: t.ReadOnly, Destructive: t.Destructive}
			if known, ok := view.Tool(in.Name, t.Name); ok {
				tool = newTool(known)
			}
			tool.Description = t.Description
			out.Items = append(out.Items, tool)
		}
		for t := range view.Tools(in.Name) { // add the unapproved tools, which the gateway hides from the list of an upstream with spec.pin
			if t.Changed() && !slices.ContainsFunc(listed, func(l ListedTool) bool { return l.Name == t.Name }) {
				tool := newTool(t)
				tool.Description = t.Description
				out.Items = append(out.Items, tool)
			}
		}
		return out, nil
	})

	type approveInput struct{ Body ApproveTools }
	approve := operation(security, http.MethodPost, "/v1/tools/approve", "approveTools", "Approve the current definitions of tools")
	handle(routes, approve, func(ctx context.Context, in *approveInput) (*List[Tool], error) {
		out, view := &List[Tool]{Items: []*Tool{}}, a.Store.Read()
		command, err := approvalCommand(in.Body, view, a.now())
		if err != nil || len(command.Names) == 0 && !view.CanClosePin(command.Upstream) {
			return out, err
		}
		_, err = a.commit(ctx, action{method: "approve", kind: "tools of", name: in.Body.Upstream}, command)
		if errors.Is(err, raftfsm.ErrConflict) {
			err = errNotReviewed()
		}
		if err != nil {
			return nil, err
		}
		for _, name := range command.Names {
			if t, ok := a.Store.Read().Tool(in.Body.Upstream, name); ok {
				out.Items = append(out.Items, newTool(t))
			}
		}
		return out, nil
	})
}

// approvalCommand selects the tools to approve. If the request has digests, they must be exactly those of the selected tools.
func approvalCommand(in ApproveTools, v raftfsm.View, now int64) (*raftfsm.ApproveTools, error) {
	if _, ok := v.Upstream(in.Upstream); !ok {
		return nil, huma.Error404NotFound(fmt.Sprintf("there is no upstream %q: `sallyport get upstreams` lists them", in.Upstream))
	}
	c := &raftfsm.ApproveTools{Time: now, Upstream: in.Upstream}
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
		if len(in.Names) == 0 && (isReviewed || len(reviewed) == 0 && t.Changed()) {
			c.Names = append(c.Names, t.Name)
		}
	}
	var current []string
	for _, name := range c.Names {
		t, ok := v.Tool(in.Upstream, name)
		if !ok {
			return nil, huma.Error404NotFound(fmt.Sprintf("the gateway has not seen a tool %q at upstream %q", name, in.Upstream))
		}
		c.Digests, current = append(c.Digests, t.Digest), append(current, hex.EncodeToString(t.Digest))
	}
	slices.Sort(current)
	if len(reviewed) > 0 && !slices.Equal(reviewed, slices.Compact(current)) {
		return nil, errNotReviewed()
	}
	return c, nil
}

func errNotReviewed() error {
	return huma.Error409Conflict("nothing was approved, because a tool's definition is not the one that you reviewed: review it again")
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
