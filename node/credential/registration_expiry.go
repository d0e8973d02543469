package credential

import (
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// avoidExpiry replaces a client whose secret expires with a public one, if the server has those. All accounts would end with the secret.
//
// The secret's expiry is kept as the public client's possible end. Cloudflare's OAuth provider for Workers, before version 1, forgets every
// registered client after 90 days, but RFC 7591 lets it say so only for a secret.
func (r registrar) avoidExpiry(ctx context.Context, got newClient, asked discovery.ClientMetadata) newClient {
	server := r.target.server
	if got.SecretExpires.IsZero() || !slices.Contains(server.TokenEndpointAuthMethodsSupported, discovery.AuthNone) {
		return got
	}
	asked.TokenEndpointAuthMethod = discovery.AuthNone
	public, err := r.target.Register(ctx, server.RegistrationEndpoint, asked)
	if err != nil || !public.SecretExpires.IsZero() {
		return got
	}
	return newClient{Registration: public, scopes: got.scopes, possibleEnd: got.SecretExpires}
}

// inferEndOfSharedClient gives a possible end to the public client that upstreams shared before raftfsm.FeatureClientPerServer. None was
// recorded then, but the server has just stated how long its clients live.
func (r registrar) inferEndOfSharedClient(ctx context.Context, life time.Duration) {
	shared, ok := r.store.Read().Registration(r.sharedKey())
	if !ok || shared.ClientAuth != raftfsm.ClientAuthNone || shared.PossibleEndTime != 0 {
		return
	}
	command := &raftfsm.PutRegistration{Time: r.now().UnixMilli(), Registration: *shared, Expect: new(shared.ModifyIndex)}
	command.Registration.PossibleEndTime = shared.ModifyTime + life.Milliseconds()
	if _, err := r.store.Apply(ctx, command); err != nil {
		r.log.Warn("cannot record the possible end of a registered client", "issuer", r.target.server.Issuer, "error", err)
	}
}
