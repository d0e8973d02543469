package adminconsole

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// resumeSignIn loads the state of a sign-in in progress from its cookie. The sign-in pages use it because there is no session yet.
func (q *request) resumeSignIn() {
	q.takeNotice()
	q.csrf = crypto.SecretString(q.cookie(signInCookie).Get("csrf"))
	q.api = client.New(inProcessOrigin, crypto.Secret{}, q.transport)
}

func signInPage(q *request) error {
	attempt := q.cookie(signInCookie)
	if attempt == nil {
		attempt = url.Values{"csrf": {rand.Text()}, "state": {rand.Text()}, "verifier": {client.NewVerifier().ExposeString()}}
	}
	if q.r.Method == http.MethodGet && q.Problem == "" {
		attempt.Set("back", q.Back())
		attempt.Set("team", q.Value("team"))
	}
	if err := q.setCookie(signInCookie, attempt, time.Hour); err != nil {
		return err
	}
	q.csrf = crypto.SecretString(attempt.Get("csrf"))
	d := data{"Team": attempt.Get("team")}
	switch login, err := q.api.BeginLogin(q.ctx, crypto.SecretString(attempt.Get("verifier"))); {
	case err != nil: // sign-in through a provider is unavailable, but admin tokens still work
	case sameHost(login.Issuer(), q.r.Host):
		d["Link"] = login.ConfirmURL(login.ConsoleCallback(), attempt.Get("state"))
	default: // the browser can be redirected back only to the public URL, so on other hosts the user types a code
		d["Device"] = login
	}
	return q.render("signin", "Sign in to the console", d)
}

func sameHost(origin, host string) bool {
	return strings.EqualFold(strings.TrimSuffix(origin, ":443"), "https://"+strings.TrimSuffix(host, ":443"))
}

func signInByToken(q *request) error {
	return q.startSession(crypto.SecretString(q.r.PostForm.Get("token")), true)
}

func signInByCode(q *request) error { return q.redeem(crypto.Secret{}) }

func signInByRedirect(q *request) error {
	if state := q.cookie(signInCookie).Get("state"); state == "" || state != q.Value("state") {
		return refuse(http.StatusForbidden, "This sign-in was not started in this browser. Sign in again.")
	}
	if q.Value("code") == "" {
		return refuse(http.StatusForbidden, "The sign-in was cancelled.")
	}
	return q.redeem(crypto.SecretString(q.Value("code")))
}

func (q *request) redeem(code crypto.Secret) error {
	attempt := q.cookie(signInCookie)
	verifier := crypto.SecretString(attempt.Get("verifier"))
	issued, err := q.api.FinishLogin(q.ctx, verifier, code, wire.ConsoleTokenName, attempt.Get("team"))
	if err != nil {
		return err
	}
	return q.startSession(crypto.SecretString(issued.Text), false)
}
