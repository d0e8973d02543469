package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/compression"
)

// Call is a request to an upstream.
type Call struct {
	Method string
	URL    string
	Header http.Header // must not change until Do has returned
	Body   []byte      // nil if there is no body
	// Authorizer supplies the credential just before the request is written. It may be nil.
	Authorizer Authorizer
	// MayCompress asks for a compressed response if the upstream is distant.
	MayCompress bool
}

// Authorizer supplies the credential of a call. It is invoked once the connection is established, just before the first byte is written. If
// it returns an error, nothing is sent.
type Authorizer interface {
	Authorize() (Authorization, error)
}

// Authorization holds the headers and query parameters that carry a credential.
type Authorization struct {
	Header []Field // these replace headers of the same name in the call
	Query  string  // appended to the URL's query
}

// Field is one HTTP header field.
type Field struct{ Name, Value string }

// authorize returns the headers and parameters that are added once the call has a connection.
func (call *Call) authorize(isDistant bool) (a Authorization, err error) {
	if call.Authorizer != nil {
		if a, err = call.Authorizer.Authorize(); err != nil {
			return Authorization{}, err
		}
	}
	if call.MayCompress && isDistant {
		a.Header = append(slices.Clip(a.Header), Field{"Accept-Encoding", compression.Gzip})
	}
	for i, f := range a.Header {
		if err := checkField(f.Name, f.Value); err != nil {
			return Authorization{}, err
		}
		a.Header[i].Name = http.CanonicalHeaderKey(f.Name)
	}
	if strings.ContainsFunc(a.Query, func(c rune) bool { return c <= ' ' || c == 0x7f }) {
		return Authorization{}, errors.New("the query of the URL contains spaces or control characters")
	}
	return a, nil
}

// joinQuery concatenates two URL queries, either of which may be empty.
func joinQuery(one, other string) string {
	if one == "" || other == "" {
		return one + other
	}
	return one + "&" + other
}

// doByNetHTTP sends a call with http.Transport. It is used for calls that CallTransport cannot write itself: HTTP/2, large bodies, and
// methods other than POST.
func (t *CallTransport) doByNetHTTP(parent context.Context, call *Call) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(parent)
	r, err := http.NewRequestWithContext(ctx, call.Method, call.URL, nil)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	if call.Body != nil {
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(call.Body)), int64(len(call.Body))
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(call.Body)), nil }
	}
	r.Header = call.Header.Clone()
	pool := cmp.Or(t.withoutHTTP2.Load(), t.netHTTP)
	resp, err := pool.RoundTrip(r.WithContext(httptrace.WithClientTrace(ctx, t.trace(call, r, cancel))))
	if pool == t.netHTTP && t.fallBackToHTTP1(err) {
		defer cancel(nil)
		return t.doByNetHTTP(parent, call)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		cancel(nil)
		return nil, err
	}
	t.noteProtocol(call.URL, resp)
	// The context must stay alive until the body is closed.
	resp.Body = &cancellingBody{resp.Body, cancel}
	return resp, nil
}

// fallBackToHTTP1 gives up HTTP/2 if err is a server's demand for that, and reports whether it was. HTTP/2 has no renegotiation, so a
// server that wants the client certificate for a request refuses it with HTTP_1_1_REQUIRED (RFC 9113 section 9.2.1).
func (t *CallTransport) fallBackToHTTP1(err error) bool {
	if err == nil || t.limits.ClientCertificate == nil || !strings.Contains(err.Error(), "HTTP_1_1_REQUIRED") { // net/http exports no type
		return false
	}
	pool := NewUpstreamTransport(t.limits)
	pool.Protocols = new(http.Protocols)
	pool.Protocols.SetHTTP1(true)
	t.withoutHTTP2.CompareAndSwap(nil, pool)
	return true
}

// trace returns hooks that invoke the Authorizer once the connection is established, and add its credential to r. If the Authorizer fails,
// nothing may be sent. On HTTP/2 it is enough to cancel the context, which is checked before writing. On HTTP/1.1 it is not, so the
// connection is closed.
func (t *CallTransport) trace(call *Call, r *http.Request, cancel context.CancelCauseFunc) *httptrace.ClientTrace {
	query := r.URL.RawQuery
	return &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		a, err := call.authorize(t.isDistant(got.Conn))
		if err != nil {
			cancel(err)
			if !isMultiplexed(got.Conn) {
				_ = got.Conn.Close()
			}
			return
		}
		for _, f := range a.Header {
			r.Header[f.Name] = []string{f.Value}
		}
		r.URL.RawQuery = joinQuery(query, a.Query)
	}}
}

func (t *CallTransport) isDistant(conn net.Conn) bool {
	return tcpRoundTrip(conn) >= t.limits.DistantRoundTrip
}

// isMultiplexed reports whether conn uses HTTP/2, and so may carry other calls.
func isMultiplexed(conn net.Conn) bool {
	secured, ok := conn.(*tls.Conn)
	return ok && secured.ConnectionState().NegotiatedProtocol == "h2"
}

// cancellingBody is a response body that cancels the request's context when it is closed.
type cancellingBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

// Close implements io.Closer.
func (b *cancellingBody) Close() error {
	err := b.ReadCloser.Close()
	b.cancel(nil)
	return err
}
