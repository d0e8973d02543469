// Package client is the Go client of a node's admin API. It uses the request and response types of package wire, and the
// resources of package manifest. An error that the node has sent is a *wire.Error.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// maxResponseBytes is the maximum size of a response body, in bytes.
const maxResponseBytes = 64 << 20

// Client calls the admin API of one node. It follows no redirects, so that the token is sent to no other host.
type Client struct {
	origin    string
	token     crypto.Secret
	transport http.RoundTripper
	byHand    bool
}

// New returns a client for the node at origin, such as https://127.0.0.1:8443. token may be empty for operations that need none. The caller
// must have checked that it is safe to send the token to origin. A nil transport means http.DefaultTransport.
func New(origin string, token crypto.Secret, transport http.RoundTripper) *Client {
	if transport == nil {
		transport = http.DefaultTransport
	}
	return &Client{origin: strings.TrimSuffix(origin, "/"), token: token, transport: transport}
}

// ByHand returns a client whose writes count as a person's edits, which a pipeline does not undo silently. See wire.HeaderByHand.
func (c *Client) ByHand() *Client {
	next := *c
	next.byHand = true
	return &next
}

// FromFiles returns a client whose writes do not count as edits by hand, like the one that New returns.
func (c *Client) FromFiles() *Client {
	next := *c
	next.byHand = false
	return &next
}

// IsNotFound reports whether err is a 404 response.
func IsNotFound(err error) bool { return hasStatus(err, http.StatusNotFound) }

func hasStatus(err error, status int) bool {
	var refused *wire.Error
	return errors.As(err, &refused) && refused.Status == status
}

// request is one HTTP request to the admin API.
type request struct {
	method string
	path   string // already URL-escaped
	query  url.Values
	header http.Header
	body   []byte // JSON, nil for none
}

// send returns the response if its status is 2xx, and an error otherwise. The caller must close the body.
func (c *Client) send(ctx context.Context, q request) (*http.Response, error) {
	address := c.origin + q.path
	if len(q.query) > 0 {
		address += "?" + q.query.Encode()
	}
	r, err := http.NewRequestWithContext(ctx, q.method, address, bytes.NewReader(q.body))
	if err != nil {
		return nil, fmt.Errorf("build the request: %w", err)
	}
	if len(q.body) == 0 {
		r.Body, r.GetBody = http.NoBody, nil
	}
	maps.Copy(r.Header, q.header)
	if q.body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	r.Header.Set("Accept", "application/json")
	if c.byHand {
		r.Header.Set(wire.HeaderByHand, "true")
	}
	c.authorize(r)
	resp, err := c.transport.RoundTrip(r)
	if err != nil {
		return nil, &UnreachableError{Address: c.origin, Err: err}
	}
	if resp.StatusCode >= 200 && resp.StatusCode < 300 {
		return resp, nil
	}
	defer resp.Body.Close()
	return nil, responseError(resp)
}

func (c *Client) authorize(r *http.Request) {
	if !c.token.Empty() {
		r.Header.Set("Authorization", "Bearer "+c.token.ExposeString())
	}
}

func responseError(resp *http.Response) error {
	refused := &wire.Error{Status: resp.StatusCode}
	if mediaType, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";"); mediaType != "application/problem+json" {
		refused.Detail = fmt.Sprintf("the response (%s) is not from the admin API: check the address", resp.Status)
		if r := resp.Request; r != nil && r.URL.Scheme == "http" {
			refused.Detail += ", and use https"
		}
		return refused
	}
	var problem struct {
		Detail string        `json:"detail"`
		Errors []wire.Detail `json:"errors"`
	}
	if err := decode(resp.Body, &problem); err != nil {
		return err
	}
	refused.Detail, refused.Details = problem.Detail, problem.Errors
	return refused
}

// fetch sends a request and decodes the JSON response into a T.
func fetch[T any](ctx context.Context, c *Client, q request) (T, error) {
	answer, _, err := fetchWithHeader[T](ctx, c, q)
	return answer, err
}

func get[T any](ctx context.Context, c *Client, path string, query url.Values) (T, error) {
	return fetch[T](ctx, c, request{method: http.MethodGet, path: path, query: query})
}

// fetchWithHeader is like fetch, but also returns the response's header.
func fetchWithHeader[T any](ctx context.Context, c *Client, q request) (answer T, header http.Header, err error) {
	resp, err := c.send(ctx, q)
	if err != nil {
		return answer, nil, err
	}
	defer resp.Body.Close()
	return answer, resp.Header, decode(resp.Body, &answer)
}

// post sends body as JSON and decodes the JSON response into a T.
func post[T any](ctx context.Context, c *Client, path string, body any) (answer T, err error) {
	text, err := json.Marshal(body)
	if err != nil {
		return answer, fmt.Errorf("encode the request: %w", err)
	}
	return fetch[T](ctx, c, request{method: http.MethodPost, path: path, body: text})
}

func decode(body io.Reader, into any) error {
	text, err := io.ReadAll(io.LimitReader(body, maxResponseBytes+1))
	switch {
	case err != nil:
		return fmt.Errorf("read the node's response: %w", err)
	case len(text) > maxResponseBytes:
		return errors.New("read the node's response: it is larger than 64 MiB")
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("read the node's response: %w", err)
	}
	return nil
}

// postNoContent sends body as JSON and ignores the response's body.
func (c *Client) postNoContent(ctx context.Context, path string, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode the request: %w", err)
	}
	return c.sendNoContent(ctx, request{method: http.MethodPost, path: path, body: text})
}
