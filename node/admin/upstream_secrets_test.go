package admin

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const keepStored = `{"set":true}`

// newKeyPair returns two certificates for one key, and that key, all as JSON strings. The certificates expire in 2090 and 2091.
func newKeyPair(t *testing.T) (cert, renewed, key string) {
	t.Helper()
	private := oauthtest.NewKey()
	certify := func(year int) string {
		template := &x509.Certificate{NotAfter: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
		if err != nil {
			t.Fatal(err)
		}
		return strconv.Quote(string(pemfile.EncodeChain([][]byte{der})))
	}
	// The error is ignored, because marshaling a P-256 key cannot fail.
	der, _ := x509.MarshalPKCS8PrivateKey(private)
	return certify(2090), certify(2091), strconv.Quote(string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
}

// storedParts decrypts a stored credential. It returns no values unless the credential is active.
func (b *bench) storedParts(id string) (values credentialparts.Values) {
	b.t.Helper()
	if c, ok := b.store.Read().Credential(id); ok && c.State == raftfsm.CredentialActive {
		text, err := b.keys.OpenHere(c.Sealed, crypto.CredentialBinding(c.ID, c.Generation))
		if err == nil {
			values, err = credentialparts.Read(c, text)
		}
		if err != nil {
			b.t.Fatal(err)
		}
	}
	return values
}

func TestTLSClientKeyIsEncryptedAndBoundToTheUpstreamsOrigin(t *testing.T) {
	b := newBench(t)
	cert, renewed, key := newKeyPair(t)
	otherCert, _, otherKey := newKeyPair(t)
	for _, c := range []struct {
		url, cert, key string
		status         int
		want           string
	}{
		{"https://u.example", cert, keepStored, 422, "no value is stored"},
		{"https://u.example", cert, otherKey, 422, "does not match clientKey"},
		{"https://u.example", cert, `"canary"`, 422, "spec.clientKey"},
		{"https://u.example", cert, "null", 422, "is missing"},
		{"http://127.0.0.1", cert, key, 422, "plain http"},
		{"https://u.example", cert, key, 201, `"clientKey":` + keepStored},
		{"https://u.example", cert, key, 200, "unchanged"},
		{"https://u.example/mcp", renewed, keepStored, 200, `"outcome":"changed"`},
		{"https://u.example", otherCert, keepStored, 422, "the stored key does not match"},
		{"https://u.example:8443", cert, keepStored, 422, "is for the old URL"},
	} {
		b.wants(b.put("/v1/upstreams/u", fmt.Sprintf(`{"url":%q,"clientCert":%s,"clientKey":%s}`, c.url, c.cert, c.key)), c.status, c.want)
	}
	if got := strconv.Quote(b.storedParts("u:tls").Main); got != key {
		t.Errorf("the stored key is %s, want %s", got, key)
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/upstreams/u", ""), http.StatusOK, `"clientCertExpires":"2091-01-01T00:00:00Z"`)
	b.wantsHidden("PRIVATE KEY")
	b.wants(b.put("/v1/upstreams/u", `{"url":"https://u.example"}`), http.StatusOK, "changed")
	if b.storedParts("u:tls").Main != "" {
		t.Error("the key is still stored, although the upstream has no clientCert")
	}
}

func withFixedHeader(host, value string) string {
	return `{"url":"https://` + host + `","credential":{"grant":"authorization_code","headers":[{"name":"x-gate","value":` + value + `}]}}`
}

func TestSecretHeadersAreEncryptedAndBoundToTheUpstreamsOrigin(t *testing.T) {
	b := newBench(t)
	b.wants(b.put("/v1/upstreams/u", withFixedHeader("u.example", `"canary1"`)), 201, `"headers":[{"name":"x-gate","value":{"set":true}}]`)
	b.wants(b.put("/v1/upstreams/u", withFixedHeader("u.example", keepStored)), 200, "unchanged")
	b.wants(b.put("/v1/upstreams/u", withFixedHeader("other.example", keepStored)), 422, "is for the old URL")
	b.wants(b.put("/v1/upstreams/u", withFixedHeader("u.example", `"canary2"`)), 200, `"secretChanged":true`)
	if got := b.storedParts("u:headers").Headers["X-Gate"]; got != "canary2" {
		t.Errorf("the stored value is %q, want canary2", got)
	}
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/revocations", `{"kind":"credential","id":"u:headers"}`), 201, "committed")
	b.wants(b.put("/v1/upstreams/u", withFixedHeader("u.example", keepStored)), 422, "no value is stored")
	b.wants(b.put("/v1/upstreams/u", withFixedHeader("u.example", `"canary2"`), wire.HeaderByHand, "true"), 200, `"secretChanged":true`)
	b.wantsHidden("canary")
}

func TestSecretHeadersAreUpdatedFromVaultUntilRevoked(t *testing.T) {
	b := newRefBench(t)
	spec := withFixedHeader("u.example", crmRef)
	b.wants(b.putUpstream(wire.RoleOwner, spec), 201, crmRef)
	b.wants(b.putUpstream(wire.RoleOperator, strings.Replace(spec, "x-gate", "x-other", 1)), 403, "only owners")
	renew := func(value, want string) {
		t.Helper()
		b.inVault(value)
		if err, got := b.config.resources().RenewSecrets(t.Context())["u"], b.storedParts("u:headers").Headers["X-Gate"]; err != nil ||
			got != want {
			t.Errorf("with %s in Vault, the stored value is %q (err %v), want %q", value, got, err, want)
		}
	}
	renew("canary-2", "canary-2")
	// Simulate a race: the credential is revoked after the gateway has read its new value from Vault, but before that value is stored.
	b.store.before = func() {
		b.apply(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeCredential, Subject: "u:headers"}})
	}
	renew("canary-3", "")
	renew("canary-4", "")
}

func TestStoredSecretsAreNotKeptWhenEndpointsOrAuthMethodChange(t *testing.T) {
	b := newBench(t)
	_, _, key := newKeyPair(t)
	const byHand = `{"url":"https://u.example","credential":{"grant":"authorization_code","clientID":"c",` +
		`"authorizeURL":"https://%s/authorize","tokenURL":"https://as.example/token","privateKey":%s}}`
	b.wants(b.put("/v1/upstreams/u", fmt.Sprintf(byHand, "as.example", key)), 201, `"clientAuth":"private_key_jwt"`)
	b.wants(b.put("/v1/upstreams/u", fmt.Sprintf(byHand, "as.example", keepStored)), 200, "unchanged")
	b.wants(b.put("/v1/upstreams/u", fmt.Sprintf(byHand, "other.example", keepStored)), 422, "another authorization server")

	const provider = `{"issuer":"https://%s.example","clientID":"c",%q:%s}`
	b.wants(b.put("/v1/identityproviders/i", fmt.Sprintf(provider, "i", "privateKey", key)), 201, `"privateKey":`+keepStored)
	b.wants(b.put("/v1/identityproviders/i", fmt.Sprintf(provider, "i", "privateKey", keepStored)), 200, "unchanged")
	b.wants(b.put("/v1/identityproviders/i", fmt.Sprintf(provider, "other", "privateKey", keepStored)), 422, "another identity provider")
	b.wants(b.put("/v1/identityproviders/i", fmt.Sprintf(provider, "i", "clientSecret", keepStored)), 422, "none is stored")
	b.wantsHidden("PRIVATE KEY")
}

func TestOnlyOwnersChangeTokenExchangeParameters(t *testing.T) {
	b := newBench(t)
	put := func(role wire.Role, fields string) answer {
		return b.do(role, "PUT", "/v1/upstreams/u", document("/v1/upstreams/u",
			`{"url":"https://u.example","credential":{"grant":"token_exchange","tokenURL":"https://u.example/token"`+fields+`}}`))
	}
	b.wants(put(wire.RoleOwner, ""), 201, `"clientAuth":"none"`)
	b.wants(put(wire.RoleSecurity, `,"tokenParams":{"connector_id":"other"}`), 403, "role owner")
	b.wants(put(wire.RoleSecurity, `,"headers":[{"name":"X-Route","value":"other"}]`), 403, "role owner")
	b.wants(put(wire.RoleOperator, `,"subjectTokenType":"jwt"`), 200, `"changed"`)
}

func TestOperatorCanStoreAUsersPersonalAPIKeysForAnUpstream(t *testing.T) {
	b := newBench(t)
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example"}})
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann"}})
	b.wants(b.put("/v1/upstreams/u", `{"url":"https://u.example","credential":{"grant":"static","eachUser":true,`+
		`"headers":[{"name":"X-Gate","value":"canary0"},{"name":"X-Key"},{"name":"X-App"}]}}`), 201, `[{"name":"X-Key"},{"name":"X-App"},`)
	const id, both = "u:user/corp#ann", `"x-key":"canary1","X-App":"canary2"`
	set := func(role wire.Role, id, headers string) answer {
		return b.do(role, "POST", "/v1/credentials/"+url.PathEscape(id)+"/keys", `{"headers":{`+headers+`}}`)
	}
	b.wants(set(wire.RoleViewer, id, both), 403, "")
	b.wants(set(wire.RoleOperator, "u:gateway", both), 404, "eachUser")
	b.wants(set(wire.RoleOperator, "u:user/corp#bob", both), 404, "unknown")
	// The users dan and daniel get the same OpenID sub claim, so they are one person. Suspending dan must therefore block daniel too.
	for _, name := range []string{"dan", "daniel"} {
		b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + name, IdP: "corp", Subject: name, Sub: "00u4"}})
	}
	b.apply(&raftfsm.PutAccess{User: "corp#dan", Barred: true})
	b.wants(set(wire.RoleOperator, "u:user/corp#daniel", both), 404, "suspended")
	b.wants(set(wire.RoleOperator, id, `"X-Key":"canary1"`), 422, "X-Key, X-App")
	b.wants(set(wire.RoleOperator, id, both+`,"X-Gate":"canary3"`), 422, "X-Key, X-App")
	b.wants(b.put("/v1/clusters/default", `{"protectedUsers":false}`), 201, "")
	b.wants(set(wire.RoleOperator, id, both), 200, `"state":"active"`)
	if got, want := fmt.Sprint(b.storedParts(id).Headers), "map[X-App:canary2 X-Key:canary1]"; got != want {
		t.Errorf("stored %s, want %s", got, want)
	}
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/audit", ""), 200, "credential/"+id)
	b.wantsHidden("canary")
	b.wants(b.put("/v1/clusters/default", `{}`), 200, "")
	b.wants(set(wire.RoleOperator, id, both), 403, "protected")
}
