package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

const maxServers = 16 // limit on the authorization servers that one upstream may name

// ErrNoResourceMetadata means that an upstream publishes no protected resource metadata, as before MCP 2025-06-18. Try OwnServer next.
var ErrNoResourceMetadata = errors.New("the server publishes no protected resource metadata")

// ResourceMetadata is an upstream's validated protected resource metadata. Resource is the upstream's URL, or may be its origin in a
// document at the root. AuthorizationServers has at least one fetchable issuer, in the upstream's order. ScopesSupported has no
// malformed entries or duplicates.
type ResourceMetadata oauthmeta.Resource

// resourceLocation is a URL to try for protected resource metadata, with the resource values that a document there may have.
type resourceLocation struct {
	at        string
	resources []string
}

// ProtectedResource fetches the metadata that names an upstream's authorization servers. It tries the URL in the challenge, the well-known
// URL for the upstream's path, and the one at its root (MCP 2026-07-28, Authorization Server Discovery). The document must describe this
// upstream (RFC 9728 section 3.3), ignoring a trailing slash. An https upstream may name only https authorization servers. The error lists
// the failure at each URL.
func (c *Client) ProtectedResource(ctx context.Context, resourceURL string, challenge oauthmeta.Challenge) (ResourceMetadata, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	u, err := checkURL(resourceURL, true)
	if err != nil {
		return ResourceMetadata{}, fmt.Errorf("find the authorization server: the server's URL %w", err)
	}
	allowHTTP := u.Scheme == "http"
	none := true
	var tried []error
	for _, p := range resourceLocations(u, challenge.ResourceMetadata) {
		m, err := c.resourceAt(ctx, p, allowHTTP)
		if err == nil {
			return m, nil
		}
		none = none && isNoDocument(err)
		tried = append(tried, fmt.Errorf("%s: %w", quote(withoutQuery(p.at)), err))
	}
	if none {
		tried = append(tried, ErrNoResourceMetadata)
	}
	return ResourceMetadata{}, fmt.Errorf("find the authorization server: %w: set spec.credential.issuer", errors.Join(tried...))
}

// resourceLocations lists the metadata URLs in order of preference.
func resourceLocations(u *url.URL, fromChallenge string) []resourceLocation {
	origin := u.Scheme + "://" + strings.ToLower(u.Host)
	path := strings.TrimSuffix(u.EscapedPath(), "/")
	own := []string{origin + path}
	query := ""
	if u.RawQuery != "" {
		query = "?" + u.RawQuery
		own = append(own, origin+u.EscapedPath()+query)
	}
	var places []resourceLocation
	if fromChallenge != "" {
		places = append(places, resourceLocation{fromChallenge, own})
	}
	if wellKnown := origin + oauthmeta.ResourcePath + path + query; wellKnown != fromChallenge {
		places = append(places, resourceLocation{wellKnown, own})
	}
	if path != "" || query != "" {
		// RFC 9728 expects the origin in this document, but some servers, such as MCP-Nest, describe their one MCP endpoint there.
		places = append(places, resourceLocation{origin + oauthmeta.ResourcePath, append([]string{origin}, own...)})
	}
	return places
}

func (c *Client) resourceAt(ctx context.Context, p resourceLocation, allowHTTP bool) (ResourceMetadata, error) {
	// Over plain http, an attacker on the network could substitute another authorization server.
	if _, err := checkURL(p.at, allowHTTP); err != nil {
		return ResourceMetadata{}, fmt.Errorf("the address %w", err)
	}
	var m ResourceMetadata
	if err := c.reader.Get(ctx, p.at, &m); err != nil {
		return ResourceMetadata{}, err
	}
	return m.check(p.resources, allowHTTP)
}

// CheckFor validates metadata that another node has fetched for the upstream at resourceURL, as ProtectedResource would have.
func (m ResourceMetadata) CheckFor(resourceURL string) (ResourceMetadata, error) {
	u, err := checkURL(resourceURL, true)
	if err != nil {
		return ResourceMetadata{}, fmt.Errorf("the server's URL %w", err)
	}
	var resources []string
	for _, p := range resourceLocations(u, "") {
		resources = append(resources, p.resources...)
	}
	return m.check(resources, u.Scheme == "http")
}

// check verifies that the metadata describes one of resources, and returns a copy without invalid issuers and scopes.
func (m ResourceMetadata) check(resources []string, allowHTTP bool) (ResourceMetadata, error) {
	if !slices.Contains(resources, m.Resource) && !slices.Contains(resources, strings.TrimSuffix(m.Resource, "/")) {
		return ResourceMetadata{}, fmt.Errorf("the metadata describes a different resource, %s", quote(m.Resource))
	}
	if len(m.AuthorizationServers) == 0 {
		return ResourceMetadata{}, errors.New("the metadata names no authorization server")
	}
	checked := ResourceMetadata{Resource: m.Resource, ScopesSupported: oauthmeta.ValidScopes(m.ScopesSupported)}
	var refused []error
	for _, issuer := range m.AuthorizationServers[:min(len(m.AuthorizationServers), maxServers)] {
		if err := checkIssuer(issuer, allowHTTP); err != nil {
			refused = append(refused, fmt.Errorf("the authorization server's URL %w", err))
			continue
		}
		checked.AuthorizationServers = append(checked.AuthorizationServers, issuer)
	}
	if len(checked.AuthorizationServers) == 0 {
		return ResourceMetadata{}, errors.Join(refused...)
	}
	return checked, nil
}

// withoutQuery removes the query from a URL for error messages, because some upstreams take an API key there.
func withoutQuery(address string) string {
	address, _, _ = strings.Cut(address, "?")
	return address
}
