package server

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/credential/regional"
	"github.com/sallyport-gateway/sallyport/node/gateway"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/toolreport"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// toolLister lists an upstream's tools for an administrator, on a node of the upstream's regions.
type toolLister struct {
	read       func() raftfsm.View
	gateway    *gateway.Gateway
	reporter   *toolreport.Reporter
	assertions *assertion.Cache
	task       *regional.Task[toolListRequest, toolList]
}

type toolListRequest struct {
	Upstream string `json:"upstream"`
	// TokenID names the administrator in the audit log. The token itself never goes to an edge.
	TokenID   string             `json:"tokenID"`
	Assertion assertion.Response `json:"assertion,omitzero"`
}

type toolList struct {
	Tools []admin.ListedTool `json:"tools,omitempty"`
	// Refusal accompanies an error: see admin.RefusedListError.
	Refusal string `json:"refusal,omitempty"`
	// LacksAccount accompanies an error: the administrator must connect an account, or sign in again.
	LacksAccount bool `json:"lacksAccount,omitempty"`
}

func newToolLister(regions *regional.Router, g *gateway.Gateway, reporter *toolreport.Reporter, assertions *assertion.Cache) *toolLister {
	l := &toolLister{read: regions.Cluster.Read, gateway: g, reporter: reporter, assertions: assertions}
	l.task = regional.NewTask(regions, "/upstreams/tools", l.listHere)
	return l
}

// list implements admin.Config.ListTools.
func (l *toolLister) list(ctx context.Context, name, tokenID string) ([]admin.ListedTool, error) {
	u, ok := l.read().Upstream(name)
	if !ok {
		return nil, pipeline.NoUpstream(name)
	}
	result, err := l.task.Run(ctx, u, func(toEdge bool) (r toolListRequest, err error) {
		r = toolListRequest{Upstream: name, TokenID: tokenID}
		if toEdge && u.Assertion.Enabled {
			r.Assertion, err = l.assertions.IssueForAdmin(ctx, u)
		}
		return r, err
	})
	if err != nil && result.Output.LacksAccount {
		return nil, credential.ErrConnect
	}
	if err != nil && result.Output.Refusal != "" {
		err = &admin.RefusedListError{Err: err, Refusal: result.Output.Refusal}
	}
	return result.Output.Tools, err
}

// listHere waits until the tools are stored, for the administrator's next command.
func (l *toolLister) listHere(ctx context.Context, r toolListRequest) (list toolList, err error) {
	if u, ok := l.read().Upstream(r.Upstream); ok && r.Assertion.JWT != "" {
		l.assertions.PutForAdmin(u, r.Assertion)
	}
	tools, err := l.gateway.ListTools(ctx, r.Upstream, r.TokenID)
	l.reporter.Await(ctx, r.Upstream)
	for _, tool := range tools {
		var t admin.ListedTool
		t.Name, _ = tool.Text("name")
		t.Description, _ = tool.Text("description")
		t.ReadOnly, t.Destructive = mcp.Hints(tool)
		list.Tools = append(list.Tools, t)
	}
	if failure, ok := errors.AsType[*pipeline.Error](err); ok {
		list.Refusal = failure.Refusal
		list.LacksAccount = failure.Connect != nil
	}
	return list, err
}
