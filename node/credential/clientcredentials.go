package credential

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fetchTimeout limits obtaining one token, including discovery.
const fetchTimeout = 20 * time.Second

// clientCredentials obtains a token with the client credentials grant (RFC 6749 section 4.4, RFC 8707). issuer is empty if only tokenURL is
// configured.
func (m *Manager) clientCredentials(ctx context.Context, u *raftfsm.Upstream) (got tokenclient.Response, issuer string, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	view := m.store.Read()
	o, err := m.authServerClients.of(view, u)
	if err != nil {
		return tokenclient.Response{}, "", err
	}
	p, err := m.tokenEndpoint(ctx, o, u)
	if err != nil {
		return tokenclient.Response{}, "", err
	}
	asked, ok := view.Credential(raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway))
	discovered := ok && u.Issuer+u.TokenURL == "" && raftfsm.Origin(asked.Resource) == raftfsm.Origin(u.URL)
	if discovered && asked.Issuer != "" && asked.Issuer != p.issuer {
		return tokenclient.Response{}, "", fmt.Errorf(
			"the server now names %s as its authorization server instead of %s: set spec.credential.issuer to the one that may get the secret",
			p.issuer, asked.Issuer,
		)
	}
	req := tokenclient.Request{Endpoint: p.url, Profile: profileOf(u, p.issuer, p.url), Form: url.Values{"grant_type": {"client_credentials"}}}
	if len(u.Scopes) > 0 {
		req.Form.Set("scope", strings.Join(u.Scopes, " "))
	}
	if u.Audience != "" {
		req.Form.Set("audience", u.Audience)
	}
	if !req.Profile.OmitResource {
		req.Form.Set("resource", p.resource)
	}
	req.Auth, err = m.clientAuth(view, u, p.issuer, u.ClientID)
	if err != nil {
		return tokenclient.Response{}, "", err
	}
	req.BeforeFirstByte = func() error { return m.mayUse(ctx, u.Name, raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway)) }
	if got, err = o.ask(ctx, p.issuer, req); err != nil {
		return tokenclient.Response{}, "", tokenRequestError{p.url, err}
	}
	return got, p.issuer, nil
}

// tokenEndpoint returns an upstream's token endpoint, from the configuration or else by discovery. It ignores the scopes that the upstream
// publishes: no user consents to them, so the upstream could obtain a more powerful token than intended.
func (m *Manager) tokenEndpoint(ctx context.Context, o *authServerClient, u *raftfsm.Upstream) (tokenTarget, error) {
	p := tokenTarget{issuer: u.ConfiguredServer(), url: u.TokenURL, resource: resourceOf(u, "")}
	if p.url != "" {
		return p, nil
	}
	if p.issuer == "" {
		read := m.readPublishedOnVoter
		if u.Grant == raftfsm.GrantAuthorizationCode && u.ClientID == "" {
			read = m.readPublished // the client is registered with each issuer anew, so no issuer gets another's secret
		}
		found, err := read(ctx, o, u)
		if err != nil {
			return tokenTarget{}, err
		}
		p.issuer = found.Resource.AuthorizationServers[0]
		p.resource = resourceOf(u, found.Resource.Resource)
	}
	server, err := o.Server(ctx, p.issuer)
	p.url = server.TokenEndpoint
	return p, err
}

// tokenTarget is a token endpoint, with the values for requests to it.
type tokenTarget struct {
	issuer, url string // issuer may be empty
	resource    string // the RFC 8707 resource parameter
}

// resourceOf returns an upstream's RFC 8707 resource indicator: the configured one, else the one it publishes (RFC 9728), else its URL.
func resourceOf(u *raftfsm.Upstream, published string) string {
	return cmp.Or(u.Resource, published, u.URL)
}

// isPermanent reports whether a refusal will persist until the configuration changes.
func isPermanent(e *tokenclient.Error) bool {
	return e.Outcome == tokenclient.Refused && e.Code != "" && !e.Temporary()
}
