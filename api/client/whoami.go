package client

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Caller is the identity behind a gateway token.
type Caller struct {
	Agent     string    `json:"agent"`
	User      string    `json:"user,omitempty"`
	Groups    []string  `json:"groups,omitempty"`
	Expires   time.Time `json:"expires,omitzero"`
	Upstreams []string  `json:"upstreams"` // the upstreams on which the token may use anything
	// Accounts is nil if the node's version does not list them.
	Accounts []Account `json:"accounts,omitzero"`
	// Workload and Claims are set for the token of a CI job, a pod or another machine.
	Workload string            `json:"workload,omitempty"`
	Claims   map[string]string `json:"claims,omitempty"`
}

// Account is the state of the user's account at an upstream with personal credentials.
type Account struct {
	Upstream  string `json:"upstream"`
	Connected bool   `json:"connected"`
	URL       string `json:"url,omitempty"` // where the user connects the account
}

// WhoAmI describes the client's token, which must be a gateway token. path is the MCP endpoint that the token is for, or empty for all.
func (c *Client) WhoAmI(ctx context.Context, path string) (Caller, error) {
	q := request{method: http.MethodGet, path: "/v1/whoami"}
	if path != "" {
		q.query = url.Values{"path": {path}}
	}
	return fetch[Caller](ctx, c, q)
}
