package signin

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"

	"golang.org/x/oauth2"
)

// SignIn runs the authorization code flow with PKCE and returns the session. show receives the URL that the user must open.
// paste may be nil.
func (s *Server) SignIn(ctx context.Context, paste *Paste, show func(address string)) (Session, error) {
	id, err := s.client(ctx)
	if err != nil {
		return Session{}, err
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return Session{}, fmt.Errorf("wait for the browser: %w", err)
	}
	defer listener.Close()
	conf := oauth2.Config{
		ClientID:    id,
		Endpoint:    oauth2.Endpoint{AuthURL: s.authURL, TokenURL: s.tokenURL, AuthStyle: oauth2.AuthStyleInParams},
		RedirectURL: fmt.Sprintf("http://%s/callback", listener.Addr()),
		Scopes:      s.scopes,
	}
	verifier := oauth2.GenerateVerifier()
	state := rand.Text()
	resource := oauth2.SetAuthURLParam("resource", s.resource)
	show(conf.AuthCodeURL(state, oauth2.S256ChallengeOption(verifier), resource))
	code, err := awaitCode(ctx, listener, paste, state, s.issuer)
	if err != nil {
		return Session{}, fmt.Errorf("sign in at %s: %w", s.issuer, err)
	}
	token, err := conf.Exchange(withTransport(ctx, s.network), code, oauth2.VerifierOption(verifier), resource)
	if err != nil {
		return Session{}, fmt.Errorf("sign in at %s: %w", s.issuer, withoutBody(err))
	}
	return Session{TokenURL: s.tokenURL, ClientID: id}.with(token), nil
}
