package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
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

// credentialSpec returns the JSON members that configure the test case's OAuth grant in the upstream's spec, or "" if it has none.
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

// acceptsCredential reports whether a request to the fake upstream has a token from the OAuth grant that the test case has configured.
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

// ownCallers returns a copy of the shared callers fixture that records its responses apart from those of other test cases.
func (s *scene) ownCallers() *callers {
	c := s.callers.forSubtest(s.t)
	c.rt = &transcript{RoundTripper: s.rt}
	return c
}

// sessionCookie returns the value of the user's session cookie: the test case's name, padded to the length of a real cookie.
func (s *scene) sessionCookie() string { return fmt.Sprintf("%043s", s.name) }

// browse returns a browser that is signed in as the test case's user, with the session that the method signIn has stored.
func (s *scene) browse() *browser {
	b := newBrowser(s.t, s.callers.idp, s.leader)
	gateway, _ := url.Parse(publicAddress) // parsing this constant cannot fail
	b.client.Jar.SetCookies(gateway, []*http.Cookie{{Name: "__Host-sallyport-session", Value: s.sessionCookie()}})
	return b
}

// authorizeEditor has the user approve the shared MCP client on the consent page, and returns the client's access token.
func (s *scene) authorizeEditor() string {
	editor, b := *s.editor, s.browse()
	editor.c = s.ownCallers()
	callback := b.press(b.open(editor.address(map[string]string{"resource": publicAddress + "/mcp"})), "approve")
	// Drain one entry from the client's channel of OAuth callbacks, so that it does not fill up. All test cases share that channel, so the
	// code is read from the browser's URL instead.
	editor.answer()
	token, _ := editor.redeem(s.leader, "", callback.Request.URL.Query().Get("code"), nil)
	return token
}

func (s *scene) connectAccount() {
	b := s.browse()
	b.assertPage(b.press(b.open("/connect/"+s.upstream), "connect"), http.StatusOK, "for you now")
	s.node.catchUpWith(s.leader)
}
