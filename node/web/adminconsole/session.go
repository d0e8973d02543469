package adminconsole

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/crypto"
)

var errNoSession = refuse(http.StatusUnauthorized, "not signed in")

// abandonTimeout limits the attempt to revoke the token of a session that the API no longer accepts.
const abandonTimeout = 5 * time.Second

// resume loads the session from its cookie, and asks the API for the caller's identity and current role.
func (q *request) resume() (err error) {
	session := q.cookie(sessionCookie)
	if session == nil {
		return errNoSession
	}
	q.takeNotice()
	q.csrf, q.pasted = crypto.SecretString(session.Get("csrf")), session.Get("pasted") == "true"
	q.adminToken = crypto.SecretString(session.Get("token"))
	q.api = client.New(inProcessOrigin, q.adminToken, q.transport).ByHand()
	q.Self, err = q.api.Self(q.ctx)
	if err != nil {
		return err
	}
	if q.Self.Team != "" {
		q.Node.URL = "https://" + q.r.Host // a team cannot read the node's status
		return q.loadTeam()
	}
	q.Node, err = q.api.Status(q.ctx)
	return err
}

// CSRF returns the session's CSRF token, for forms.
func (q *request) CSRF() string { return q.csrf.ExposeString() }

func (q *request) toSignIn(why error) error {
	to := link("signin")
	if q.r.Method == http.MethodGet && q.Here != Path {
		to = link("signin", "back", q.Here)
	}
	if errors.Is(why, errNoSession) {
		http.Redirect(q.w, q.r, to, http.StatusSeeOther)
		return nil
	}
	if !q.pasted {
		// Try to revoke the token before dropping its cookie: it may only be suspended, and the user could then no longer sign it out. If it is
		// already revoked or expired, this call just fails.
		ctx, cancel := context.WithTimeout(q.ctx, abandonTimeout)
		defer cancel()
		_ = q.api.Logout(ctx)
	}
	q.dropCookie(sessionCookie)
	return q.done(to, "Your session has ended: "+why.Error())
}

// startSession verifies an admin token and stores it in the session cookie.
func (q *request) startSession(token crypto.Secret, pasted bool) error {
	if _, err := client.New(inProcessOrigin, token, q.transport).Self(q.ctx); err != nil {
		return err
	}
	session := url.Values{"token": {token.ExposeString()}, "csrf": {rand.Text()}, "pasted": {strconv.FormatBool(pasted)}}
	if err := q.setCookie(sessionCookie, session, 0); err != nil {
		return err
	}
	q.dropCookie(signInCookie)
	return q.done(within(q.cookie(signInCookie).Get("back")), "")
}

func signOut(q *request) error {
	notice := "You are signed out."
	if q.pasted {
		notice += " The token that you pasted is still valid."
	} else if err := q.api.Logout(q.ctx); err != nil {
		notice = fmt.Sprintf("This browser is signed out, but its token %s could not be revoked: %v", q.Self.Token, err)
	}
	q.dropCookie(sessionCookie)
	return q.done(link("signin"), notice)
}
