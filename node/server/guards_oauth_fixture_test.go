package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/upstream/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const exchangedPrefix = "exchanged-"

func (st *stage) startAuthorizationServers(t *testing.T) {
	st.accounts = newIssuer(t)
	st.accounts.configure(func(i *issuer) { i.Clients["gateway"] = oauthtest.Client{RedirectURI: publicAddress + "/callback"} })
	st.exchange = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		oauthtest.WriteJSON(w, http.StatusOK, map[string]any{
			"access_token": exchangedPrefix + r.PostFormValue("subject_token"), "token_type": "Bearer", "expires_in": 3600,
			"issued_token_type": tokenclient.TypeAccessToken,
		})
	}))
	cleanUp(t, st.exchange.Close)
}

// credentialSpec returns the members of the upstream's spec for its grant.
func (s *scene) credentialSpec() string {
	const format = `,"userData":true,"credential":{"grant":%q,"clientID":"gateway",%s}`
	switch s.grant {
	case raftfsm.GrantAuthorizationCode:
		return fmt.Sprintf(format, s.grant, `"issuer":"`+s.accounts.URL+`"`)
	case raftfsm.GrantTokenExchange:
		return fmt.Sprintf(format, s.grant, `"clientSecret":"secret","tokenURL":"`+s.exchange.URL+`"`+presentedOn)
	}
	return ""
}

// acceptsCredential is the upstream's authentication, so that a call passes only if it has used the scene's grant.
func (s *scene) acceptsCredential(h http.Header) bool {
	switch s.grant {
	case raftfsm.GrantAuthorizationCode:
		return s.accounts.Holder(h) != nil
	case raftfsm.GrantTokenExchange:
		token := s.providerToken.Load()
		return token != nil && h.Get("Authorization") == "Bearer "+exchangedPrefix+*token
	}
	return true
}

// ownCallers returns callers that share no transcript with other scenes.
func (s *scene) ownCallers() *callers {
	c := s.callers.forSubtest(s.t)
	c.rt = &transcript{RoundTripper: s.rt}
	return c
}

// sessionCookie returns the scene's session cookie, padded to the length of a real one.
func (s *scene) sessionCookie() string { return fmt.Sprintf("%043s", s.name) }

// browse returns a browser with the session that signIn has recorded.
func (s *scene) browse() *browser {
	b := newBrowser(s.t, s.callers.idp, s.leader)
	gateway, _ := url.Parse(publicAddress) // parsing this constant cannot fail
	b.client.Jar.SetCookies(gateway, []*http.Cookie{{Name: "__Host-sallyport-session", Value: s.sessionCookie()}})
	return b
}

// authorizeEditor has the user approve the editor, and returns its access token.
func (s *scene) authorizeEditor() string {
	editor, b := *s.editor, s.browse()
	editor.c = s.ownCallers()
	callback := b.press(b.open(editor.address(map[string]string{"resource": publicAddress + "/mcp"})), "approve")
	editor.answer() // discard one queued callback, which may belong to another scene
	token, _ := editor.redeem(s.leader, "", callback.Request.URL.Query().Get("code"), nil)
	return token
}

func (s *scene) connectAccount() {
	b := s.browse()
	b.assertPage(b.press(b.open("/connect/"+s.upstream), "connect"), http.StatusOK, "for you now")
	s.node.catchUpWith(s.leader)
}
