//go:build faults

package faults

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strconv"
	"time"
)

// Answer is a node's response, with any status.
type Answer struct {
	Status int
	Header http.Header
	Body   []byte
}

// detail returns the field "detail" of a JSON error response, or else the start of the body.
func (a *Answer) detail() string {
	var problem struct{ Detail string }
	if json.Unmarshal(a.Body, &problem) == nil && problem.Detail != "" {
		return problem.Detail
	}
	return string(a.Body[:min(len(a.Body), 200)])
}

// index returns the Raft index of a write, or 0 if the response has none.
func (a *Answer) index() uint64 {
	n, err := strconv.ParseUint(a.Header.Get("Sallyport-Index"), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// newTransport returns an HTTP/2 transport that detects nodes which vanish without closing their connections.
func newTransport(roots *x509.CertPool) *http.Transport {
	const silence = 2 * time.Second
	return &http.Transport{
		DialContext:         (&net.Dialer{Timeout: silence}).DialContext,
		TLSClientConfig:     &tls.Config{RootCAs: roots},
		TLSHandshakeTimeout: 2 * silence,
		ForceAttemptHTTP2:   true,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: silence, PingTimeout: silence},
		MaxIdleConnsPerHost: 16,
	}
}

const maxAnswer = 16 << 20

// do sends one request to a node, without retries.
func (c *Cluster) do(ctx context.Context, node int, method, path, token string, header http.Header, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, c.Nodes[node].URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.GetBody = nil // Without GetBody, net/http cannot resend the request by itself.
	if body == nil {
		r.Body = http.NoBody
	} else {
		r.Header.Set("Content-Type", "application/json")
	}
	for name, values := range header {
		r.Header[name] = values
	}
	r.Header.Set("Authorization", "Bearer "+token)
	return c.Nodes[node].web.RoundTrip(r)
}

// Ask sends one request to a node's admin API, without retries. It adds a request id if there is none.
func (c *Cluster) Ask(ctx context.Context, node int, method, path string, header http.Header, body []byte) (*Answer, error) {
	header = header.Clone()
	if header == nil {
		header = http.Header{}
	}
	if header.Get(requestIDHeader) == "" {
		header.Set(requestIDHeader, newRequestID())
	}
	resp, err := c.do(ctx, node, method, path, c.token, header, body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return nil, fmt.Errorf("read the answer: %w", err)
	}
	return &Answer{Status: resp.StatusCode, Header: resp.Header, Body: text}, nil
}

// askUntilAnswered retries an admin request while the node is unavailable, for example during an unplanned election. All attempts have the
// same request id, so a write takes effect only once.
func (c *Cluster) askUntilAnswered(ctx context.Context, node int, method, path string, header http.Header, body []byte) (*Answer, error) {
	withID := http.Header{requestIDHeader: {newRequestID()}}
	maps.Copy(withID, header)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for ; ; wait(ctx, 200*time.Millisecond) {
		answer, err := c.Ask(ctx, node, method, path, withID, body)
		if ctx.Err() != nil || (err == nil && answer.Status <= http.StatusInternalServerError) {
			return answer, err
		}
	}
}

const requestIDHeader = "Sallyport-Request-Id"

func newRequestID() string { return rand.Text() }
