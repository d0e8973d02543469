package adminconsole

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// inProcessOrigin is never dialled. It is an IP address because the gateway refuses unknown host names.
const inProcessOrigin = "https://127.0.0.1"

// inProcess is an http.RoundTripper that calls a handler directly. It serves one browser request and only GETs may be concurrent.
type inProcess struct {
	handler http.Handler
	from    string // the browser's address, for the audit and for policies
	// index is the Raft index of the last write. Reads wait for it, because this node may lag behind the leader.
	index string
}

// RoundTrip implements http.RoundTripper. The body is streamed, because a backup can be large.
func (t *inProcess) RoundTrip(out *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(out.Context())
	r := out.Clone(ctx)
	if r.Method == http.MethodGet && t.index != "" {
		query := r.URL.Query()
		query.Set("min_index", t.index)
		r.URL.RawQuery = query.Encode()
	}
	r.RemoteAddr, r.RequestURI = t.from, r.URL.RequestURI()
	body, pipe := io.Pipe()
	w := &pipedWriter{header: http.Header{}, pipe: pipe, head: make(chan *http.Response, 1)}
	ended := make(chan struct{})
	task.Go(func() {
		defer close(ended)
		t.serve(w, r)
	})
	resp := <-w.head
	resp.Request, resp.Body = out, pipedBody{body, cancel, ended}
	if r.Method != http.MethodGet {
		t.index = cmp.Or(resp.Header.Get("Sallyport-Index"), t.index)
	}
	return resp, nil
}

// serve calls the handler and recovers from panics, as net/http does. Handlers panic with http.ErrAbortHandler to abort a response.
func (t *inProcess) serve(w *pipedWriter, r *http.Request) {
	defer func() {
		if recover() != nil {
			w.WriteHeader(http.StatusInternalServerError)
			w.pipe.CloseWithError(io.ErrUnexpectedEOF)
		}
	}()
	task.Handler(t.handler).ServeHTTP(w, r)
	w.WriteHeader(http.StatusOK)
	w.pipe.CloseWithError(io.EOF)
}

type pipedWriter struct {
	header http.Header
	pipe   *io.PipeWriter
	head   chan *http.Response
	once   sync.Once
}

// Header implements http.ResponseWriter.
func (w *pipedWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *pipedWriter) WriteHeader(status int) {
	w.once.Do(func() {
		w.head <- &http.Response{StatusCode: status, Status: http.StatusText(status), Header: w.header.Clone()}
	})
}

// Write implements http.ResponseWriter.
func (w *pipedWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.pipe.Write(p)
}

// Flush implements http.Flusher.
func (w *pipedWriter) Flush() { w.WriteHeader(http.StatusOK) }

type pipedBody struct {
	*io.PipeReader
	cancel context.CancelFunc
	ended  <-chan struct{}
}

// Close cancels the handler and waits for it to return, so that it does not outlive the browser's request.
func (b pipedBody) Close() error {
	b.cancel()
	err := b.PipeReader.Close()
	<-b.ended
	return err
}
