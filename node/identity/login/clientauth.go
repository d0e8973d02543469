package login

import (
	"fmt"
	"time"

	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/keys/clientassertion"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// clientConfig returns the gateway's client configuration for a provider's token endpoint (OpenID Connect Core section 9). It always sets
// the authentication style, because x/oauth2 would otherwise try several and send the code more than once.
func (l *Login) clientConfig(record *raftfsm.IdentityProvider, p *provider) (*oauth2.Config, error) {
	conf := &oauth2.Config{ClientID: record.ClientID, Endpoint: p.Endpoint()}
	conf.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	method := record.ClientAuth
	if record.SecretGeneration == 0 {
		method = raftfsm.ClientAuthNone
	}
	if method == raftfsm.ClientAuthNone || method == raftfsm.PrivateKeyJWT { // see clientAssertion
		return conf, nil
	}
	if method == "" {
		method = l.profile(record.Issuer, p.Endpoint().TokenURL).SecretAuth(p.clientAuths)
	}
	secret, err := l.clientSecret(record)
	if err != nil {
		return nil, err
	}
	switch method {
	case raftfsm.ClientSecretBasic:
		conf.Endpoint.AuthStyle = oauth2.AuthStyleInHeader
		conf.ClientSecret = secret.ExposeString()
	case raftfsm.ClientSecretPost:
		conf.ClientSecret = secret.ExposeString()
	default:
		return nil, failed(OutcomeServer, "the client authentication method %q is not supported: set spec.clientAuth", method)
	}
	return conf, nil
}

// clientAssertion returns the JWT for one request to the token endpoint, or "" if the gateway has no private key for the provider.
func (l *Login) clientAssertion(record *raftfsm.IdentityProvider, tokenURL string) (string, error) {
	if record.ClientKey == nil {
		return "", nil
	}
	key, err := l.clientSecret(record)
	if err != nil {
		return "", err
	}
	return clientassertion.ForProvider(record, key).Sign(tokenURL, time.Now())
}

func (l *Login) clientSecret(record *raftfsm.IdentityProvider) (crypto.Secret, error) {
	id := raftfsm.IdentityProviderSecret(record.Name)
	view := l.store.Read()
	if now, ok := view.IdentityProvider(record.Name); ok && (now.ClientKey == nil) != (record.ClientKey == nil) {
		return crypto.Secret{}, failed(OutcomeChanged, "the identity provider was changed during the sign-in") // a key must not be sent
	}
	sealed, ok := view.Secret(id)
	if !ok {
		return crypto.Secret{}, failed(OutcomeServer, "the client secret is not stored: apply the identity provider again with spec.clientSecret")
	}
	secret, err := l.control.Open(sealed.Sealed, crypto.Binding{Kind: raftfsm.SecretKind, ID: id, Generation: sealed.Generation})
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("open the client secret: %w", err)
	}
	return secret, nil
}
