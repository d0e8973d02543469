package credential

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Preview is what an upstream reveals before it is applied.
type Preview struct {
	// Status is the HTTP status of its response to tools/list without a credential.
	Status int `json:"status"`
	// Issuer is its authorization server. If it requires a credential and discovery failed, Problem has the error.
	Issuer  string   `json:"issuer,omitempty"`
	Problem string   `json:"problem,omitempty"`
	Scopes  []string `json:"scopes,omitempty"`
	// Registers is set if the authorization server offers dynamic registration.
	Registers bool `json:"registers,omitempty"`
	// Name is the name that the upstream reports for itself, if any.
	Name string `json:"name,omitempty"`
	// Tools is the first page of its tools, and MoreTools is set if there are others. ToolsProblem says why they could not be listed.
	Tools        []PreviewedTool `json:"tools,omitempty"`
	MoreTools    bool            `json:"moreTools,omitempty"`
	ToolsProblem string          `json:"toolsProblem,omitempty"`
	// ToolsStatus is set if that problem is an HTTP status.
	ToolsStatus int `json:"toolsStatus,omitempty"`
}

// PreviewCredential is a credential for one preview. Secret is the value of Header, or else the client secret of ClientID.
type PreviewCredential struct {
	Header, ClientID string
	Secret           crypto.Secret
	Scopes           []string
}

func (m *Manager) previewHere(ctx context.Context, u *raftfsm.Upstream, c PreviewCredential) (p Preview, err error) {
	var header http.Header
	p.Status, header, err = m.probeWithoutToken(ctx, u)
	if err != nil {
		return p, err
	}
	o, err := m.authServerClients.of(m.store.Read(), u)
	if err != nil {
		return p, err
	}
	if oauthmeta.AsksForCredential(p.Status, header) {
		if found, err := m.findServer(ctx, o, u); err != nil {
			p.Problem = err.Error()
		} else if found.legacy && o.GuardsEveryPath(ctx, found.server) {
			p.Problem = "the server shows neither OAuth metadata nor a sign-in page without a credential"
		} else {
			p.Issuer = found.server.Issuer
			p.Scopes = found.resource.ScopesSupported
			p.Registers = found.server.RegistrationEndpoint != ""
		}
		if c.Secret.Empty() {
			return p, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	lister := previewLister{pool: m.pool, upstream: u}
	lister.credential, err = c.header(ctx, m, o, u)
	if err == nil {
		err = lister.list(ctx, &p)
	}
	if err != nil {
		p.ToolsProblem = err.Error()
	}
	if status, ok := errors.AsType[listStatusError](err); ok {
		p.ToolsStatus = int(status)
	}
	return p, nil
}

// header returns the header that carries the credential. For an OAuth client, it gets a token with the client credentials grant.
func (c PreviewCredential) header(ctx context.Context, m *Manager, o *authServerClient, u *raftfsm.Upstream) (transport.Field, error) {
	if c.ClientID == "" {
		return transport.Field{Name: c.Header, Value: c.Secret.ExposeString()}, nil
	}
	at, err := m.tokenEndpoint(ctx, o, u)
	if err != nil {
		return transport.Field{}, err
	}
	req := tokenclient.Request{
		Endpoint: at.url, Profile: profileOf(u, at.issuer, at.url), Form: url.Values{"grant_type": {"client_credentials"}},
		Auth: tokenclient.ClientAuth{ClientID: c.ClientID, Secret: c.Secret},
	}
	if len(c.Scopes) > 0 {
		req.Form.Set("scope", strings.Join(c.Scopes, " "))
	}
	if !req.Profile.OmitResource {
		req.Form.Set("resource", at.resource)
	}
	got, err := o.ask(ctx, at.issuer, req)
	if err != nil {
		return transport.Field{}, tokenRequestError{at.url, err}
	}
	return transport.Field{Name: "Authorization", Value: "Bearer " + got.AccessToken.ExposeString()}, nil
}
