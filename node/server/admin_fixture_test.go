package server

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// providerSpec returns the JSON spec of the identity provider "corp", with the given extra fields.
func (p *people) providerSpec(more string) string {
	return fmt.Sprintf(`{"issuer":%q,"clientID":%q,"clientSecret":%q,"caCert":%q%s}`,
		p.idp.Issuer(), oauthtest.ClientID, oauthtest.ClientSecret, p.idp.CA(), more)
}

// giveAdminRole gives alice an admin role.
func (p *people) giveAdminRole(role string) {
	p.t.Helper()
	p.apply("IdentityProvider", "identityproviders/corp", p.providerSpec(`,"admins":{"`+role+`":["user:alice"]}`))
}

func (f *fixture) apiClient(token string) *client.Client {
	return client.New(f.adminURL, crypto.SecretString(token), f.protocols()["HTTP/2.0"])
}

func assertSucceeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func assertFailsWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want %q", err, text)
	}
}

// adminLogin signs alice in to the admin API by entering a user code in her browser, and returns her admin token.
func (p *people) adminLogin(through *fixture) wire.IssuedAdminToken {
	t := p.t
	node := through.apiClient("")
	verifier := client.NewVerifier()
	t.Helper()
	login, err := node.BeginLogin(t.Context(), verifier)
	assertSucceeds(t, err)
	b := newBrowser(t, p.idp, through)
	asked := b.open(login.URL)
	_, err = node.FinishLogin(t.Context(), verifier, crypto.Secret{}, "", "")
	assertFailsWith(t, err, "not confirmed")
	b.fill = url.Values{"code": {login.UserCode}}
	b.assertPage(b.press(asked, "approve"), http.StatusOK, "is confirmed")
	issued, err := node.FinishLogin(t.Context(), verifier, crypto.Secret{}, "", "")
	assertSucceeds(t, err)
	p.waitForReplication()
	return issued
}

func (f *fixture) revoke(kind raftfsm.SubjectKind, subject string) {
	f.t.Helper()
	f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: rand.Text(), Kind: kind, Subject: subject}})
}
