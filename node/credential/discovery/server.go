package discovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

const (
	metadataTTL = 10 * time.Minute
	maxIssuers  = 256
)

// ServerMetadata is an authorization server's validated metadata. Each endpoint is empty or an https URL; plain http is accepted only if
// the issuer uses it too. The slices are cached and must not be modified.
type ServerMetadata oauthmeta.Server

// Errors of the Check methods of ServerMetadata.
var (
	// ErrPKCE means that the server does not announce support for PKCE with S256.
	ErrPKCE = errors.New("the authorization server does not announce PKCE with S256")
	// ErrResponseIssuer means that an authorization response may come from a different server than the request went to. No part of the
	// response may be used or shown, not even its error.
	ErrResponseIssuer = errors.New("the authorization response is not from the expected issuer")
)

// CheckPKCE returns ErrPKCE unless the server announces S256 (MCP 2026-07-28, Authorization Code Protection). allowSilent accepts a server
// that lists no methods at all: Entra and Cognito support S256 without announcing it. A list without S256 is always refused.
func (m ServerMetadata) CheckPKCE(allowSilent bool) error {
	if slices.Contains(m.CodeChallengeMethodsSupported, "S256") || (m.CodeChallengeMethodsSupported == nil && allowSilent) {
		return nil
	}
	return fmt.Errorf("%w: issuer %s", ErrPKCE, quote(m.Issuer))
}

// CheckResponseIssuer validates the decoded iss parameter of an authorization response (RFC 9207 section 2.4; MCP 2026-07-28, Authorization
// Response Validation). If present, it must equal the issuer exactly. It must be present if the server announces it. The error wraps
// ErrResponseIssuer.
func (m ServerMetadata) CheckResponseIssuer(iss string, present bool) error {
	switch {
	case present && iss != m.Issuer:
		return fmt.Errorf("%w: iss is %s instead of %s", ErrResponseIssuer, quote(iss), quote(m.Issuer))
	case !present && m.AuthorizationResponseIssParamSupported:
		return fmt.Errorf("%w: iss is missing, although %s announces it", ErrResponseIssuer, quote(m.Issuer))
	}
	return nil
}

// Server returns the metadata of an authorization server, which must name exactly this issuer. It tries the URLs in the order of MCP
// 2026-07-28, Authorization Server Metadata Discovery. Successes are cached for ten minutes. Concurrent callers share one lookup, which
// continues if one of them is canceled.
func (c *Client) Server(ctx context.Context, issuer string) (ServerMetadata, error) {
	if err := checkIssuer(issuer, true); err != nil {
		return ServerMetadata{}, fmt.Errorf("find the metadata of an authorization server: the issuer %w", err)
	}
	if m, ok := c.servers.Get(issuer); ok {
		return m, nil
	}
	discover := func() (ServerMetadata, error) { return c.discover(context.WithoutCancel(ctx), issuer) }
	select {
	case result := <-c.lookups.DoChan(issuer, discover):
		return result.Val.(ServerMetadata), result.Err
	case <-ctx.Done():
		return ServerMetadata{}, fmt.Errorf("wait for the metadata of issuer %s: %w", quote(issuer), context.Cause(ctx))
	}
}

func (c *Client) discover(ctx context.Context, issuer string) (ServerMetadata, error) {
	if m, ok := c.servers.Get(issuer); ok { // another lookup has just finished
		return m, nil
	}
	if !c.lookupSlots.TryAcquire(1) {
		return ServerMetadata{}, fmt.Errorf("find the metadata of issuer %s: too many lookups are in progress: try again later", quote(issuer))
	}
	defer c.lookupSlots.Release(1)
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var tried []error
	for _, place := range serverMetadataURLs(issuer) {
		var m ServerMetadata
		err := c.reader.WithinOrigin().Get(ctx, place, &m)
		if err == nil {
			err = m.check(issuer)
		}
		if err == nil {
			c.servers.Put(issuer, m)
			return m, nil
		}
		tried = append(tried, fmt.Errorf("%s: %w", quote(place), err))
	}
	return ServerMetadata{}, fmt.Errorf("find the metadata of issuer %s: %w", quote(issuer), errors.Join(tried...))
}

// serverMetadataURLs lists the metadata URLs of a validated issuer in order of preference.
func serverMetadataURLs(issuer string) []string {
	scheme, rest, _ := strings.Cut(issuer, "://")
	host, path, _ := strings.Cut(strings.TrimSuffix(rest, "/"), "/")
	base := scheme + "://" + host
	if path == "" {
		return []string{base + oauthmeta.ServerPath, base + oauthmeta.OpenIDPath}
	}
	return []string{
		base + oauthmeta.ServerPath + "/" + path, base + oauthmeta.OpenIDPath + "/" + path, base + "/" + path + oauthmeta.OpenIDPath,
		base + "/" + path + oauthmeta.ServerPath, // no specification has this one, but some servers append both well-known paths
	}
}

// checkIssuer verifies that an issuer is a URL without query or fragment (RFC 8414 section 2).
func checkIssuer(issuer string, allowHTTP bool) error {
	if _, err := checkURL(issuer, allowHTTP); err != nil {
		return err
	}
	if strings.Contains(issuer, "?") {
		return fmt.Errorf("has a query: %s", quote(issuer))
	}
	return nil
}

// check verifies that the metadata names the issuer (RFC 8414 section 3.3), and that every endpoint is a web URL. If the issuer uses https,
// the endpoints must too.
func (m ServerMetadata) check(issuer string) error {
	if m.Issuer != issuer {
		return fmt.Errorf(
			"the metadata states that it is of issuer %s: if you trust that issuer, set spec.credential.issuer to exactly that, "+
				"or give the endpoints in spec.credential.authorizeURL and tokenURL", quote(m.Issuer),
		)
	}
	if m.TokenEndpoint == "" {
		return errors.New("the metadata has no token_endpoint")
	}
	allowHTTP := strings.HasPrefix(issuer, "http://")
	for _, endpoint := range []struct{ name, url string }{
		{"authorization_endpoint", m.AuthorizationEndpoint},
		{"token_endpoint", m.TokenEndpoint},
		{"registration_endpoint", m.RegistrationEndpoint},
		{"revocation_endpoint", m.RevocationEndpoint},
		{"introspection_endpoint", m.IntrospectionEndpoint},
		{"end_session_endpoint", m.EndSessionEndpoint},
		{"jwks_uri", m.JWKSURI},
	} {
		if endpoint.url == "" {
			continue
		}
		if _, err := checkURL(endpoint.url, allowHTTP); err != nil {
			return fmt.Errorf("%s %w", endpoint.name, err)
		}
	}
	return nil
}
