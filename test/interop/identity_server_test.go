//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/modelcontextprotocol/go-sdk/auth"
	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// identityServer is a third-party OpenID provider behind a proxy that can simulate outages.
type identityServer struct {
	issuer, dir string
	metadata    *oidc.Provider
	outage      atomic.Pointer[outage]
	refused     atomic.Int64 // refused counts the requests that arrived during an outage.
}

// outage is the HTTP error that the test's proxy returns while it simulates an outage of the identity provider.
type outage struct {
	status     int
	retryAfter string
}

// directoryEntry is one user in accounts.json, the file from which the test's identity provider reads its users.
type directoryEntry struct {
	Name   string   `json:"name"`
	Email  string   `json:"email"`
	Groups []string `json:"groups"`
}

// launcher starts an identity provider on a loopback port. The provider reads server.json and accounts.json from dir.
type launcher func(t *testing.T, port, dir string) *process

func launchDefaultProvider(t *testing.T, port, dir string) *process {
	return background(t, nil, "node", "default_provider.mjs", port, dir)
}

func launchLemonLDAP(t *testing.T, port, dir string) *process {
	root, err := filepath.Abs("../../bin/_lemonldap")
	if _, missing := os.Stat(root); err != nil || missing != nil {
		t.Skip("LemonLDAP::NG is not in bin/_lemonldap: make test-interop downloads it on Debian and Ubuntu")
	}
	var libraries []string
	for _, pattern := range []string{"usr/share/perl5", "usr/share/perl/*", "usr/lib/*/perl5/*", "usr/lib/*/perl/*"} {
		found, _ := filepath.Glob(filepath.Join(root, pattern))
		libraries = append(libraries, found...)
	}
	return background(t, []string{"PERL5LIB=" + strings.Join(libraries, ":")}, "perl", "lemonldap.pl", port, dir, root)
}

// startIdentityServer starts an identity provider with two OAuth clients for the gateway: "sallyport" for signing users in, and "vault"
// for connecting their accounts at the upstream of that name.
func startIdentityServer(t *testing.T, launch launcher, gateway *node) *identityServer {
	t.Helper()
	s, addr := &identityServer{dir: t.TempDir()}, testnode.FreeAddr()
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o := s.outage.Load()
		if o == nil {
			forward.ServeHTTP(w, r)
			return
		}
		s.refused.Add(1)
		if o.retryAfter != "" {
			w.Header().Set("Retry-After", o.retryAfter)
		}
		w.WriteHeader(o.status)
	}))
	t.Cleanup(proxy.Close)
	s.issuer = proxy.URL
	const client = `{"id":%q,"secret":"secret","redirectURI":"%s/callback"}`
	s.write(t, "server.json", fmt.Appendf(nil, `{"issuer":%q,"clients":[`+client+","+client+"]}",
		s.issuer, "sallyport", gateway.url, "vault", gateway.url))
	s.setAccounts(t, map[string]directoryEntry{})
	_, port, _ := strings.Cut(addr, ":")
	launch(t, port, s.dir).await(t, "the identity server", func() (err error) {
		s.metadata, err = oidc.NewProvider(t.Context(), s.issuer)
		return err
	})
	return s
}

func (s *identityServer) setAccounts(t *testing.T, accounts map[string]directoryEntry) {
	t.Helper()
	data, err := json.Marshal(accounts)
	if err != nil {
		t.Fatal(err)
	}
	s.write(t, "accounts.json", data)
}

// write replaces one of the identity provider's files atomically, because the running provider may be reading it.
func (s *identityServer) write(t *testing.T, name string, data []byte) {
	t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path+".new", data, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// verifyToken lets an upstream check an opaque access token at the userinfo endpoint.
func (s *identityServer) verifyToken(ctx context.Context, token string, _ *http.Request) (*auth.TokenInfo, error) {
	info, err := s.metadata.UserInfo(ctx, oauth2.StaticTokenSource(&oauth2.Token{AccessToken: token}))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", auth.ErrInvalidToken, err)
	}
	return &auth.TokenInfo{UserID: info.Subject, Expiration: time.Now().Add(time.Minute)}, nil
}
