package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// Employee is a gateway with one user of a company's sizes, whom SCIM has provisioned. The user has signed in from an editor, whose access
// token is Gateway.Token, and has connected an account at the only upstream. One of the user's groups may use that upstream.
type Employee struct {
	*Gateway
	idp, accounts *provider
}

// StartEmployee starts a one-node cluster, and signs its user in. more lists further resources to apply.
func StartEmployee(ctx context.Context, program string, upstream *Server, more ...manifest.Resource) (*Employee, error) {
	g, err := StartEmptyGateway(ctx, Options{}, program)
	if err != nil {
		return nil, err
	}
	e := &Employee{
		Gateway:  g,
		idp:      startProvider(g, oauthtest.OpenID, staff.Company, time.Hour),
		accounts: startProvider(g, oauthtest.OAuth, staff.Company, time.Hour),
	}
	if err = e.configure(ctx, upstream, more); err == nil {
		err = e.signIn(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up the employee: %w", err), e.Close())
	}
	return e, nil
}

func (e *Employee) configure(ctx context.Context, upstream *Server, more []manifest.Resource) error {
	ca, err := upstream.caCert()
	if err != nil {
		return err
	}
	var text documents
	text.addSignIn(e.Origin, e.idp, staff.Company)
	text.add("Upstream", "u", "url: %q, caCert: %q, userData: true, credential: {grant: authorization_code, issuer: %q, %s}",
		upstream.URL, ca, e.accounts.Issuer(), oauthClient())
	if err := e.apply(ctx, text.String()); err != nil {
		return err
	}
	for _, r := range more {
		if _, err := e.Admin.Put(ctx, r, client.PutOptions{}); err != nil {
			return err
		}
	}
	directory := Directory{gateway: e.Gateway}
	return directory.Provision(ctx, 0, 1, 1)
}

func (e *Employee) signIn(ctx context.Context) error {
	network := e.transport()
	defer network.CloseIdleConnections()
	browser := NewBrowser(e.Origin, string(staff.Number(0)), network)
	signIn, err := editor.NewSignIn(ctx, e.Origin, network, browser)
	if err != nil {
		return err
	}
	token, err := signIn.Token(ctx, network)
	if err != nil {
		return err
	}
	e.Token, e.URL = token.ExposeString(), e.Origin+upstreamPath
	return browser.Connect(ctx, "u")
}

// Close stops the gateway and the authorization servers.
func (e *Employee) Close() error {
	e.idp.Close()
	e.accounts.Close()
	return e.Gateway.Close()
}
