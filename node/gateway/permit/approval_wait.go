package permit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/mcp"
)

// approvalWait is how long a call waits for its approval. It is below the 60 seconds after which the official SDKs give up.
const approvalWait = 45 * time.Second

var errWaitedEnough = errors.New("the approval did not come while the call waited")

// waits holds the calls that wait for approval. A client with a session may give up with notifications/cancelled and leave the connection
// open. Its call must not run afterwards, because the model believes that it did not.
type waits struct {
	mu    sync.Mutex
	calls map[waitKey][]*context.CancelCauseFunc
}

type waitKey struct{ caller, session, requestID string }

func keyOf(req *pipeline.Request, requestID jsontext.Value) waitKey {
	return waitKey{req.Caller.Principal(), req.Client.SessionName, string(requestID)}
}

// begin returns a context that ends after approvalWait, or when the client cancels the request.
func (w *waits) begin(ctx context.Context, req *pipeline.Request) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer, key := time.AfterFunc(approvalWait, func() { cancel(errWaitedEnough) }), keyOf(req, req.Message.ID)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.calls == nil {
		w.calls = map[waitKey][]*context.CancelCauseFunc{}
	}
	w.calls[key] = append(w.calls[key], &cancel)
	return ctx, func() {
		timer.Stop()
		cancel(nil)
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.calls[key] = slices.DeleteFunc(w.calls[key], func(c *context.CancelCauseFunc) bool { return c == &cancel }); len(w.calls[key]) == 0 {
			delete(w.calls, key)
		}
	}
}

// cancel ends the wait that a notifications/cancelled names.
func (w *waits) cancel(notification *pipeline.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, cancel := range w.calls[keyOf(notification, notification.Message.CancelID)] {
		(*cancel)(pipeline.ErrCancelled)
	}
}

// reportWaiting shows the link at once in a client that displays progress.
func reportWaiting(req *pipeline.Request, out *pipeline.Response, text string) error {
	token := req.Message.Meta.ProgressToken
	if token == nil {
		return nil
	}
	params := mcp.Object{
		{Name: "progressToken", Value: token}, {Name: "progress", Value: jsontext.Value("0")}, {Name: "message", Value: mcp.Quote(text)},
	}
	return out.SendMessage(mcp.RequestBody(nil, "notifications/progress", params.JSON()))
}
