package people

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"
)

// prepareIDToken sets the identity provider's next token response, and returns the claims of its ID token.
func (w *world) prepareIDToken(s step, payload object) claims {
	c := s.claims()
	c.domain = cmp.Or(c.domain, staff)
	answer := object{"token_type": "Bearer", "access_token": "opaque", "expires_in": 7200}
	answer["id_token"] = w.signClaims("JWT", w.who(s), c, 2*time.Hour, payload)
	if w.offline {
		answer["refresh_token"] = rand.Text()
	}
	w.outside.signIn.Store(&answer)
	w.outside.failure.Store(nil)
	w.outside.refresh.Store(nil)
	if w.groupsOnlyAtSignIn {
		refreshed := maps.Clone(answer)
		refreshed["id_token"] = w.signClaims("JWT", w.who(s), w.inRefresh(c), 2*time.Hour, object{"aud": "sallyport"})
		w.outside.refresh.Store(&refreshed)
	}
	return c
}

// openSignedIn opens a page in a new browser. It returns nil if the user cannot sign in.
func (w *world) openSignedIn(s step, path string) *browser {
	u := w.who(s)
	b := w.newBrowser()
	b.open(path)
	c := w.prepareIDToken(s, object{"aud": "sallyport", "nonce": b.left.Get("nonce")})
	b.comeBack("code")
	if !b.page.expect(!u.isShutOut()) {
		return nil
	}
	u.signIn(c)
	u.canRefresh = w.offline
	if at := w.tenant(w.issuer); u.canRefresh && c.groups != nil && !at.hadGroups {
		time.Sleep(2 * time.Second) // The gateway refreshes such a sign-in at once, mostly in the background.
		at.followRefresh(u, w.inRefresh(c))
	}
	return b
}

func (w *world) signInOnly(s step) bool {
	w.openSignedIn(s, "/connect")
	return true
}

func (w *world) connect(s step) bool {
	if w.mailPath == pruned {
		return false
	}
	if b := w.openSignedIn(s, "/connect/mail"); b != nil {
		u := w.who(s)
		// The new account replaces any account that the gateway still keeps under the same user id, even one from a former issuer.
		for issuer := range w.tenants {
			w.user(issuer, u.name).account = account{}
		}
		w.accounts++
		u.account = account{name: fmt.Sprint(u.name, w.accounts), mailPath: w.mailPath}
		b.press("connect")
		b.comeBack(u.account.name)
		b.page.expect(true)
	}
	return true
}

func (w *world) newToken(kind tokenKind, u *user, c claims, parent *token) *token {
	return &token{kind: kind, origin: kind, user: u, claims: c, parent: parent, under: w.settings, issued: time.Now().Truncate(time.Second)}
}

// latest returns the newest token that belongs to the step's person and has one of the given kinds, or nil.
func (w *world) latest(s step, kinds ...tokenKind) *token {
	for _, t := range slices.Backward(w.tokens) {
		if t.user.name == w.who(s).name && slices.Contains(kinds, t.kind) {
			return t
		}
	}
	return nil
}

func (w *world) approveEditor(s step) bool {
	const verifier = "a-verifier-of-forty-three-characters-or-more"
	challenge := sha256.Sum256([]byte(verifier))
	b := w.openSignedIn(s, "/oauth/authorize?"+url.Values{
		"client_id": {w.editorID}, "redirect_uri": {editorCallback}, "response_type": {"code"}, "resource": {publicURL},
		"code_challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])}, "code_challenge_method": {"S256"},
	}.Encode())
	if b == nil {
		return true
	}
	if !b.left.Has("code") {
		b.press("approve")
	}
	authorization := new(token)
	w.requestToken(w.newToken(editorToken, w.who(s), claims{}, authorization), true, url.Values{
		"grant_type": {"authorization_code"}, "client_id": {w.editorID}, "code": b.left["code"], "redirect_uri": {editorCallback},
		"code_verifier": {verifier},
	})
	return true
}

func (w *world) refreshEditor(s step) bool {
	old := w.latest(s, editorToken)
	// Skip this step if there is no token to refresh. Also skip it if the user's groups are unknown, because the gateway
	// may then demand a new sign-in.
	if old == nil || (!old.isRevoked() && w.groupsOf(old, old.user).unknown) {
		return false
	}
	success := !old.isRevoked() && time.Since(old.issued) < 30*day
	w.requestToken(w.newToken(editorToken, old.user, claims{}, old.parent), success, url.Values{
		"grant_type": {"refresh_token"}, "client_id": {w.editorID}, "refresh_token": {old.refresh},
	})
	return true
}

// isLinked reports whether the gateway can match a user to their SCIM record. It can if the user has signed in, or if
// the user's id is the record's externalId.
func (u *user) isLinked() bool { return u.hasSignedIn() || u.subject == u.externalID() }

func (w *world) issue(s step) bool {
	u := w.who(s)
	if !u.isLinked() {
		return false
	}
	if r := w.admin("tokens", object{"agent": "researcher", "user": u.id()}); r.expect(!u.isShutOut()) {
		// A person can have two user ids, from the claims "sub" and "oid". If the gateway knows only the second, it may issue the token for that
		// one, so the model uses the id in the response.
		if other := u.users["oid"]; r.field("user") == other.id() {
			u = other
		}
		t := w.newToken(gatewayToken, u, claims{}, nil)
		t.value, t.expires = r.field("token"), time.Now().Add(90*day)
		w.tokens = append(w.tokens, t)
	}
	return true
}

// providerToken returns a user's access token, as the identity provider would issue it to the client "chat-app".
func (w *world) providerToken(s step) *token {
	const lifetime = 3 * day
	t := w.newToken(presentedToken, w.who(s), s.claims(), nil)
	t.value = w.signClaims("at+jwt", t.user, t.claims, lifetime, object{"aud": publicURL, "azp": "chat-app"})
	t.expires = time.Now().Add(lifetime)
	return t
}

func (w *world) present(s step) bool {
	w.tokens = append(w.tokens, w.providerToken(s))
	return true
}

func (w *world) exchange(agent string, source, result *token) {
	w.requestToken(result, w.caller(source) != nil, url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:token-exchange"}, "client_id": {agent}, "client_secret": {w.agents[agent].value},
		"subject_token": {source.value}, "subject_token_type": {"urn:ietf:params:oauth:token-type:access_token"},
	})
}

func (w *world) trade(s step) bool {
	w.exchange("chat", w.providerToken(s), w.newToken(tradedToken, w.who(s), s.claims(), w.agents["chat"]))
	return true
}

func (w *world) redeemAssertion(s step) bool {
	t := w.newToken(assertedToken, w.who(s), s.claims(), w.agents["chat"])
	assertion := w.signClaims("oauth-id-jag+jwt", t.user, t.claims, 5*time.Minute, object{"aud": publicURL, "client_id": "chat"})
	w.requestToken(t, w.caller(w.providerToken(s)) != nil, url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:jwt-bearer"}, "client_id": {"chat"}, "client_secret": {t.parent.value},
		"assertion": {assertion},
	})
	return true
}

func (w *world) delegate(s step) bool {
	source := w.latest(s, tradedToken, assertedToken, editorToken)
	if source == nil || source.isExpiring() {
		return false
	}
	t := w.newToken(delegatedToken, source.user, source.claims, source)
	t.origin, t.under = source.origin, source.under
	w.exchange("researcher", source, t)
	return true
}
