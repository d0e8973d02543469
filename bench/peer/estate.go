package peer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/api/mcpclient"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Estate is a one-node cluster with a company's people, and the file of a large configuration, which the caller applies.
type Estate struct {
	*Gateway
	// File has the resources. TokenFile has a token of WidestAgent, once IssueTokens has run.
	File, TokenFile string
	upstreams       *Server
	idp, accounts   *provider
	uses            []estateUse
	tokens          map[string]string // by agent
}

// StartEstate starts an Estate of so many hundreds of resources. description is that of its REST APIs.
func StartEstate(ctx context.Context, program string, shape Shape, hundreds int, description string) (*Estate, error) {
	upstreams, err := spawn("upstreams", "office", shape.toolSizes.String(), fmt.Sprint(shape.servers*hundreds))
	if err != nil {
		return nil, err
	}
	g, err := StartEmptyGateway(ctx, Options{Patience: time.Minute}, program)
	if err != nil {
		return nil, errors.Join(err, upstreams.Close())
	}
	e := &Estate{
		Gateway: g, File: filepath.Join(g.dir, "resources.yaml"), TokenFile: filepath.Join(g.dir, "agent.token"), upstreams: upstreams,
		idp:      startProvider(g, oauthtest.OpenID, staff.Company, time.Hour),
		accounts: startProvider(g, oauthtest.OAuth, staff.Company, time.Hour),
	}
	if err = e.writeFile(shape, hundreds, description); err == nil {
		err = e.addPeople(ctx, shape.people*hundreds)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up the estate: %w", err), e.Close())
	}
	return e, nil
}

func (e *Estate) writeFile(shape Shape, hundreds int, description string) error {
	const descriptionFile = "description.json"
	ca, err := e.upstreams.caCert()
	if err != nil {
		return err
	}
	w := estateWriter{Shape: shape, hundreds: hundreds, random: rand.New(rand.NewPCG(1, 2))}
	w.write(estateServers{url: e.upstreams.URL, caCert: ca, accounts: e.accounts.Issuer(), descriptionFile: descriptionFile})
	e.uses = w.uses
	return errors.Join(
		os.WriteFile(e.File, []byte(w.String()), 0o600),
		os.WriteFile(filepath.Join(e.dir, descriptionFile), []byte(description), 0o600),
	)
}

func (e *Estate) addPeople(ctx context.Context, count int) error {
	keys, err := platformKeys(newPlatformKey())
	if err != nil {
		return err
	}
	var text documents
	text.add("Cluster", "default", "publicURL: %q", e.Origin)
	text.add("IdentityProvider", staff.Provider, "issuer: %q, %s, claims: {groups: groups}, provisioning: {token: %s}",
		e.idp.Issuer(), oauthClient(), scimToken)
	text.add("IdentityProvider", "gh", "issuer: %q, claims: {agent: sub, attributes: [ref, environment]}, jwks: %q", platformIssuer, keys)
	if err := e.apply(ctx, text.String()); err != nil {
		return err
	}
	const parallel = 16
	directory := Directory{gateway: e.Gateway}
	return directory.Provision(ctx, 0, count, parallel)
}

// IssueTokens gives a token to WidestAgent, and to each agent that a rule permits by name.
func (e *Estate) IssueTokens(ctx context.Context) error {
	e.tokens = map[string]string{}
	for _, use := range append(e.uses, estateUse{agent: WidestAgent}) {
		issued, err := e.Admin.IssueToken(ctx, wire.TokenRequest{Agent: use.agent})
		if err != nil {
			return err
		}
		e.tokens[use.agent] = issued.Text
	}
	return os.WriteFile(e.TokenFile, []byte(e.tokens[WidestAgent]), 0o600)
}

// AddCalls leaves sessions in the ledger, and records in the audit log. The agents call at the voter and at an edge. The edge then
// leaves, so that its records are read from the voter's copy.
func (e *Estate) AddCalls(ctx context.Context) (err error) {
	edge, err := e.Join(ctx, "edge", raftfsm.RoleEdge)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, edge.Close()) }()
	var refusal error
	allowed := 0
	for _, use := range e.uses {
		for i, node := range []*Gateway{e.Gateway, edge, e.Gateway, edge} {
			caller := mcpclient.Client{
				Transport: node.network, Endpoint: node.Origin + "/mcp/" + use.server, Token: crypto.SecretString(e.tokens[use.agent]),
			}
			if _, refusal = caller.CallTool(ctx, fmt.Sprint("t", i), []byte(`{}`)); refusal == nil {
				allowed++
			}
		}
	}
	if allowed == 0 { // some refusals belong in the log
		return fmt.Errorf("no call has succeeded: %w", refusal)
	}
	_, err = edge.Admin.Leave(ctx)
	return err
}

// NewAdminBrowser returns a browser that is signed in to the console as an owner, and whose requests to the API have the owner's token.
func (e *Estate) NewAdminBrowser(ctx context.Context) (*browsertest.Browser, error) {
	b := browsertest.New(e.network)
	page, err := b.Open(ctx, e.Origin+"/console/signin")
	if err != nil {
		return nil, err
	}
	forms, err := browsertest.Forms(page.Source)
	if err != nil {
		return nil, err
	}
	for _, form := range forms {
		if form.Inputs.Has("token") {
			_, err := requireOK(b.Submit(ctx, page.Request.URL, form, url.Values{"token": {e.OwnerToken()}}))
			b.Header = map[string][]string{"Authorization": {"Bearer " + e.OwnerToken()}}
			return b, err
		}
	}
	return nil, errors.New("the console's sign-in page has no field for a token")
}

// NewUserBrowser returns a browser in which the first person is signed in.
func (e *Estate) NewUserBrowser(ctx context.Context) (*browsertest.Browser, error) {
	b := NewBrowser(e.Origin, string(staff.Number(0)), e.transport()).client
	_, err := requireOK(b.Open(ctx, e.Origin+"/connect"))
	return b, err
}

// Close stops the gateway and the servers.
func (e *Estate) Close() error {
	err := e.Gateway.Close()
	e.idp.Close()
	e.accounts.Close()
	return errors.Join(err, e.upstreams.Close())
}
