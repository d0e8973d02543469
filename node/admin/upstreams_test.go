package admin

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newCACert returns a new CA certificate as a JSON string.
func newCACert(t *testing.T) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return strconv.Quote(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})))
}

// wantsHidden checks that neither the API nor the log reveals the secrets.
func (b *bench) wantsHidden(secrets ...string) {
	b.t.Helper()
	all := b.log.String()
	for _, path := range []string{"/v1/upstreams", "/v1/upstreams/u", "/v1/credentials", "/v1/audit"} {
		all += b.do(wire.RoleOwner, "GET", path, "").body
	}
	for _, secret := range secrets {
		if strings.Contains(all, secret) {
			b.t.Errorf("the secret %s is revealed: %s", secret, all)
		}
	}
}

// storedQuery returns the decrypted query string that calls to the upstream u use.
func (b *bench) storedQuery() string {
	b.t.Helper()
	u, ok := b.store.Read().Upstream("u")
	if !ok || u.Query != "" {
		return b.storedParts(raftfsm.CredentialID("u", raftfsm.SubjectURL)).Query
	}
	_, query, _ := strings.Cut(u.URL, "?")
	return query
}

func TestUpstreamURLQueryIsEncryptedAndKeptAcrossEdits(t *testing.T) {
	b := newBench(t)
	at := func(url string) string { return `{"url":"` + url + `"}` }
	for _, c := range []struct {
		name, spec string
		status     int
		want       string // text that the response must contain
		query      string // the URL query that must be stored afterwards
	}{
		{
			"hidden, and none stored", at("https://u.example/mcp?key=[hidden]"), http.StatusUnprocessableEntity,
			"none is stored: give the secret itself", "",
		},
		{
			"new", at("https://u.example/mcp?key=canary1&mode=canary2"), http.StatusCreated,
			"https://u.example/mcp?key=[hidden]\\u0026mode=[hidden]", "key=canary1&mode=canary2",
		},
		{"again", at("https://u.example/mcp?key=canary1&mode=canary2"), http.StatusOK, "unchanged", "key=canary1&mode=canary2"},
		{"as it is shown", at("https://u.example/mcp?key=[hidden]&mode=[hidden]"), http.StatusOK, "unchanged", "key=canary1&mode=canary2"},
		{"one value", at("https://u.example/mcp?key=[hidden]&mode=canary3"), http.StatusOK, `"secretChanged":true`, "key=canary1&mode=canary3"},
		{"another path", at("https://u.example/mcp2?key=[hidden]"), http.StatusOK, `"outcome":"changed"`, "key=canary1"},
		{"an unknown name", at("https://u.example/mcp2?token=[hidden]"), http.StatusUnprocessableEntity, "none is stored", "key=canary1"},
		{"another host", at("https://evil.example/mcp2?key=[hidden]"), http.StatusUnprocessableEntity, "is for the old URL", "key=canary1"},
		{
			"others vouch", `{"caCert":` + newCACert(t) + `,"url":"https://u.example/mcp2?key=[hidden]"}`, http.StatusUnprocessableEntity,
			"caCert has changed", "key=canary1",
		},
		{"another host, with a key", at("https://other.example/mcp?key=canary4"), http.StatusOK, `"secretChanged":true`, "key=canary4"},
		{"without", at("https://other.example/mcp"), http.StatusOK, `"outcome":"changed"`, ""},
	} {
		got := b.put("/v1/upstreams/u", c.spec)
		if got.StatusCode != c.status || !strings.Contains(got.body, c.want) {
			t.Errorf("%s: %d %s, want %d and %s", c.name, got.StatusCode, got.body, c.status, c.want)
		}
		if stored := b.storedQuery(); stored != c.query {
			t.Errorf("%s: stored query = %q, want %q", c.name, stored, c.query)
		}
		if u, _ := b.store.Read().Upstream("u"); u != nil && strings.Contains(u.URL, "?") {
			t.Errorf("%s: the URL's query is stored in clear", c.name)
		}
	}
	b.wantsHidden("canary")
}

func TestRevokedURLQueryMustBeSuppliedAgain(t *testing.T) {
	b := newBench(t)
	b.wants(b.put("/v1/upstreams/u", `{"url":"https://u.example/mcp?key=canary"}`), http.StatusCreated, "")
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/revocations", `{"kind":"credential","id":"u:url"}`), http.StatusCreated, "committed")
	b.wants(b.put("/v1/upstreams/u", `{"url":"https://u.example/mcp?key=[hidden]"}`), http.StatusUnprocessableEntity, "none is stored")
	b.wants(b.put("/v1/upstreams/u", `{"url":"https://u.example/mcp?key=canary"}`, wire.HeaderByHand, "true"), http.StatusOK,
		`"secretChanged":true`)
}

func TestSecretHeadersAndQueryParametersAreEncryptedAndKeptAcrossEdits(t *testing.T) {
	b := newBench(t)
	spec := func(key, app, parameter string) string {
		return `{"url":"https://u.example/mcp","credential":{"grant":"static","header":{"name":"X-Key","value":` + key +
			`},"headers":[{"name":"x-app","value":` + app + `}],"query":[{"name":"api key","value":` + parameter + `}]}}`
	}
	const kept = `{"set":true}`
	b.wants(b.put("/v1/upstreams/u", spec(`"canary1"`, `"canary2"`, kept)), http.StatusUnprocessableEntity, "spec.credential.query.0.value")
	b.wants(
		b.put("/v1/upstreams/u", spec(`"canary1"`, `"canary2"`, `"canary&3"`)), http.StatusCreated,
		`"query":[{"name":"api key","value":{"set":true}}]`,
	)
	b.wants(b.put("/v1/upstreams/u", spec(kept, kept, kept)), http.StatusOK, "unchanged")
	b.wants(b.put("/v1/upstreams/u", spec(kept, `"canary4"`, kept)), http.StatusOK, `"secretChanged":true`)
	if values, _ := b.storedStatic(); values != `{"main":"canary1","headers":{"X-App":"canary4"},"query":"api+key=canary%263"}` {
		t.Errorf("stored values = %s, want the main value, X-App and the query", values)
	}
	b.wants(
		b.put("/v1/upstreams/u", strings.Replace(spec(`"canary1"`, `"canary4"`, kept), "u.example", "evil.example", 1)),
		http.StatusUnprocessableEntity, "is for the old URL",
	)
	b.wants(b.put("/v1/upstreams/u", staticUpstream(kept)), http.StatusOK, `"outcome":"changed"`)
	if value, _ := b.storedStatic(); value != "canary1" {
		t.Errorf("the remaining value is stored as %s, want canary1", value)
	}
	b.wantsHidden("canary")
}

func TestKeyInThePathIsEncryptedAndKeptAcrossEdits(t *testing.T) {
	b := newBench(t)
	spec := func(address, key string) string {
		return `{"url":"` + address + `","credential":{"grant":"static","path":[{"name":"key","value":` + key + `}]}}`
	}
	const address, kept = "https://u.example/{key}/mcp", `{"set":true}`
	b.wants(b.put("/v1/upstreams/u", spec(address, `"canary-000001"`)), http.StatusCreated, `"path":[{"name":"key","value":{"set":true}}]`)
	b.wants(b.put("/v1/upstreams/u", spec(address, kept)), http.StatusOK, "unchanged")
	b.wants(b.put("/v1/upstreams/u", spec(address, `"canary-000002"`)), http.StatusOK, `"secretChanged":true`)
	b.wants(b.put("/v1/upstreams/u", spec("https://evil.example/{key}", kept)), http.StatusUnprocessableEntity, "is for the old URL")
	b.wants(b.put("/v1/upstreams/u", `{"url":"`+address+`"}`), http.StatusUnprocessableEntity, "no longer has its value")
	if values, _ := b.storedStatic(); values != `{"path":{"key":"canary-000002"}}` {
		t.Errorf("stored values = %s, want the second key", values)
	}
	b.wantsHidden("canary")
}

// With a different CA certificate, a different server could answer at the upstream's URL. That server must not receive the credentials that
// users have already connected.
func TestChangingCACertInvalidatesUserCredentials(t *testing.T) {
	b := newBench(t)
	bound := func(spec string) uint64 {
		t.Helper()
		b.wants(
			b.put("/v1/upstreams/u", `{`+spec+`"url":"https://u.example/mcp","credential":{"grant":"authorization_code"}}`), http.StatusOK, "",
		)
		u, _ := b.store.Read().Upstream("u")
		return u.BindingIndex
	}
	b.wants(b.put("/v1/upstreams/u", `{"url":"https://u.example/mcp","credential":{"grant":"authorization_code"}}`), http.StatusCreated, "")
	first := bound("")
	if got := bound(`"userData":true,`); got != first {
		t.Errorf("BindingIndex = %d, want it unchanged at %d", got, first)
	}
	if got := bound(`"caCert":` + newCACert(t) + `,`); got == first {
		t.Error("changing caCert did not end the users' credentials")
	}
}

func TestViewerDryRunRevealsNoSecrets(t *testing.T) {
	b := newBench(t)
	const upstream = `{"url":"https://u.example/mcp?key=%s","credential":{"grant":"static","header":{"name":"X-Key","value":%s}}}`
	const provider = `{"issuer":"https://%s.example","clientID":"c","clientSecret":%s,` +
		`"provisioning":{"token":"0123456789012345678901234567890123456789"}}`
	const client = `{"url":"https://c.example","credential":{"grant":"client_credentials","clientID":"%s","clientSecret":%s}}`
	for path, specs := range map[string]struct{ spec, same, changed, secret string }{
		"/v1/upstreams/u":         {upstream, "k1", "k1&region=eu", `"stored"`},
		"/v1/upstreams/c":         {client, "a", "b", `"stored"`},
		"/v1/identityproviders/i": {provider, "i", "j", `"stored"`},
		"/v1/policies/p":          {`{"cedar":"permit (principal, action, resource);//%s%s"}`, "", "x", ""},
		"/v1/agents/A":            {`{"roles":["a%s"]%s}`, "", "x", ""},
	} {
		body := func(value, secret string) string { return document(path, fmt.Sprintf(specs.spec, value, secret)) }
		b.wants(b.do(wire.RoleViewer, "PUT", path+"?dryRun=true", body(specs.same, specs.secret)), http.StatusOK, `"outcome":"created"`)
		b.put(path, fmt.Sprintf(specs.spec, specs.same, specs.secret))
		for _, secret := range []string{specs.secret, strings.Replace(specs.secret, "stored", "guessed", 1)} {
			got := b.do(wire.RoleViewer, "PUT", path+"?dryRun=true", body(specs.same, secret))
			b.wants(got, http.StatusOK, `"outcome":"unchanged"`)
			if strings.Contains(got.body, "secretChanged") {
				t.Errorf("%s: a viewer learns whether %s is the secret", path, secret)
			}
			b.wants(b.do(wire.RoleViewer, "PUT", path+"?dryRun=true", body(specs.changed, secret)), http.StatusOK, `"outcome":"changed"`)
		}
		for _, query := range []string{"", "?dryRun=false", "?dryRun=1", "?dryRun=True", "?dryRun=false&dryRun=true"} {
			b.wants(b.do(wire.RoleViewer, "PUT", path+query, body(specs.changed, specs.secret)), http.StatusForbidden,
				"the role viewer may not do this")
		}
		b.do(wire.RoleViewer, "PUT", path+"?dryRun=true&dryRun=false", body(specs.changed, specs.secret))
		b.wants(b.do(wire.RoleViewer, "PUT", path+"?dryRun=true", body(specs.same, specs.secret)), http.StatusOK, `"outcome":"unchanged"`)
	}
}
