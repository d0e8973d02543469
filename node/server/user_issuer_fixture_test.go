package server

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// issuer is the fake authorization server of an upstream. The lock of the embedded Provider also protects the other fields.
type issuer struct {
	*oauthtest.Provider
	t *testing.T
	// These channels let a test pause token refreshes. If they are set, each refresh sends on the channel held, and then waits until
	// the channel hold is closed.
	hold, held chan struct{}
}

func newIssuer(t *testing.T) *issuer {
	i := &issuer{Provider: oauthtest.NewServer(t), t: t}
	i.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i.Lock()
		hold, held := i.hold, i.held
		i.Unlock()
		if hold != nil && r.PostFormValue("grant_type") == "refresh_token" {
			held <- struct{}{}
			<-hold
		}
		i.ServeToken(w, r)
	}))
	return i
}

// configure calls the given function with the fake authorization server locked, so that it can change the server's settings.
func (i *issuer) configure(change func(*issuer)) {
	i.Lock()
	defer i.Unlock()
	change(i)
}

// last returns the record of the tokens that were issued for the most recent authorization code.
func (i *issuer) last() oauthtest.Family {
	i.Lock()
	defer i.Unlock()
	if len(i.Families) == 0 {
		i.t.Error("no code was redeemed")
		return oauthtest.Family{}
	}
	return *i.Families[len(i.Families)-1]
}

// request returns the parameters of the latest authorization request.
func (i *issuer) request() url.Values {
	i.Lock()
	defer i.Unlock()
	return i.Asked[len(i.Asked)-1]
}

// assertNoTokenReused checks that no refresh token was presented twice.
func (i *issuer) assertNoTokenReused() {
	i.t.Helper()
	i.Lock()
	defer i.Unlock()
	assertThat(i.t, "no refresh token to be sent twice", len(i.Reused) == 0, i.Reused)
}

// newProtectedUpstream starts an upstream that accepts only tokens from the given authorization server. Its tool "write" also
// requires the scope "write".
func newProtectedUpstream(t *testing.T, eras string, i *issuer) *scriptedUpstream {
	t.Helper()
	var u *scriptedUpstream
	u = newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
		const metadata = "/.well-known/oauth-protected-resource"
		if strings.HasPrefix(s.URL.Path, metadata) {
			oauthtest.WriteJSON(w, http.StatusOK, map[string]any{"resource": u.URL + "/mcp", "authorization_servers": []string{i.URL}})
			return
		}
		f := i.Holder(s.Header)
		challenge := fmt.Sprintf(`Bearer resource_metadata="%s%s/mcp"`, u.URL, metadata)
		switch {
		case f == nil, strings.Contains(s.Body, `"name":"unauthorized"`):
			w.Header().Set("WWW-Authenticate", challenge+`, scope="read"`)
			w.WriteHeader(http.StatusUnauthorized)
		case strings.Contains(s.Body, `"name":"write"`) && !slices.Contains(strings.Fields(f.Scope), "write"):
			w.Header().Set("WWW-Authenticate", challenge+`, error="insufficient_scope", scope="write"`)
			w.WriteHeader(http.StatusForbidden)
		case strings.Contains(s.Body, `"name":"delete"`) && !slices.Contains(strings.Fields(f.Scope), "delete"):
			w.Header().Set("WWW-Authenticate", challenge+`, error="insufficient_scope", scope="delete"`)
			w.WriteHeader(http.StatusForbidden)
		case strings.Contains(s.Body, `"name":"proved"`) && f.Proved == "":
			w.Header().Set(
				"WWW-Authenticate", challenge+`, error="insufficient_claims", claims="`+base64.StdEncoding.EncodeToString([]byte(secondFactor))+`"`,
			)
			w.WriteHeader(http.StatusUnauthorized)
		case strings.Contains(s.Body, `"name":"never"`):
			w.Header().Set("WWW-Authenticate", challenge+`, error="insufficient_scope", scope="read"`)
			w.WriteHeader(http.StatusForbidden)
		case s.Method == "tools/list":
			reply(w, s, `{"resultType":"complete","tools":[{"name":"t","inputSchema":{"type":"object"}}]}`)
		default:
			serveSuccess(w, s)
		}
	})
	i.configure(func(i *issuer) { i.Resource = u.URL + "/mcp" })
	return u
}

// readDocument reads a client metadata document as an authorization server does.
func readDocument(client *http.Client, id string) (redirectURI string, err error) {
	resp, err := client.Get(id)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return "", err
	}
	var m struct {
		ClientID     string   `json:"client_id"`
		RedirectURIs []string `json:"redirect_uris"`
	}
	if err := json.Unmarshal(text, &m); err != nil || m.ClientID != id || len(m.RedirectURIs) != 1 ||
		resp.Header.Get("Content-Type") != "application/json" {
		return "", fmt.Errorf("status %d, %s: %s, %w", resp.StatusCode, resp.Header.Get("Content-Type"), text, err)
	}
	return m.RedirectURIs[0], nil
}
