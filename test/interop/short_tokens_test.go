//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// shortLifetime is the token lifetime, in seconds, that the test's proxy writes into the expires_in of every token response.
const shortLifetime = 3

// shortTokens is a proxy in front of an authorization server whose tokens last too long for a test. It shortens their expires_in, and
// counts the token requests.
type shortTokens struct {
	*httptest.Server
	next http.Handler // next is the real authorization server. It must be set before the first request.

	mu      sync.Mutex     // mu protects the fields below.
	granted map[string]int // granted counts the issued tokens by grant type.
	refused []string
}

func startShortTokens(t *testing.T) *shortTokens {
	s := &shortTokens{granted: map[string]int{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

// startScript starts a Node.js authorization server behind the proxy, and waits until it listens. The function args returns the
// command-line arguments that make it listen on the given port.
func (s *shortTokens) startScript(t *testing.T, env []string, args func(port string) []string) {
	t.Helper()
	addr := testnode.FreeAddr()
	_, port, _ := strings.Cut(addr, ":")
	s.next = httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	p := background(t, env, "node", args(port)...)
	if _, err := p.AwaitLine(p.printed, "listening"); err != nil {
		t.Fatal(err)
	}
}

func (s *shortTokens) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.HasSuffix(r.URL.Path, "/token") {
		s.next.ServeHTTP(w, r)
		return
	}
	// DumpRequest is used instead of ParseForm, because it leaves the body readable for the authorization server.
	dump, _ := httputil.DumpRequest(r, true)
	_, body, _ := strings.Cut(string(dump), "\r\n\r\n")
	form, _ := url.ParseQuery(body)
	recorded := httptest.NewRecorder()
	s.next.ServeHTTP(recorded, r)

	s.mu.Lock()
	defer s.mu.Unlock()
	var answer map[string]any
	if json.Unmarshal(recorded.Body.Bytes(), &answer) == nil && answer["access_token"] != nil {
		s.granted[form.Get("grant_type")]++
		answer["expires_in"] = shortLifetime
		// Record other responses as refusals, except those to revocation requests, which have the parameter "token".
	} else if !form.Has("token") {
		s.refused = append(s.refused, form.Get("grant_type")+": "+recorded.Body.String())
	}
	maps.Copy(w.Header(), recorded.Header())
	w.Header().Del("Content-Length")
	w.WriteHeader(recorded.Code)
	_ = json.NewEncoder(w).Encode(answer)
}

// outlast keeps calling the function check while tokens expire and are renewed. It returns once the authorization server has issued three
// more tokens for each of the given grant types.
func (s *shortTokens) outlast(t *testing.T, check func(), grants ...string) {
	t.Helper()
	s.mu.Lock()
	before := maps.Clone(s.granted)
	s.mu.Unlock()
	await(t, "the expiry of the first tokens", func() error {
		check()
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.refused) > 0 {
			t.Fatalf("the authorization server refused requests: %q", s.refused)
		}
		for _, grant := range grants {
			if s.granted[grant] < before[grant]+3 {
				return fmt.Errorf("the server has granted %v", s.granted)
			}
		}
		return nil
	})
}

// wantUser calls the tool "whoami" through the gateway, and checks that the upstream identifies the caller as the given user.
func (n *node) wantUser(t *testing.T, upstream, token, user string) {
	t.Helper()
	if said, err := n.ask(t.Context(), modern, upstream, token, "whoami"); err != nil || said != user {
		t.Fatalf("%s answers %q, %v, want %q", upstream, said, err, user)
	}
}
