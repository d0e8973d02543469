package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

// isNoDocument reports whether an error means that the server has no metadata at a URL: it returned a 4xx status or a web page.
func isNoDocument(err error) bool {
	status := oauthmeta.StatusOf(err)
	return (status/100 == 4 && status != http.StatusTooManyRequests) || errors.Is(err, oauthmeta.ErrContentType)
}

// OwnServer discovers the endpoints of an upstream that is its own authorization server, as in MCP 2025-03-26, which had no protected
// resource metadata. The metadata is at the root of the host. Without metadata, the endpoints have default paths (MCP 2025-03-26,
// Authorization, Server Metadata Discovery and Fallbacks for Servers without Metadata Discovery).
func (c *Client) OwnServer(ctx context.Context, resourceURL string) (ServerMetadata, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	u, err := checkURL(resourceURL, true)
	if err != nil {
		return ServerMetadata{}, err
	}
	origin := u.Scheme + "://" + strings.ToLower(u.Host)
	var m ServerMetadata
	err = c.reader.WithinOrigin().Get(ctx, serverMetadataURLs(origin)[0], &m)
	if err == nil {
		issuer := origin
		if m.Issuer == origin+"/" {
			issuer = m.Issuer
		}
		return m, m.check(issuer)
	}
	if !isNoDocument(err) {
		return ServerMetadata{}, err
	}
	m = ServerMetadata{
		Issuer: origin, AuthorizationEndpoint: origin + "/authorize", TokenEndpoint: origin + "/token",
		RegistrationEndpoint:          origin + "/register",
		CodeChallengeMethodsSupported: []string{"S256"}, // MCP 2025-03-26 requires PKCE, so assume that it is supported
	}
	return m, c.checkPageExists(ctx, m.AuthorizationEndpoint)
}

// checkPageExists fails if a URL is unreachable, or returns status 404 or a proxy's error. Status 500 shows that the page exists: some
// servers fail on a request without parameters.
func (c *Client) checkPageExists(ctx context.Context, address string) error {
	status, err := c.statusOf(ctx, address)
	if status == http.StatusNotFound || status > http.StatusInternalServerError {
		return fmt.Errorf("%s: status %d", quote(address), status)
	}
	return err
}

// GuardsEveryPath reports whether a result of OwnServer wants a credential even for its metadata and its sign-in page. That is most
// probably a server with an API key, which checks the key before it looks at the path.
func (c *Client) GuardsEveryPath(ctx context.Context, own ServerMetadata) bool {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	isGuarded := func(address string) bool {
		status, _ := c.statusOf(ctx, address) // a failure proves nothing
		return status == http.StatusUnauthorized || status == http.StatusForbidden
	}
	return isGuarded(serverMetadataURLs(own.Issuer)[0]) && isGuarded(own.AuthorizationEndpoint)
}

func (c *Client) statusOf(ctx context.Context, address string) (int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return 0, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return 0, oauthmeta.WithoutURL(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode, nil
}
