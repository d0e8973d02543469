package permit

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/resourceuri"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file marks the uses of items that a rule's `after` names: before a call is forwarded, and again before its data is delivered, which
// may be long after the call.

const reasonNotMarked = "a policy remembers the use of this server, and this node cannot record the use at the cluster's leader"

// markCall is the last step before an allowed call is audited, so that a refused call leaves no mark.
func (d *Authorized) markCall(ctx context.Context) error {
	req := d.req
	if !req.IsAboutItem() || req.IsTaskRequest() || !req.Policies.RemembersCallsTo(req.Upstream.Name) {
		return nil
	}
	err := d.authority.cfg.Marks.Remember(ctx, req.Policies, markedCaller(req), d.authority.itemsOf(req))
	if err == nil || ctx.Err() != nil {
		return err
	}
	d.recordOverLimit(mcp.CodeStale, errors.New(reasonNotMarked+": "+err.Error()))
	return pipeline.Failure(pipeline.Stale, mcp.CodeStale, reasonNotMarked, "the call was not made: try again, or call another node")
}

// IsRemembered reports whether a rule's `after` names an item that req uses, so that its reply must pass MarkDelivery.
func (p *Permit) IsRemembered(req *pipeline.Request) bool {
	rules, _ := p.authority.cfg.Policies.Decider.Current()
	if !req.IsAboutItem() || !rules.RemembersCallsTo(req.Upstream.Name) {
		return false
	}
	for _, item := range p.authority.itemsOf(req) {
		if windows := rules.WindowsOf(item, req.Began); windows.Enforced > 0 {
			return true
		}
	}
	return false
}

// MarkDelivery must succeed before the client gets a message that has arrived for req. isOutOfBand says that the message may belong to
// another call in the same session. A message that cannot be traced to a call renews all of the caller's marks at the upstream. If it is
// only a log message, it is dropped instead, or an upstream that keeps logging would never let a rule end.
func (p *Permit) MarkDelivery(req *pipeline.Request, m *mcp.Message, isOutOfBand bool) (deliver bool, _ error) {
	a := p.authority
	rules, _ := a.cfg.Policies.Decider.Current()
	if !rules.RemembersCallsTo(req.Upstream.Name) || req.IsShared || req.Admin || !mayCarryData(req, m) {
		return true, nil
	}
	caller := markedCaller(p.req)
	var items []raftfsm.MarkedItem
	switch {
	case m.Method == "notifications/resources/updated":
		items = resourceItems(req.Upstream.Name, m.URI)
	case isOutOfBand || !req.IsAboutItem():
		items = a.cfg.Marks.MarkedAt(caller, req.Upstream.Name)
		if m.Method == "notifications/message" {
			return a.cfg.Marks.Covers(rules, caller, items), nil
		}
	default:
		items = a.itemsOf(req)
	}
	err := a.cfg.Marks.Remember(p.Context(), rules, caller, items)
	if err == nil || p.Context().Err() != nil {
		return err == nil, err
	}
	withheld := pipeline.GatewayFailure(pipeline.Stale, mcp.CodeStale, "the server's response is withheld: "+reasonNotMarked)
	withheld.Err = err
	return false, withheld
}

// mayCarryData is false for the messages that only say what an upstream offers, or keep a session going.
func mayCarryData(req *pipeline.Request, m *mcp.Message) bool {
	if m.Kind == mcp.Response {
		return req.IsAboutItem()
	}
	_, isListChange := mcp.ChangedList(m.Method)
	return !isListChange && m.Method != "ping" && m.Method != "roots/list" && m.Method != mcp.MethodAcknowledged
}

func markedCaller(req *pipeline.Request) callmark.Caller {
	return callmark.Caller{
		Agent: req.Caller.Agent.Name, User: req.Caller.UserID(), Workload: req.Caller.Workload.RepositoryKey(),
		Token: identity.NewForwardedToken(req.Client.Header, req.Client.Audience),
	}
}

// itemsOf returns the items that a request uses, under the names that the upstream has for them.
func (a *Authority) itemsOf(req *pipeline.Request) (items []raftfsm.MarkedItem) {
	upstream := req.Upstream.Name
	for _, task := range req.Tasks {
		items = append(items, raftfsm.MarkedItem{Upstream: upstream, Action: "tools/call", Name: task.Tool})
	}
	for query := range a.cfg.Policies.queries(req) {
		if query.Action == "resources/read" {
			items = append(items, resourceItems(upstream, query.Item)...)
		} else {
			items = append(items, raftfsm.MarkedItem{Upstream: upstream, Action: query.Action, Name: query.Item})
		}
	}
	return items
}

// resourceItems returns both forms of a URI, because the upstream may look up either.
func resourceItems(upstream, uri string) (items []raftfsm.MarkedItem) {
	for _, form := range resourceuri.Parse(uri).Forms() {
		items = append(items, raftfsm.MarkedItem{Upstream: upstream, Action: "resources/read", Name: form})
	}
	return items
}
