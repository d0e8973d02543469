package bridge

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// listenMethod opens a long-lived stream of notifications (MCP 2026-07-28).
const listenMethod = "subscriptions/listen"

// subscribe forwards subscriptions/listen. Once the stream has opened, it is reopened on another node if its node fails.
func (r *relay) subscribe(c *call) ([]byte, error) {
	var at cursor
	open, failures := false, 0
	pass := func(m message) {
		if open && m.Method == "notifications/subscriptions/acknowledged" {
			// The client already has an acknowledgement, but may have missed changes while the stream was down.
			r.notifyMissedChanges(m)
		} else {
			r.forwardToClient(m)
		}
		open, failures = true, 0
	}
	for ; ; failures++ {
		if failures > 0 && retry.Sleep(c.ctx, at.reopenDelay(failures)) != nil {
			return nil, context.Cause(c.ctx)
		}
		reply, from, err := r.modernOnce(c.ctx, c.message, c.version, &at, pass)
		if errors.Is(err, errNoResponse) {
			err = streamEndedEarly(from, err, open || at.broken)
		}
		switch {
		case c.ctx.Err() != nil:
			return nil, context.Cause(c.ctx)
		case err == nil && !(open && r.nodes.failOverIfUnready(c.ctx, from)):
			return reply.withID(c.ID), nil
		case err != nil && !isBrokenConnection(err) && !(open && isUnreachable(err)):
			return nil, err
		case err != nil && !open && failures == maxRetries:
			return nil, err
		}
		r.log.Info("reopening the subscription", "error", err)
	}
}

func isUnreachable(err error) bool {
	var f *failure
	return errors.As(err, &f) && f.code == codeUnreachable
}

// notifyMissedChanges notifies the client that everything in the subscription may have changed.
func (r *relay) notifyMissedChanges(acknowledged message) {
	var granted struct {
		Tools     bool `json:"toolsListChanged"`
		Prompts   bool `json:"promptsListChanged"`
		Resources bool `json:"resourcesListChanged"`
	}
	_ = json.Unmarshal(acknowledged.Filter, &granted) // if the filter is invalid, no notifications are sent
	meta := mcp.Object{}.Set(mcp.MetaSubscription, member(acknowledged.Meta.Raw, mcp.MetaSubscription))
	notify := func(method string, params mcp.Object) {
		m, err := parseMessage(mcp.RequestBody(nil, method, slices.Concat(mcp.Object{}.SetObject("_meta", meta), params).JSON()))
		if err == nil {
			r.forwardToClient(m)
		}
	}
	for _, list := range []struct {
		granted bool
		method  string
	}{
		{granted.Tools, "notifications/tools/list_changed"},
		{granted.Prompts, "notifications/prompts/list_changed"},
		{granted.Resources, "notifications/resources/list_changed"},
	} {
		if list.granted {
			notify(list.method, nil)
		}
	}
	for _, uri := range mcp.TextsOf(member(acknowledged.Filter, "resourceSubscriptions")) {
		notify("notifications/resources/updated", mcp.Object{}.Set("uri", mcp.Quote(uri)))
	}
}
