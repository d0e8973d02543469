package downstream

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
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
	return nil
}

// listen serves the GET stream. It subscribes again whenever the client's subscriptions change.
func listen(ctx context.Context, req *pipeline.Request, out *pipeline.Response, client *session.Client, server Server) error {
	for {
		changed := client.Changes()
		uris := slices.DeleteFunc(client.URIs(), func(uri string) bool { return !server.MayRead(req, uri) })
		one, cancel := context.WithCancel(ctx)
		go func() {
			select {
			case <-changed:
				cancel()
			case <-one.Done():
			}
		}()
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
