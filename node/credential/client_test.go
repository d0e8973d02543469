package credential

import (
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestClientAssertionUsesTheConfiguredAudienceOrTheIssuersDefault(t *testing.T) {
	der, err := x509.MarshalPKCS8PrivateKey(oauthtest.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		issuer, setting string
		isEndpoint      bool
	}{
		{"https://login.example", "", false},
		{"https://login.example", "endpoint", true},
		{"https://corp.okta.com", "", true},
		{"https://corp.okta.com", "issuer", false},
	} {
		var claims jwt.Claims
		s := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
			if token, err := jwt.ParseSigned(r.PostFormValue("client_assertion"), []jose.SignatureAlgorithm{jose.ES256}); err == nil {
				_ = token.UnsafeClaimsWithoutVerification(&claims)
			}
			grant(w, "t", "")
		})
		f := newFixture(t)
		u := f.put(raftfsm.Upstream{TokenURL: s.URL, ClientID: "me", ClientAuth: raftfsm.PrivateKeyJWT, AssertionAudience: c.setting},
			string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
		auth, err := f.configuredClient(u, c.issuer)
		if err == nil {
			_, err = tokenclient.New(tokenclient.Config{DialPlain: new(net.Dialer).DialContext}).Do(t.Context(), tokenclient.Request{
				Endpoint: s.URL, Profile: provider.For(c.issuer, ""), Auth: auth, Form: url.Values{},
			})
		}
		want := c.issuer
		if c.isEndpoint {
			want = s.URL
		}
		if err != nil || !slices.Equal(claims.Audience, []string{want}) {
			t.Errorf("%s with the setting %q: the audience is %q (err %v), want %s", c.issuer, c.setting, claims.Audience, err, want)
		}
	}
}
