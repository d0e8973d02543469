package downstream

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
)

// subscribeWait is how long the response to a change of subscriptions waits for the upstreams.
const subscribeWait = 3 * time.Second

// changeSubscription serves resources/subscribe and resources/unsubscribe. It waits for the client's stream to follow, because the client's
// next call may update the resource.
func (s *Sessions) changeSubscription(ctx context.Context, client *session.Client, m *mcp.Message) error {
	if err := s.clients.Watch(client, m.URI, m.Method == "resources/subscribe"); err != nil {
		return pipeline.Invalid(mcp.CodeInvalidParams, err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, subscribeWait)
	defer cancel()
	client.AwaitApplied(ctx)
	code, isRefused := client.Refusal(m.URI)
	if !isRefused {
		return nil
	}
	_ = s.clients.Watch(client, m.URI, false) // unsubscribing cannot fail
	// The upstream's own message is left out, because no redaction or check has seen it.
	return pipeline.Invalid(code, "the upstream refuses the subscription to this resource")
}

// NoteRefusal records that an upstream has refused a subscription of the client on whose behalf a subrequest is made.
func (s *Sessions) NoteRefusal(req *pipeline.Request, uri string, code int) {
	if client, isOpen := s.clients.Get(req.Caller.Principal(), req.Client.SessionName); isOpen {
		client.NoteRefusal(uri, code)
	}
}

// listen serves the GET stream. It subscribes again whenever the client's subscriptions change.
func listen(ctx context.Context, req *pipeline.Request, out *pipeline.Response, client *session.Client, server Server) error {
	for {
		changed := client.Changes()
		uris := slices.DeleteFunc(client.URIs(), func(uri string) bool { return !server.MayRead(req, uri) })
		sources := &feeds{running: map[*feed]struct{}{}}
		one, cancel := context.WithCancel(context.WithValue(ctx, feedsKey{}, sources))
		task.Go(func() {
			select {
			case <-changed:
				defer cancel()
				sources.drain()
			case <-one.Done():
			}
		})
		err := listenOnce(one, req, out, uris, server, func() { client.NoteApplied(changed) })
		cancel()
		select {
		case <-changed:
		default:
			return err
		}
	}
}

func listenOnce(ctx context.Context, req *pipeline.Request, out *pipeline.Response, uris []string, server Server, onAck func()) error {
	params := mcp.Object{{Name: "notifications", Value: mcp.ListenFilter(mcp.ChangingLists(), uris, nil).JSON()}}
	sub, err := req.NewSubrequest(req.Upstream, mcp.Quote(rand.Text()), "subscriptions/listen", params)
	if err != nil {
		return err
	}
	receiver := pipeline.Receiver{OnOpen: out.Open, OnMessage: func(body []byte) error {
		switch m, err := mcp.ParseLenient(body); {
		case err != nil:
		case m.Kind == mcp.Request:
			return out.SendMessage(body)
		case m.Method == mcp.MethodAcknowledged:
			onAck()
		case m.Kind == mcp.Notification:
			return out.SendMessage(mcp.LegacyNotification(m))
		}
		return nil
	}}
	nested := out.Nested(&receiver)
	err = server.Handle(ctx, sub, nested)
	out.Outcome.AddRedactions(nested.Outcome.Redactions)
	out.Outcome.AddChecks(nested.Outcome.Checks)
	if err != nil || receiver.IsOpen() {
		return err
	}
	return MethodNotAllowed("POST, DELETE", "the upstream sends no notifications")
}
