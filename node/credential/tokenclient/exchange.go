package tokenclient

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// maxBody bounds the body of a response, and maxReply all bytes that are read from the connection.
	maxBody  = 128 << 10
	maxReply = 1 << 20
	// maxInformational bounds the number of 1xx responses before the final one.
	maxInformational = 5
	// finalReadTimeout is how long reading continues after the timeout. If the process was paused or its machine suspended, the response may
	// already be waiting, and it must be read because the token is spent.
	finalReadTimeout = time.Second
)

// reply is a raw HTTP response.
type reply struct {
	status int
	header http.Header
	body   []byte
	// delimited is set if the body has a length or chunked encoding, so that truncation would have been detected.
	delimited bool
	// sent is the request as it was written, including its secrets.
	sent []byte
}

var (
	errBigBody    = errors.New("the response is too large")
	errNotHTTP    = errors.New("the response is not valid HTTP")
	errCompressed = errors.New("the response is compressed although the request did not accept compression")
)

// exchange writes the request and reads one response, ignoring anything after it. The reply has the status whenever it is known, even with
// an error.
func exchange(ctx context.Context, conn net.Conn, message []byte) (reply, error) {
	stop := task.AfterDone(ctx, func() {
		_ = conn.SetWriteDeadline(time.Unix(1, 0))
		_ = conn.SetReadDeadline(time.Now().Add(finalReadTimeout))
	})
	defer stop()
	if _, err := conn.Write(message); err != nil {
		return reply{}, err
	}
	in := &limitedReader{r: conn, left: maxReply}
	got, err := readReply(bufio.NewReader(in))
	switch {
	case err == nil:
		return got, nil
	case in.err != nil: // the connection's error says more than net/http's version of it
		return got, in.err
	default:
		return got, err
	}
}

// readReply reads the response to a POST. It replaces the errors of net/http, which quote the server's bytes and could leak a secret.
func readReply(r *bufio.Reader) (reply, error) {
	for range maxInformational {
		resp, err := http.ReadResponse(r, &http.Request{Method: http.MethodPost})
		if err != nil {
			return reply{}, errNotHTTP
		}
		switch {
		case resp.StatusCode == http.StatusSwitchingProtocols, resp.StatusCode < 100, resp.StatusCode > 599:
			return reply{}, errNotHTTP
		case resp.StatusCode < 200:
			continue
		}
		return readBody(resp)
	}
	return reply{}, errNotHTTP
}

func readBody(resp *http.Response) (reply, error) {
	got := reply{status: resp.StatusCode, header: resp.Header, delimited: resp.ContentLength >= 0 || len(resp.TransferEncoding) > 0}
	if e := resp.Header.Get("Content-Encoding"); e != "" && e != "identity" {
		return got, errCompressed
	}
	var body bytes.Buffer
	n, err := body.ReadFrom(io.LimitReader(resp.Body, maxBody+1))
	if err != nil {
		return got, errNotHTTP
	}
	if n > maxBody {
		return got, errBigBody
	}
	got.body = body.Bytes()
	return got, nil
}

// limitedReader limits how much is read, and remembers the last read error.
type limitedReader struct {
	r    io.Reader
	left int
	err  error
}

func (c *limitedReader) Read(p []byte) (int, error) {
	if c.left <= 0 {
		c.err = errBigBody
		return 0, c.err
	}
	n, err := c.r.Read(p[:min(len(p), c.left)])
	c.left -= n
	if errors.Is(err, io.EOF) {
		c.err = errors.New("the server closed the connection before the response was complete")
		return n, io.EOF
	}
	c.err = err
	return n, err
}
