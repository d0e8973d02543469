package login

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// With the prefix __Host-, browsers accept these cookies only from this exact host, over TLS, and for all paths.
	sessionCookie = "__Host-sallyport-session"
	flowCookie    = "__Host-sallyport-flow"

	idleLifetime = 8 * time.Hour
	// absoluteLifetime is the longest that a browser session lasts. It must not exceed the time for which a user's groups are trusted.
	// Otherwise a client that signs in again because the groups have expired would reuse the session, skip the identity provider, and loop.
	absoluteLifetime = identity.GroupsLifetime
	// extendInterval is the shortest time between two extensions of a session's idle deadline, since each one is a Raft write.
	extendInterval = 5 * time.Minute

	// maxHintBytes bounds the id_token_hint in a logout URL. Servers reject long URLs, and without the hint they ask the user to confirm.
	maxHintBytes = 6 << 10
)

// ErrNoSession means that a browser has no valid session.
var ErrNoSession = errors.New("the browser is not signed in")

// Session returns the session and user of the browser that sent a request, and extends the session's idle deadline. The error wraps
// ErrNoSession.
func (l *Login) Session(ctx context.Context, r *http.Request) (*raftfsm.Session, *raftfsm.User, error) {
	text, ok := cookieOf(r, sessionCookie)
	if !ok {
		return nil, nil, ErrNoSession
	}
	view := l.store.Read()
	s, ok := view.SessionByHash(hashOf(text))
	if !ok {
		return nil, nil, ErrNoSession
	}
	now := l.now().UnixMilli()
	if now >= min(s.IdleTime, s.ExpireTime) {
		return nil, nil, fmt.Errorf("%w: its session has expired", ErrNoSession)
	}
	user, ok := view.User(s.User)
	if !ok {
		return nil, nil, fmt.Errorf("%w: its user has been deleted", ErrNoSession)
	}
	if view.Revoked(raftfsm.RevokeUser, s.User, raftfsm.Now) || view.StandingOf(user).IsBlocked ||
		(s.Provider != "" && view.Revoked(raftfsm.RevokeSession, s.Provider, raftfsm.Now)) {
		return nil, nil, fmt.Errorf("%w: the access of its user was revoked", ErrNoSession)
	}
	if err := l.extendSession(ctx, s, now); err != nil {
		return nil, nil, err
	}
	return s, user, nil
}

// extendSession moves a session's idle deadline. It fails only if the session has ended: after any other error, a later request tries
// again.
func (l *Login) extendSession(ctx context.Context, s *raftfsm.Session, now int64) error {
	end := now + idleLifetime.Milliseconds()
	if end-s.IdleTime < extendInterval.Milliseconds() {
		return nil
	}
	_, err := l.store.Apply(ctx, &raftfsm.TouchSession{Time: now, ID: s.ID, IdleTime: end})
	switch {
	case errors.Is(err, raftfsm.ErrNotFound):
		return fmt.Errorf("%w: its session was ended", ErrNoSession)
	case err != nil:
		l.log.Warn("cannot extend a browser session", "session", s.ID, "error", err)
	}
	return nil
}

// FormToken returns the CSRF token that forms of this session must carry, or "" without a session.
func (l *Login) FormToken(r *http.Request) string {
	text, ok := cookieOf(r, sessionCookie)
	if !ok {
		return ""
	}
	sum := sha256.Sum256([]byte("sallyport form token\x00" + text))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// End signs a browser out, and returns a cookie that deletes the session cookie. If the identity provider supports RP-Initiated Logout
// 1.0, elsewhere is its logout URL, which redirects back to /logout. Otherwise elsewhere is empty.
func (l *Login) End(ctx context.Context, s *raftfsm.Session) (elsewhere string, cookie *http.Cookie, err error) {
	hint := l.idToken(s)
	if _, err := l.store.Apply(ctx, &raftfsm.EndSession{ID: s.ID}); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
		return "", nil, fmt.Errorf("end session %s: %w", s.ID, err)
	}
	return l.logoutURL(ctx, s, hint), newCookie(sessionCookie, "", -1), nil
}

// idToken returns the ID token of a session, or an empty secret on failure, because a logout must work without it.
func (l *Login) idToken(s *raftfsm.Session) crypto.Secret {
	id := raftfsm.SessionSecret(s.ID)
	sealed, ok := l.store.Read().Secret(id)
	if !ok {
		return crypto.Secret{}
	}
	token, err := l.control.Open(sealed.Sealed, crypto.Binding{Kind: raftfsm.SecretKind, ID: id, Generation: sealed.Generation})
	if err != nil {
		l.log.Warn("cannot open the ID token of a session", "session", s.ID, "error", err)
	}
	return token
}

func (l *Login) logoutURL(ctx context.Context, s *raftfsm.Session, hint crypto.Secret) string {
	view := l.store.Read()
	base, err := publicURL(view)
	if err != nil {
		return ""
	}
	user, ok := view.User(s.User)
	if !ok {
		return ""
	}
	record, ok := view.IdentityProvider(user.IdP)
	if !ok {
		return ""
	}
	p, err := l.provider(ctx, record)
	if err != nil || p.endSession == nil {
		return ""
	}
	address := *p.endSession
	query := address.Query()
	query.Set("client_id", record.ClientID)
	query.Set("post_logout_redirect_uri", base+"/logout")
	if n := len(hint.Expose()); n > 0 && n <= maxHintBytes {
		query.Set("id_token_hint", hint.ExposeString())
	}
	address.RawQuery = query.Encode()
	return address.String()
}

// BindBrowser sets the cookie that ties the connecting of upstream accounts to this browser, and returns the cookie's SHA-256. An existing
// cookie is renewed, not replaced, so that OAuth flows in other tabs stay valid.
func (l *Login) BindBrowser(w http.ResponseWriter, r *http.Request) [32]byte {
	text, ok := cookieOf(r, flowCookie)
	if session, signedIn := cookieOf(r, sessionCookie); !ok && signedIn {
		sum := hashOf("flows of " + session) // tabs that start flows at the same moment must all derive the same cookie
		text = base64.RawURLEncoding.EncodeToString(sum[:])
	} else if !ok {
		text = randomText()
	}
	http.SetCookie(w, newCookie(flowCookie, text, flowLifetime))
	return hashOf(text)
}

// cookieOf returns the value of a cookie, if that is 256 bits in base64url like the values that this package generates.
func cookieOf(r *http.Request, name string) (string, bool) {
	c, err := r.Cookie(name)
	if err != nil {
		return "", false
	}
	random, err := base64.RawURLEncoding.DecodeString(c.Value)
	return c.Value, err == nil && len(random) == 32
}

// newCookie returns a secure cookie. A lifetime of 0 makes it last until the browser closes, and a negative one deletes it.
func newCookie(name, value string, lifetime time.Duration) *http.Cookie {
	c := &http.Cookie{Name: name, Value: value, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode}
	switch {
	case lifetime < 0:
		c.MaxAge = -1
	case lifetime > 0:
		c.MaxAge = int(lifetime / time.Second)
	}
	return c
}

// parseEndpoint parses a URL from a provider's metadata. It must be https, or http if the issuer itself is.
func parseEndpoint(raw, issuer string) (*url.URL, error) {
	u, err := url.Parse(raw)
	if err != nil || u.Host == "" || u.User != nil {
		return nil, errors.New("the value is not an absolute URL")
	}
	from, err := url.Parse(issuer)
	if err != nil {
		return nil, errors.New("the issuer is not a URL")
	}
	if u.Scheme != "https" && (u.Scheme != "http" || from.Scheme != "http") {
		return nil, errors.New("the URL does not use https")
	}
	return u, nil
}
