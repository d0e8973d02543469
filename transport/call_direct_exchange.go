package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// errNotWritten means that no byte of the request was sent.
var errNotWritten = errors.New("the connection was closed before the request was sent")

// exchange sends one request and returns its response. The connection stays in use until the body is fully read or closed.
func (c *directConn) exchange(ctx context.Context, call *Call) (*http.Response, error) {
	a, err := call.authorize(c.roundTripTime >= c.transport.limits.DistantRoundTrip)
	if err == nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		c.transport.putIdle(c) // nothing was written, so the connection is reusable
		return nil, err
	}
	now := c.transport.limits.now
	if c.reused && !c.isStillReusable(now()) {
		_ = c.Close()
		return nil, errNotWritten
	}
	stop := task.AfterDone(ctx, c.abort)
	resp, err := c.roundTrip(call, a)
	if err != nil {
		stop()
		_ = c.Close()
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, err
	}
	answer := &directBody{ReadCloser: resp.Body, ctx: ctx, conn: c, stop: stop, reusable: !resp.Close, idle: newIdleTimer(resp, now())}
	if resp.Body == http.NoBody {
		answer.end(true)
	} else {
		resp.Body = answer
	}
	return resp, nil
}

func (c *directConn) roundTrip(call *Call, a Authorization) (*http.Response, error) {
	request := requestBuffers.Get().(*bytes.Buffer)
	defer requestBuffers.Put(request)
	request.Reset()
	if err := writeRequest(request, c.target, call, a); err != nil {
		return nil, err
	}
	if n, err := c.Write(request.Bytes()); err != nil {
		if n == 0 {
			err = fmt.Errorf("%w: %w", errNotWritten, err)
		}
		return nil, err
	}
	_ = c.SetReadDeadline(time.Now().Add(c.transport.limits.ResponseHeaderTimeout)) // if this fails, so does the read below
	c.headerLimit.N = int64(c.transport.limits.ResponseHeaderBytes)                 // 1xx responses count towards the limit
	for {
		resp, err := c.readResponse(call)
		if c.headerLimit.N <= 0 {
			return nil, fmt.Errorf("the response header has more than %d bytes", c.transport.limits.ResponseHeaderBytes)
		}
		if err != nil {
			return nil, fmt.Errorf("read the response: %w", err)
		}
		if resp.StatusCode == http.StatusSwitchingProtocols {
			return nil, errors.New("the server sent 101 Switching Protocols, although no upgrade was requested")
		}
		if resp.StatusCode >= http.StatusOK {
			c.headerLimit.N = math.MaxInt64
			return resp, c.SetReadDeadline(time.Time{})
		}
	}
}

// readResponse waits for the first byte before it parses, because only that wait can go on after the deadline has passed.
func (c *directConn) readResponse(call *Call) (*http.Response, error) {
	for {
		_, err := c.in.Peek(1)
		if err == nil && call.Method == http.MethodHead { // the response has a Content-Length, but no body
			return http.ReadResponse(c.in, &http.Request{Method: call.Method})
		}
		if err == nil {
			return http.ReadResponse(c.in, nil)
		}
		if errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, err
		}
		left := call.timeLeft(c.transport.limits.ResponseHeaderTimeout)
		if left <= 0 {
			return nil, err
		}
		_ = c.SetReadDeadline(time.Now().Add(left)) // if this fails, so does the next read
	}
}

var requestBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// writeRequest writes a request with its body (RFC 9112 section 3).
func writeRequest(out *bytes.Buffer, to *target, call *Call, a Authorization) (err error) {
	if call.Base != "" {
		if to, err = parseTarget(call.URL); err != nil {
			return err
		}
	}
	mark, query := "", joinQuery(to.query, a.Query)
	if query != "" {
		mark = "?"
	}
	path := to.path
	if a.Path != nil {
		filled, err := a.fillPath(call.URL)
		if err != nil {
			return err
		}
		path = filled.EscapedPath()
	}
	for _, part := range [...]string{call.Method, " ", path, mark, query, " HTTP/1.1\r\nHost: ", to.host, "\r\n"} {
		out.WriteString(part)
	}
	expectsBody := call.Method == http.MethodPost || call.Method == http.MethodPut || call.Method == http.MethodPatch
	if expectsBody || call.Body.Len() > 0 { // RFC 9110 section 8.6
		out.WriteString("Content-Length: ")
		out.Write(strconv.AppendInt(out.AvailableBuffer(), int64(call.Body.Len()), 10))
		out.WriteString("\r\n")
	}
	for field, values := range call.Header {
		switch field {
		case "Host", "Content-Length", "Transfer-Encoding", "Trailer", "Connection", "Upgrade", "Expect":
			continue
		}
		if slices.ContainsFunc(a.Header, func(f Field) bool { return f.Name == field }) {
			continue
		}
		for _, v := range values {
			if err := checkField(field, v); err != nil {
				return err
			}
			writeField(out, field, v)
		}
	}
	for _, f := range a.Header {
		writeField(out, f.Name, f.Value)
	}
	out.WriteString("\r\n")
	out.Write(call.Body.Head)
	out.Write(call.Body.Insert)
	out.Write(call.Body.Tail)
	return nil
}

func writeField(out *bytes.Buffer, name, value string) {
	for _, part := range [...]string{name, ": ", value, "\r\n"} {
		out.WriteString(part)
	}
}

// checkField rejects invalid header names and values, which could inject further headers.
func checkField(name, value string) error {
	if !httpguts.ValidHeaderFieldName(name) {
		return fmt.Errorf("%q is not a valid header name", name)
	}
	if !httpguts.ValidHeaderFieldValue(value) {
		return fmt.Errorf("the value of header %s contains invalid characters", name) // do not quote it: it may be a secret
	}
	return nil
}

// directBody is a response body that releases its directConn when it ends.
type directBody struct {
	io.ReadCloser
	ctx      context.Context
	conn     *directConn
	stop     func() bool
	reusable bool
	idle     idleTimer
	once     sync.Once
}

// Read implements io.Reader.
func (b *directBody) Read(p []byte) (int, error) {
	n, err := b.idle.readBody(b.ReadCloser, p, b.conn.transport.limits.now)
	if err != nil {
		b.end(err == io.EOF)
		if err != io.EOF && b.ctx.Err() != nil {
			err = context.Cause(b.ctx)
		}
	}
	return n, err
}

// Close implements io.Closer. It closes the connection if the body has not been read to the end.
func (b *directBody) Close() error {
	b.end(false)
	return nil
}

// end returns the connection to the pool if it is reusable, and closes it otherwise. Only the first call has an effect.
func (b *directBody) end(whole bool) {
	b.once.Do(func() {
		if b.stop() && whole && b.reusable {
			b.conn.idle = b.idle
			b.conn.transport.putIdle(b.conn)
			return
		}
		_ = b.conn.Close()
	})
}
