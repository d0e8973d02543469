package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/signin"
	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	// discoveryTimeout limits the discovery of the gateway's authorization server.
	discoveryTimeout = 10 * time.Second
	// signInWait is how long a request waits for the user to sign in. It is shorter than the initialize timeout of MCP clients, so that they
	// show our instructions to the user.
	signInWait = 25 * time.Second
	// signInTimeout limits a browser sign-in, including one that continues after the client has exited.
	signInTimeout = 5 * time.Minute
)

// signInClient obtains a user's access tokens for one MCP URL through a browser sign-in, and stores the session in the profile.
type signInClient struct {
	ctx     context.Context // the command's context; a sign-in outlives the request that triggered it
	url     string
	network http.RoundTripper
	notify  func(format string, args ...any)
	paste   *signin.Paste // set only by connect --save: in the bridge, stdin carries MCP

	mu      sync.Mutex // protects the following
	session signin.Session
	attempt *signInAttempt // the sign-in or refresh in progress, or nil
}

// signInAttempt is one sign-in or refresh, shared by all requests that wait for it.
type signInAttempt struct {
	done    chan struct{} // closed when the result fields below are set
	session signin.Session
	err     error
}

// newSignInClient checks that a sign-in is stored or possible for the URL in access. If not, the error reports a missing token.
func newSignInClient(c *cobra.Command, access profile.Access, network http.RoundTripper) (*signInClient, error) {
	p := signInClientFor(c, access, network)
	if kept, err := p.loadSession(); err == nil && !kept.Access.Empty() {
		return p, nil
	}
	ctx, cancel := context.WithTimeout(c.Context(), discoveryTimeout)
	defer cancel()
	_, err := signin.Find(ctx, p.network, p.url)
	switch missing := noTokenError(access.Origin, crypto.GatewayToken); {
	case errors.Is(err, signin.ErrNone):
		return nil, fmt.Errorf("%w; users cannot sign in for %s either: the gateway has no identity provider, or no such server", missing,
			p.url)
	case err != nil:
		return nil, fmt.Errorf("%w; signing in is not possible at the moment either: %w", missing, err)
	}
	return p, nil
}

// signInClientFor returns a client that signs the user in for the URL in access, without checking that a sign-in is possible there.
func signInClientFor(c *cobra.Command, access profile.Access, network http.RoundTripper) *signInClient {
	return &signInClient{
		ctx: c.Context(), url: access.Address, network: authServerTransport(access, network),
		notify: func(format string, args ...any) { note(c, format, args...) },
	}
}

// accessToken returns a valid access token other than refused, refreshing or signing in if necessary. It is used as a bridge.Login.
func (p *signInClient) accessToken(ctx context.Context, refused crypto.Secret) (crypto.Secret, error) {
	p.mu.Lock()
	if p.session.Fresh() && !p.session.Access.Equal(refused) {
		defer p.mu.Unlock()
		return p.session.Access, nil
	}
	pending := p.startAttempt(refused)
	p.mu.Unlock()

	select {
	case <-pending.done:
		return pending.session.Access, pending.err
	case <-ctx.Done():
		return crypto.Secret{}, context.Cause(ctx)
	case <-time.After(signInWait):
		return crypto.Secret{}, fmt.Errorf("you have not signed in yet: continue in the browser, "+
			"or run `sallyport connect --save %s` in a terminal; then start the client again", p.url)
	}
}

// start begins the sign-in before the client's first request, because clients time out quickly.
func (p *signInClient) start() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.startAttempt(crypto.Secret{})
}

// startAttempt returns the sign-in or token refresh in progress, and starts one if there is none. The caller holds p.mu.
func (p *signInClient) startAttempt(refused crypto.Secret) *signInAttempt {
	if p.attempt == nil {
		p.attempt = &signInAttempt{done: make(chan struct{})}
		go p.runAttempt(p.attempt, refused)
	}
	return p.attempt
}

// runAttempt performs one sign-in or token refresh, and passes the result to the requests that wait for it.
func (p *signInClient) runAttempt(e *signInAttempt, refused crypto.Secret) {
	ctx, cancel := context.WithTimeoutCause(p.ctx, signInTimeout, fmt.Errorf("the sign-in was not completed within %s", signInTimeout))
	defer cancel()
	e.session, e.err = p.obtainSession(ctx, refused)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.attempt = nil
	if e.err == nil {
		p.session = e.session
	}
	close(e.done)
}

// finish waits for a sign-in in progress, because the user may still be in the browser. A client that will not wait kills the process.
func (p *signInClient) finish() {
	if p == nil {
		return
	}
	p.mu.Lock()
	pending := p.attempt
	p.mu.Unlock()
	if pending != nil {
		<-pending.done
	}
}
