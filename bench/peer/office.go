package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// OfficeConfig describes an Office.
type OfficeConfig struct {
	// Accounts is the number of the Upstreams that need the user's own account.
	Upstreams, Accounts int
	// With a company's Sizes, people must be provisioned through Office.Directory.
	Sizes staff.Sizes
	// TokenLifetime is that of the authorization servers' access tokens.
	TokenLifetime time.Duration
	// RefreshTokenLifetime is what the upstreams' authorization servers state as the lifetime of a refresh token. If it is zero they state
	// none, and so the accounts cannot rest.
	RefreshTokenLifetime time.Duration
	// HasRedacted adds RedactedUpstream.
	HasRedacted bool
}

// RedactedUpstream has the tools of Upstream, and the gateway redacts its results.
const RedactedUpstream = "redacted"

// Tools returns the number of tools at all upstreams together.
func (c OfficeConfig) Tools() (count int) {
	for i := range c.Upstreams {
		count += toolCount(c.Sizes, i)
	}
	if c.HasRedacted {
		count += listedTools
	}
	return count
}

// OfficeUpstream returns the name of the i-th upstream of an Office.
func OfficeUpstream(i int) string { return fmt.Sprint("u", i) }

func kindOf(upstream int) upstreamKind {
	kinds := []upstreamKind{withSessions, modern, withSessions, stateless}
	return kinds[upstream%len(kinds)]
}

// UpstreamsWithSessions returns the names of the upstreams that keep sessions.
func (c OfficeConfig) UpstreamsWithSessions() (names []string) {
	for i := range c.Upstreams {
		if kindOf(i) == withSessions {
			names = append(names, OfficeUpstream(i))
		}
	}
	return names
}

// Office is an identity provider and a number of upstreams, all of which its users may use. Half of the upstreams keep sessions, and a
// quarter each are modern and stateless. The first few need the user's own account.
type Office struct {
	Directory Directory
	upstreams *Server // one process serves them all
	network   *http.Transport
	providers []*provider
}

// StartOffice starts the servers of an Office, and configures g's cluster for them. Its public URL becomes g's origin.
func StartOffice(ctx context.Context, g *Gateway, c OfficeConfig) (*Office, error) {
	server, err := spawn("upstreams", "office", c.Sizes.String(), fmt.Sprint(c.Upstreams))
	if err != nil {
		return nil, err
	}
	o := &Office{Directory: Directory{gateway: g}, upstreams: server, network: server.transport()}
	if err := o.configure(ctx, g, c); err != nil {
		return nil, errors.Join(fmt.Errorf("set up the office: %w", err), o.Close())
	}
	return o, nil
}

func (o *Office) configure(ctx context.Context, g *Gateway, c OfficeConfig) error {
	ca, err := o.upstreams.caCert()
	if err != nil {
		return err
	}
	var text documents
	text.addSignIn(g.Origin, o.startProvider(g, c, oauthtest.OpenID), c.Sizes)
	for i := range c.Upstreams {
		name := OfficeUpstream(i)
		address := strings.Join([]string{o.upstreams.URL, string(kindOf(i)), name}, "/")
		credential := fmt.Sprintf("grant: static, header: {name: Authorization, value: %q}", "Bearer "+upstreamKey)
		if i < c.Accounts {
			p := o.startProvider(g, c, oauthtest.OAuth)
			p.statedLifetime.Store(int64(c.RefreshTokenLifetime.Seconds()))
			credential = fmt.Sprintf("grant: authorization_code, issuer: %q, scopes: [tools], %s", p.Issuer(), oauthClient())
		}
		text.add("Upstream", name, "url: %q, caCert: %q, userData: %t, credential: {%s}", address, ca, i < c.Accounts, credential)
	}
	if c.HasRedacted {
		text.add("Upstream", RedactedUpstream, "url: %q, caCert: %q", o.upstreams.URL+"/"+RedactedUpstream, ca)
		text.add("Redaction", RedactedUpstream, "upstreams: [%s], classes: [email, phone, card]", RedactedUpstream)
	}
	return g.apply(ctx, text.String())
}

func (o *Office) startProvider(g *Gateway, c OfficeConfig, discovery string) *provider {
	p := startProvider(g, discovery, c.Sizes, c.TokenLifetime)
	o.providers = append(o.providers, p)
	return p
}

// Refreshes counts the refresh tokens that the authorization servers of an Office have received.
type Refreshes struct {
	Accounts, SignIns int
	// Reused counts those that were refused, because they came a second time.
	Reused int
}

// Refreshes returns the counts so far.
func (o *Office) Refreshes() (r Refreshes) {
	for _, p := range o.providers {
		p.mu.Lock()
		if p.isOpenID {
			r.SignIns += len(p.spent)
		} else {
			r.Accounts += len(p.spent)
		}
		r.Reused += p.reused
		p.mu.Unlock()
	}
	return r
}

// IdentityRequests returns how many requests the identity provider's token endpoint and userinfo endpoint have received so far.
func (o *Office) IdentityRequests() (token, userinfo int) {
	idp := o.providers[0]
	return idp.Requests(oauthtest.Token), idp.Requests(pathUserinfo)
}

// Counts returns what the upstreams have seen so far.
func (o *Office) Counts(ctx context.Context) (UpstreamCounts, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, o.upstreams.URL+pathCounts, nil)
	if err != nil {
		return UpstreamCounts{}, err
	}
	resp, err := o.network.RoundTrip(r)
	if err != nil {
		return UpstreamCounts{}, fmt.Errorf("ask the upstreams for their counts: %w", err)
	}
	defer resp.Body.Close()
	var counts UpstreamCounts
	err = json.NewDecoder(resp.Body).Decode(&counts)
	return counts, err
}

// Close stops the servers.
func (o *Office) Close() error {
	for _, s := range o.providers {
		s.Close()
	}
	o.network.CloseIdleConnections()
	return o.upstreams.Close()
}
