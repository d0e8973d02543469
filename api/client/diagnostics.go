package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Overview returns the cluster's activity in the last hour, and its open problems.
func (c *Client) Overview(ctx context.Context) (wire.Overview, error) {
	return get[wire.Overview](ctx, c, "/v1/overview", nil)
}

// Discover probes an MCP server's URL for its name, its tools and the credential that it needs.
func (c *Client) Discover(ctx context.Context, r wire.DiscoveryRequest) (wire.Discovery, error) {
	body, err := jsonv2.Marshal(r, manifest.RevealSecrets())
	if err != nil {
		return wire.Discovery{}, fmt.Errorf("encode the request: %w", err)
	}
	found, err := fetch[wire.Discovery](ctx, c, request{method: http.MethodPost, path: "/v1/discovery", body: body})
	if len(r.Regions) > 0 && isUnknownField(err, "regions") {
		// A leader of 0.6.0 contacts the server itself.
		r.Regions = nil
		return c.Discover(ctx, r)
	}
	return found, err
}

// RegionObstacle returns why Discover has failed if no node of the server's regions could ask the server, and otherwise "". That must not
// keep a server from being added, because its region's first node may join later.
func RegionObstacle(err error) string {
	failure, ok := errors.AsType[*wire.Error](err)
	if ok && failure.Status == http.StatusBadGateway && len(failure.Details) == 1 && failure.Details[0].Location == "body.regions" {
		return failure.Details[0].Message
	}
	return ""
}

// isUnknownField reports whether a node has refused a request because its version does not know a field of the body.
func isUnknownField(err error, field string) bool {
	refused, ok := errors.AsType[*wire.Error](err)
	return ok && slices.Contains(refused.Details, wire.Detail{Message: "unexpected property", Location: "body." + field})
}

// CheckRedaction tries a redaction on a sample.
func (c *Client) CheckRedaction(ctx context.Context, r wire.RedactionRequest) (wire.RedactedSample, error) {
	return post[wire.RedactedSample](ctx, c, "/v1/redaction/check", r)
}

// Health returns the conditions of all nodes, and the cluster's risks.
func (c *Client) Health(ctx context.Context) (wire.Health, error) {
	return get[wire.Health](ctx, c, wire.PathHealth, nil)
}

// SaveBundle writes the node's archive for bug reports to w.
func (c *Client) SaveBundle(ctx context.Context, w io.Writer) error {
	resp, err := c.send(ctx, request{method: http.MethodGet, path: wire.PathBundle})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(w, resp.Body)
	return err
}
