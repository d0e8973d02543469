package credentials

import (
	"context"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity/login"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const issuerProbeTimeout = 5 * time.Second

type issuerInput struct{ Body wire.IssuerRequest }

// serveDiscoverIssuer tests an issuer. It allows the same roles and URLs as applying an identity provider does.
func (a *API) serveDiscoverIssuer(ctx context.Context, in *issuerInput) (*wire.IssuerDiscovery, error) {
	record := raftfsm.IdentityProvider{Name: "preview", ClientID: "preview", Issuer: in.Body.Issuer, CACert: []byte(in.Body.CACert)}
	if problems := manifest.IdentityProviderOf(&record).Validate(); len(problems) > 0 {
		return nil, route.Invalid(problems)
	}
	if err := a.AuditIntent(ctx, route.Action{Method: "discover", Kind: "issuer", Name: raftfsm.Origin(record.Issuer)}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, issuerProbeTimeout)
	defer cancel()
	address, err := login.Probe(ctx, &record)
	switch {
	case err == nil:
		return &wire.IssuerDiscovery{SignInURL: address}, nil
	case ctx.Err() != nil:
		return &wire.IssuerDiscovery{Problem: fmt.Sprintf("the issuer did not respond within %s", issuerProbeTimeout)}, nil
	}
	return &wire.IssuerDiscovery{Problem: err.Error()}, nil
}
