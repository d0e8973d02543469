package copier

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// silenceTimeout is how long a source may send nothing. It is short, because the other voters are asked only afterwards.
	silenceTimeout = 3 * time.Second
	// responseTimeout limits a whole response, which may take long on a slow link.
	responseTimeout = 2 * time.Minute
)

var errSilent = errors.New("the node does not respond")

// askSource sends a request to the source of a copy.
func askSource[Out any](ctx context.Context, c *Copier, source, path string, q copyRequest) (Out, error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	silence := task.AfterFunc(silenceTimeout, func() { giveUp(errSilent) })
	defer silence.Stop()
	out, err := rpc.Ask[Out](ctx, watchedTransport{c.Transport, silence}, protocol(), source, path, q)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return out, err
}

// watchedTransport restarts a timer whenever a part of the response arrives.
type watchedTransport struct {
	next    http.RoundTripper
	silence *time.Timer
}

// RoundTrip implements http.RoundTripper.
func (t watchedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err == nil {
		resp.Body = watchedBody{resp.Body, t.silence}
	}
	return resp, err
}

type watchedBody struct {
	io.ReadCloser
	silence *time.Timer
}

// Read implements io.Reader.
func (b watchedBody) Read(p []byte) (int, error) {
	b.silence.Reset(silenceTimeout)
	return b.ReadCloser.Read(p)
}
