package adminconsole

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/once"
)

const (
	sessionCookie = wire.ConsoleCookie
	signInCookie  = "__Host-sallyport-console-signin"
	noticeCookie  = "__Host-sallyport-console-notice"
)

// HasSession reports whether a browser has a session cookie, valid or not.
func HasSession(r *http.Request) bool { return len(r.CookiesNamed(sessionCookie)) > 0 }

// HasSealedSession reports whether a browser has a session cookie that this cluster has issued.
func HasSealedSession(r *http.Request, sealer Sealer) bool {
	return openCookie(r, sealer, sessionCookie) != nil
}

// SignInTokenHash returns the hash of the admin token in a browser's session cookie. It is zero without a session, and for an existing
// token that the user pasted into the sign-in form, which signing out must not revoke.
func SignInTokenHash(r *http.Request, sealer Sealer) [32]byte {
	session := openCookie(r, sealer, sessionCookie)
	_, hash, err := crypto.ParseToken(session.Get("token"))
	if err != nil || session.Get("pasted") == "true" {
		return [32]byte{}
	}
	return hash
}

func binding(name string) crypto.Binding { return crypto.Binding{Kind: "console-cookie", ID: name} }

// newCookie uses SameSite=Lax so that links in alerts open while signed in. That is safe because no GET changes anything.
func newCookie(name, value string, seconds int) *http.Cookie {
	return &http.Cookie{Name: name, Value: value, MaxAge: seconds, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode}
}

// setCookie stores values in an encrypted cookie. A lifetime of 0 keeps it until the browser closes.
func (q *request) setCookie(name string, values url.Values, lifetime time.Duration) error {
	sealed, err := q.sealValues(values, binding(name))
	if err != nil {
		return err
	}
	http.SetCookie(q.w, newCookie(name, sealed, int(lifetime.Seconds())))
	return nil
}

// sealValues encrypts values into a text that a cookie or a hidden input can hold.
func (q *request) sealValues(values url.Values, b crypto.Binding) (string, error) {
	sealed, err := q.console.Sealer.Seal(crypto.SecretString(values.Encode()), b)
	if err != nil {
		return "", fmt.Errorf("seal a %s: %w", b.Kind, err)
	}
	return base64.RawURLEncoding.EncodeToString(sealed), nil
}

func (q *request) dropCookie(name string) { http.SetCookie(q.w, newCookie(name, "", -1)) }

// cookie returns the values of an encrypted cookie, or nil if it is missing or cannot be decrypted.
func (q *request) cookie(name string) url.Values { return openCookie(q.r, q.console.Sealer, name) }

func openCookie(r *http.Request, sealer Sealer, name string) url.Values {
	c, err := r.Cookie(name)
	if err != nil {
		return nil
	}
	return openValues(sealer, c.Value, binding(name))
}

// openValues returns the values in a text that the console has sealed, or nil if it cannot be decrypted.
func openValues(sealer Sealer, encoded string, b crypto.Binding) url.Values {
	sealed, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil {
		return nil
	}
	text, err := sealer.Open(sealed, b)
	if err != nil {
		return nil
	}
	values, _ := url.ParseQuery(text.ExposeString()) // cannot fail: the console encoded it
	return values
}

// done redirects to a page that shows notice. It passes on the last write's Raft index, so that the page shows the change on any node.
func (q *request) done(to, notice string, warnings ...string) error {
	return q.redirectWithNotice(to, fitNotice(notice, warnings))
}

// redirectWithNotice takes a result of fitNotice.
func (q *request) redirectWithNotice(to, notice string) error {
	q.outcome = &once.Outcome{Text: notice, Page: to}
	if err := q.setCookie(noticeCookie, url.Values{"text": {notice}, "index": {q.transport.index}}, time.Minute); err != nil {
		return err
	}
	http.Redirect(q.w, q.r, to, http.StatusSeeOther)
	return nil
}

// fitNotice appends as many warnings to a notice as a cookie can hold, and counts the others. notes are the warnings that only inform.
func fitNotice(notice string, warnings []string, notes ...string) string {
	const maxEncoded = 2700 // bytes; leaves room for the count, the seal and base64 within 4096
	if len(notice) > maxEncoded/3 {
		notice = strings.ToValidUTF8(notice[:maxEncoded/3], "") + "…"
	}
	omitted := 0
	for _, warning := range warnings {
		label := "\nWarning: "
		if slices.Contains(notes, warning) {
			label = "\nNote: "
		}
		if longer := notice + label + warning; len(url.QueryEscape(longer)) <= maxEncoded {
			notice = longer
		} else {
			omitted++
		}
	}
	if omitted > 0 {
		notice += fmt.Sprintf("\nWarning: %d more did not fit here. GET /v1/warnings lists the rules that have no effect.", omitted)
	}
	return notice
}

// takeNotice reads and deletes the cookie with the message that the previous form left for this page. Background updates (fetch requests)
// leave the cookie, because they may be for another tab and do not show the message.
func (q *request) takeNotice() {
	if notice := q.cookie(noticeCookie); notice != nil && q.r.Header.Get("Sec-Fetch-Dest") != "empty" {
		q.Notice, q.transport.index = notice.Get("text"), notice.Get("index")
		q.dropCookie(noticeCookie)
	}
}
