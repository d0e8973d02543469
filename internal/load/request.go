package load

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Protocols are the supported HTTP versions.
var Protocols = []string{"h3", "h2", "h1"}

// Target is an MCP endpoint and how to connect to it.
type Target struct {
	URL   string
	Token string
	// Roots are the trusted CAs. If it is nil, the system's are used.
	Roots    *x509.CertPool
	Protocol string
	// Prefix is prepended to tool names, for an endpoint that merges upstreams.
	Prefix string
	// Host is the address to connect to, if that is not the URL's.
	Host string
}

// Request describes the MCP request that a load repeats.
type Request struct {
	// Method is tools/call or tools/list.
	Method string
	Tool   string
	// Arguments is a JSON object.
	Arguments string
	// Legacy sends the request in a session of the older MCP revision 2025-11-25.
	Legacy bool
	// Bytes is the minimum size of a valid response.
	Bytes int
	// Encoding, if set, is the only content coding that is accepted. The response is then not decompressed.
	Encoding string
}

// The values of Request.Encoding.
const (
	Identity = "identity"
	Gzip     = "gzip"
)

// conn repeats one Request on one connection.
type conn struct {
	Request
	url, host string
	header    http.Header
	// bodyPrefix and bodySuffix are the parts of the body around the request id. Each request gets a new id, because ids must be unique in a
	// session and connections may share one.
	bodyPrefix, bodySuffix string
	network                http.RoundTripper
	end                    func()
}

// Network returns a transport for the target's protocol, and a function that closes it. Like real clients, the transport asks for gzip and
// decompresses what it gets.
func (t Target) Network() (http.RoundTripper, func(), error) {
	trust := &tls.Config{RootCAs: t.Roots}
	if u, err := url.Parse(t.URL); err == nil && t.Host != "" {
		trust.ServerName = u.Hostname()
	}
	switch t.Protocol {
	case "h3":
		h := &http3.Transport{TLSClientConfig: trust}
		return h, func() { _ = h.Close() }, nil // the error is ignored, because no request is in flight when the transport is closed
	case "h2", "h1":
		h := &http.Transport{TLSClientConfig: trust, MaxIdleConnsPerHost: 1024, Protocols: new(http.Protocols)}
		h.Protocols.SetHTTP1(t.Protocol == "h1")
		h.Protocols.SetHTTP2(t.Protocol == "h2")
		h.Protocols.SetUnencryptedHTTP2(t.Protocol == "h2")
		return h, h.CloseIdleConnections, nil
	}
	return nil, nil, fmt.Errorf("the protocol %q is not one of %s", t.Protocol, strings.Join(Protocols, ", "))
}

// Open opens a connection to a target, with a session if the request needs one.
func Open(ctx context.Context, t Target, r Request) (Conn, error) {
	r.Tool = t.Prefix + r.Tool
	c := &conn{Request: r, url: t.URL, host: t.Host}
	var err error
	c.network, c.end, err = t.Network()
	if err != nil {
		return nil, err
	}
	c.header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
	if t.Token != "" {
		c.header["Authorization"] = []string{"Bearer " + t.Token}
	}
	if r.Encoding != "" {
		c.header["Accept-Encoding"] = []string{r.Encoding}
	}
	c.prepare()
	if r.Legacy {
		if err := c.initialize(ctx); err != nil {
			c.Close()
			return nil, fmt.Errorf("initialize: %s: %w", Classify(err), err)
		}
	}
	return c, nil
}

// prepare builds the headers and the constant parts of the body.
func (c *conn) prepare() {
	var params []string
	if c.Method == "tools/call" {
		params = append(params, `"name":"`+c.Tool+`","arguments":`+c.Arguments)
	}
	if c.Legacy {
		c.header[mcp.HeaderVersion] = []string{mcp.LatestLegacy}
	} else {
		params = append(params, `"_meta":{"`+mcp.MetaProtocolVersion+`":"`+mcp.LatestModern+`","`+mcp.MetaClientCaps+`":{}}`)
		c.header[mcp.HeaderVersion], c.header[mcp.HeaderMethod] = []string{mcp.LatestModern}, []string{c.Method}
		if c.Method == "tools/call" {
			c.header[mcp.HeaderName] = []string{c.Tool}
		}
	}
	c.bodyPrefix, c.bodySuffix = `{"jsonrpc":"2.0","id":`, `,"method":"`+c.Method+`","params":{`+strings.Join(params, ",")+`}}`
}

// lastID is the most recent request id in this process.
var lastID atomic.Int64

// initialize starts a 2025-11-25 session.
func (c *conn) initialize(ctx context.Context) error {
	resp, err := c.post(ctx, `{"jsonrpc":"2.0","id":0,"method":"initialize","params":{"protocolVersion":"`+mcp.LatestLegacy+
		`","capabilities":{},"clientInfo":{"name":"sallyport-bench","version":"1"}}}`)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if id := resp.Header.Get(mcp.HeaderSession); id != "" {
		c.header[mcp.HeaderSession] = []string{id}
	}
	return read(resp, 0)
}

// Do implements Conn.
func (c *conn) Do(ctx context.Context) error {
	resp, err := c.post(ctx, c.bodyPrefix+strconv.FormatInt(lastID.Add(1), 10)+c.bodySuffix)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := read(resp, c.Bytes); err != nil {
		return err
	}
	if c.Encoding == Gzip && resp.Header.Get("Content-Encoding") != Gzip {
		return errors.New("the response is not compressed")
	}
	return nil
}

// Close implements Conn.
func (c *conn) Close() { c.end() }

func (c *conn) post(ctx context.Context, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header = c.header
	if c.host != "" {
		r.URL.Host = net.JoinHostPort(c.host, r.URL.Port())
	}
	return c.network.RoundTrip(r)
}

// read drains a response, and returns an error unless it is a result of at least the given size.
func read(resp *http.Response, least int) error {
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 512)) // a read error is ignored, because the body only adds detail to the status error
		return &StatusError{resp.StatusCode, string(text)}
	}
	const look = 4 << 10
	in := bufio.NewReaderSize(resp.Body, look)
	head, err := in.Peek(look)
	if err != nil && err != io.EOF {
		return err
	}
	if !bytes.Contains(head, []byte(`"result"`)) && bytes.Contains(head, []byte(`"error"`)) {
		return failure(head)
	}
	n, err := io.Copy(io.Discard, in)
	if err != nil {
		return err
	}
	if n == 0 || n < int64(least) {
		return fmt.Errorf("the response has only %d bytes: %w", n, io.ErrUnexpectedEOF)
	}
	return nil
}

func failure(body []byte) error {
	var m struct {
		Error struct {
			Code    int
			Message string
		}
	}
	if json.Unmarshal(bytes.TrimPrefix(body, []byte("data: ")), &m) != nil {
		return fmt.Errorf("the response is not a JSON-RPC message: %.200s", body)
	}
	return &CodeError{m.Error.Code, m.Error.Message}
}
