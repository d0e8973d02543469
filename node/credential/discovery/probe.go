package discovery

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
)

// ProbeResult is how an authorization endpoint treated a request that the gateway sent in place of a user's browser.
type ProbeResult int

// The results of Probe.
const (
	// NotRejected covers sign-in pages, and failures that can have other causes, such as a filter that admits only browsers.
	NotRejected ProbeResult = iota
	// ClientRejected is an error page, which servers show for an unknown client or redirect URI (RFC 6749 section 4.1.2.1).
	ClientRejected
	// ScopeRejected is a redirect with the error invalid_scope.
	ScopeRejected
)

// Probe sends an authorization request, to learn whether a user would be rejected before sending one there.
func (c *Client) Probe(ctx context.Context, address string) ProbeResult {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return NotRejected
	}
	req.Header.Set("Accept", "text/html")
	resp, err := c.http.Do(req)
	if err != nil {
		return NotRejected
	}
	defer resp.Body.Close()
	if slices.Contains([]int{http.StatusBadRequest, http.StatusNotFound, http.StatusUnprocessableEntity}, resp.StatusCode) {
		return ClientRejected
	}
	if redirect, err := resp.Location(); err == nil && redirect.Query().Get("error") == "invalid_scope" {
		return ScopeRejected
	}
	return NotRejected
}

// IsPrivate reports whether the host of a URL resolves only to non-public addresses. It reports false if the lookup fails.
func IsPrivate(ctx context.Context, address string) bool {
	u, err := url.Parse(address)
	if err != nil {
		return false
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", u.Hostname())
	return err == nil && !slices.ContainsFunc(addrs, func(addr netip.Addr) bool { return isPublic(canonical(addr)) })
}
