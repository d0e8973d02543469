package credential

import (
	"context"
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ExchangePresented exchanges the user's access token that has come with a call. It must run on a voter that has verified the call. Nothing
// is stored, and a refresh token is dropped, so that the access ends with the presented token.
func (m *Manager) ExchangePresented(
	ctx context.Context, u *raftfsm.Upstream, user *raftfsm.User, token crypto.Secret,
) (tokenclient.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*fetchTimeout)
	defer cancel()
	p, ok := m.store.Read().IdentityProvider(user.IdP)
	if !ok {
		return tokenclient.Response{}, fmt.Errorf("identity provider %s no longer exists", user.IdP)
	}
	subject := subjectTokens{IdentityTokens: IdentityTokens{Access: token}, user: user.ID, provider: p, isPresented: true}
	got, err := m.exchangeSubject(ctx, u, subject)
	err = advised(u, err)
	m.exchanges.note(m.store.Read(), u, user.ID, err, m.now())
	if concernsAllCallers(err) {
		m.recordTokenResult(u, err)
	}
	return tokenclient.Response{AccessToken: got.AccessToken, Expiry: got.Expiry}, err
}

// concernsAllCallers reports whether the result of an exchange says something about the upstream, and not only about one caller's token.
func concernsAllCallers(err error) bool {
	failed, ok := errors.AsType[*tokenclient.Error](err)
	return !ok || failed.Outcome == tokenclient.NotSent || failed.Verdict == provider.InvalidClient
}

// providerTokenURL returns the token endpoint of the subject's identity provider.
func (b *onBehalfRequest) providerTokenURL(ctx context.Context, o *authServerClient) (string, error) {
	if !b.subject.isPresented {
		return b.subject.tokenURL, nil
	}
	server, err := o.Server(ctx, b.subject.provider.Issuer)
	if err != nil {
		return "", fmt.Errorf("identity provider %s: %w", b.subject.provider.Name, err)
	}
	return server.TokenEndpoint, nil
}

// CredentialWith returns the credential for a call that has obtained its own access token, by ExchangePresented.
func (m *Manager) CredentialWith(u *raftfsm.Upstream, user string, token crypto.Secret) (Credential, error) {
	if err := checkWithdrawn(u); err != nil {
		return Credential{}, err
	}
	header, scheme := u.AccessTokenHeader()
	if scheme != "" {
		token = token.WithPrefix(scheme + " ")
	}
	return m.withSharedSecrets(Credential{ID: raftfsm.CredentialID(u.Name, raftfsm.UserSubject(user)), Header: []Field{{header, token}}}, u)
}
