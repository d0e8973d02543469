package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/signin"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// watchEvery is how often a waiting process checks whether the user has signed in through another process.
const watchEvery = time.Second

var errSignedInElsewhere = errors.New("the user has signed in through another process")

// obtainSession returns the stored session, or signs the user in if there is no usable one.
func (p *signInClient) obtainSession(ctx context.Context, refused crypto.Secret) (signin.Session, error) {
	next, err := p.resumeSession(ctx, refused)
	if errors.Is(err, signin.ErrEnded) {
		return p.signIn(ctx, refused)
	}
	return next, err
}

// resumeSession returns the stored session, refreshing it if necessary. It returns signin.ErrEnded if the user must sign in again.
func (p *signInClient) resumeSession(ctx context.Context, refused crypto.Secret) (signin.Session, error) {
	kept, err := p.loadSession()
	if err != nil {
		p.notify("warning: %v; sign in again", err)
	}
	if kept.Fresh() && !kept.Access.Equal(refused) {
		return kept, nil // the stored session is usable: another process may have refreshed it
	}
	next, err := kept.Renew(ctx, p.network)
	if err == nil {
		p.saveSession(next)
	}
	return next, err
}

// signIn opens the browser and waits for the user to sign in. A sign-in that another process completes also ends the wait, because a user
// may start several MCP clients at once.
func (p *signInClient) signIn(ctx context.Context, refused crypto.Secret) (signin.Session, error) {
	server, err := signin.Find(ctx, p.network, p.url)
	if err != nil {
		return signin.Session{}, fmt.Errorf("sign in for %s: %w", p.url, err)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go p.watch(ctx, refused, stop)
	session, err := server.SignIn(ctx, p.paste, p.showLink)
	switch {
	case err == nil:
		p.saveSession(session)
	case errors.Is(context.Cause(ctx), errSignedInElsewhere):
		return p.loadSession()
	}
	return session, err
}

func (p *signInClient) showLink(page string) {
	hasBrowser := signin.OpenBrowser(page)
	if hasBrowser {
		p.notify("sign in with the browser that opens, or at %s", page)
	} else {
		p.notify("sign in at %s", page)
	}
	switch {
	case p.paste != nil:
		p.notify("If the last page does not load, paste its address here.")
	case !hasBrowser:
		p.notify("if your browser is on another machine, run `sallyport connect --save %s` by itself in a terminal", p.url)
	}
}

// watch cancels the wait for the browser once the profile holds a valid session.
func (p *signInClient) watch(ctx context.Context, refused crypto.Secret, stop context.CancelCauseFunc) {
	for range retry.Ticks(ctx, watchEvery) {
		if kept, err := p.loadSession(); err == nil && kept.Fresh() && !kept.Access.Equal(refused) {
			stop(errSignedInElsewhere)
			return
		}
	}
}

func (p *signInClient) loadSession() (signin.Session, error) {
	saved, err := profile.Load()
	if err != nil {
		return signin.Session{}, err
	}
	packed, err := saved.SignIn(p.url)
	if err != nil || packed.Empty() {
		return signin.Session{}, err
	}
	return signin.Unpack(packed)
}

// saveSession stores a session in the profile. A failure is only a warning, because the session works without being stored.
func (p *signInClient) saveSession(s signin.Session) {
	packed, err := s.Pack()
	if err == nil {
		var saved profile.Profile
		if saved, err = profile.Load(); err == nil {
			err = saved.SaveSignIn(p.url, packed)
		}
	}
	if err != nil {
		p.notify("warning: %v; you will have to sign in again at the next start", err)
	}
}
