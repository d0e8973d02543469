package credential

import (
	"bytes"
	"fmt"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// revokingClient is clientOf for a revocation, which is the only request that may use a retired client.
func (e endpoint) revokingClient(d *raftfsm.PendingTokenRevocation) (*authServerClient, tokenclient.ClientAuth, error) {
	view := e.store.Read()
	switch retired, ok := view.RetiredClientFor(d); {
	case ok && retired.Upstream != nil:
		return e.retiredUpstreamClient(view, retired)
	case ok && retired.Provider != nil:
		return e.retiredProviderClient(retired)
	}
	return e.clientOf(view, &raftfsm.Credential{Upstream: d.Upstream, Issuer: d.Issuer, ClientID: d.ClientID})
}

func (e endpoint) retiredUpstreamClient(view raftfsm.View, r *raftfsm.RetiredClient) (*authServerClient, tokenclient.ClientAuth, error) {
	old := *r.Upstream
	old.ClientSecret = r.Secret
	origin := &old
	if now, ok := view.Upstream(old.Name); ok && raftfsm.Origin(now.URL) == raftfsm.Origin(old.URL) && bytes.Equal(now.CACert, old.CACert) {
		origin = now // fixed headers and client certificates are not retired
	}
	o, err := e.authServerClients.within(origin, allowedNetworks(view, &old))
	if err != nil {
		return nil, tokenclient.ClientAuth{}, err
	}
	auth, err := e.knownOrPublicClient(view, &old, r.Client.Issuer, r.Client.ClientID)
	return o, auth, err
}

func (e endpoint) retiredProviderClient(r *raftfsm.RetiredClient) (*authServerClient, tokenclient.ClientAuth, error) {
	auth := providerAuthWithoutSecret(r.Provider)
	o, err := e.authServerClients.get(r.Provider.CACert, anywhere())
	if err != nil || r.Provider.SecretGeneration == 0 {
		return o, auth, err
	}
	secret := r.SealedSecret()
	auth.Secret, err = e.keys.Named(secret.Keyring).Open(secret.Sealed, secret.Binding)
	if err != nil {
		return nil, auth, fmt.Errorf("open the retired client secret of identity provider %s: %w", r.Provider.Name, err)
	}
	return o, auth, nil
}
