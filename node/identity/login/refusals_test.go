package login

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pushed is a store that simulates a pending revocation: another node has announced it, but Raft has not committed it yet.
type pushed struct {
	*statetest.State
	subject raftfsm.Subject
}

func (p pushed) Read() raftfsm.View {
	return p.State.Read().With(&raftfsm.PendingSubjects{p.subject: {}})
}

func TestUncommittedRevocationAlreadyInvalidatesABrowserSession(t *testing.T) {
	f := newFixture(t)
	f.serveClaims(claims{"sid": "one"}, nil)
	f.signIn(f.browser)
	s := f.sessions()[0]
	user, _ := f.state.Read().User(s.User)
	f.state.Must(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alias", IdP: "corp", Subject: "alias", Sub: user.Subject}})
	for subject, want := range map[raftfsm.Subject]error{
		{Kind: raftfsm.RevokeUser, ID: "corp#alias"}:  ErrNoSession,
		{Kind: raftfsm.RevokeUser, ID: s.User}:        ErrNoSession,
		{Kind: raftfsm.RevokeSession, ID: s.Provider}: ErrNoSession,
		{Kind: raftfsm.RevokeUser, ID: "corp#other"}:  nil,
	} {
		f.store = pushed{f.state, subject}
		if _, _, err := f.lookUpSession(f.browser); !errors.Is(err, want) {
			t.Errorf("after the revocation of %v: got %v, want %v", subject, err, want)
		}
	}
}

func TestSignInCookieIsBoundToItsCallback(t *testing.T) {
	f := newFixture(t)
	other := f.newBrowser()
	callback, _ := url.Parse(f.signInUntilCallback(f.browser))
	f.signInUntilCallback(other)
	cookies := other.Jar.Cookies(callback)
	for _, c := range cookies {
		if strings.HasPrefix(c.Name, ticketCookie) {
			c.Name, c.Path = ticketCookieName(callback.Query().Get("state"), 0), "/"
		}
	}
	other.Jar.SetCookies(callback, cookies)
	if got := f.get(other, callback.String()).Header.Get(outcomeHeader); got != OutcomeUnknown || len(f.sessions()) > 0 {
		t.Errorf("got the outcome %q and %d sessions, want %q and none", got, len(f.sessions()), OutcomeUnknown)
	}
}
