package server

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/acmetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/vaulttest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// recheck runs the node's periodic health checks immediately. It makes no call as an agent or a user.
func (f *fixture) recheck() {
	f.upstreamHealth.ProbeUpstreams(f.t.Context())
	f.upstreamHealth.RecheckCredentials(f.t.Context(), listForHealthCheck(f.gateway))
	f.providerHealth.Recheck(f.t.Context())
}

// breakable starts a server and returns its URL. While the variable status is 0, the given handler serves the requests. Otherwise they
// all get that HTTP status.
func breakable(t *testing.T, status *atomic.Int32, next http.HandlerFunc) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if code := int(status.Load()); code != 0 {
			w.WriteHeader(code)
			return
		}
		next(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func grantToken(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, `{"access_token":"t","token_type":"Bearer","expires_in":3600}`)
}

// breakage is a test case: how to break and repair one of a node's dependencies, and the health condition that must report it.
type breakage struct {
	node      *fixture
	condition string
	state     health.State
	damage    func()
	provoke   func() // makes the node notice the damage; repeated until the health condition appears, and may be nil
	repair    func()
}

// The test is not parallel, because it sets the environment variables of Vault and OpenTelemetry.
func TestHealthConditionsAppearWhenADependencyBreaksAndClearAfterItsRepair_Long(t *testing.T) {
	vault := vaulttest.New()
	t.Cleanup(vault.Close)
	vault.Configure(t.Setenv)
	var collector, metrics, server, endpoint atomic.Int32
	set := func(status *atomic.Int32, to int32) func() { return func() { status.Store(to) } }
	f := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	f.cfg.Key, f.cfg.AuditExport = "hashivault://sallyport", "otlp+"+breakable(t, &collector, func(http.ResponseWriter, *http.Request) {})
	f.cfg.OTLPEndpoint = breakable(t, &metrics, func(http.ResponseWriter, *http.Request) {})
	t.Setenv("OTEL_METRIC_EXPORT_INTERVAL", "200")
	f.begin()

	p := newPeople(t, onlyModernEra, f)
	working := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	upstreamURL, tokenURL := breakable(t, &server, working.Config.Handler.ServeHTTP), breakable(t, &endpoint, grantToken)
	for _, name := range []string{"secret", "endpoint"} {
		p.apply("Upstream", "upstreams/"+name, fmt.Sprintf(
			`{"url":%q,"credential":{"grant":"client_credentials","clientID":"c","clientSecret":"s","tokenURL":%q}}`, working.URL, tokenURL))
	}
	f.upstream("plain", upstreamURL)
	f.putStaticUpstream("keyed", upstreamURL, "X-Key", "key")
	p.apply("Upstream", "upstreams/personal",
		`{"url":"`+upstreamURL+`","userData":true,"credential":{"grant":"static","eachUser":true,"header":{"name":"X-Key"}}}`)
	newBrowser(t, p.idp, f).open("/connect")
	enterKey := func() {
		assertSucceeds(t, f.creds.Enter(t.Context(), "corp#alice", "personal", crypto.SecretString("key")))
	}
	enterKey()
	vault.Put("kv/data/crm", map[string]string{"key": "value"})
	p.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`","secretPaths":{"vaulted":["kv/data/crm"]}}`)
	p.apply("Upstream", "upstreams/vaulted", `{"url":"`+working.URL+`","credential":{"grant":"static","header":{"name":"X-Key",`+
		`"value":{"valueFrom":{"vault":{"path":"kv/data/crm","key":"key"}}}}}}`)
	call := func(upstream, token string) func() {
		return func() { f.do(p.rt, f.modern(upstream, "1", "t", "{}", "Authorization", "Bearer "+token)) }
	}
	jwt := p.idp.Sign("at+jwt", map[string]any{"iss": p.idp.Issuer(), "sub": "alice", "aud": publicAddress, "exp": time.Now().Unix() + 3600})
	clientSecret := func(secret string) func() {
		return func() {
			p.idp.Lock()
			defer p.idp.Unlock()
			p.idp.Clients[oauthtest.ClientID] = oauthtest.Client{RedirectURI: publicAddress + "/callback", Secret: secret}
		}
	}
	serve := func(path string, document any) func() { return func() { p.idp.Put(path, document) } }
	// The node reserves disk space in this file, and empties it when the disk is full. The test empties it to simulate a full disk.
	reserve := filepath.Join(f.cfg.DataDir, "reserve")

	files := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	files.cfg.TLSCert, files.cfg.TLSKey = ownCertificate(t, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	files.restart()
	certificate := func(age time.Duration) func() {
		return func() {
			cert, key := ownCertificate(t, time.Now().Add(-age), time.Now().Add(time.Hour))
			assertSucceeds(t, errors.Join(os.Rename(cert, files.cfg.TLSCert), os.Rename(key, files.cfg.TLSKey), files.Reload()))
		}
	}
	var jobs sync.WaitGroup
	t.Cleanup(jobs.Wait)
	pebble := acmetest.Start(t, false)
	ordering := acmeNode(t, pebble, "a", "a.test")

	for _, c := range []breakage{
		{f, "upstream/plain", health.Failing, set(&server, 502), call("plain", f.token), set(&server, 0)},
		{f, "credential/keyed", health.Failing, set(&server, 401), call("keyed", f.token), set(&server, 0)},
		{f, "user_credentials/personal", health.Warning, set(&server, 401), call("personal", p.token("corp#alice").Token), enterKey},
		{f, "credential/secret", health.Failing, set(&endpoint, 401), call("secret", f.token), set(&endpoint, 0)},
		{f, "token_endpoint/endpoint", health.Failing, set(&endpoint, 500), call("endpoint", f.token), set(&endpoint, 0)},
		{
			f, "identity_provider/corp/keys", health.Failing, func() { p.idp.Put(oauthtest.Keys, nil); f.restart() }, nil,
			func() { p.idp.Publish(p.idp.Key) },
		},
		{
			f, "identity_provider/corp/client", health.Failing, clientSecret("rotated"), func() { newBrowser(t, p.idp, f).open("/connect") },
			clientSecret(oauthtest.ClientSecret),
		},
		{f, "identity_provider/corp/sign-in", health.Failing, func() {
			p.idp.Put(oauthtest.OpenID, nil)
			// Changing the identity provider's spec makes the node fetch the OpenID metadata again, which now fails.
			p.apply("IdentityProvider", "identityproviders/corp", fmt.Sprintf(
				`{"issuer":%q,"clientID":%q,"clientSecret":%q,"caCert":%q,"introspect":true}`,
				p.idp.Issuer(), oauthtest.ClientID, oauthtest.ClientSecret, p.idp.CA()))
		}, func() { newBrowser(t, p.idp, f).open("/connect") }, serve(oauthtest.OpenID, http.HandlerFunc(p.idp.ServeMetadata))},
		{
			f, "identity_provider/corp/introspection", health.Failing, serve("/introspect", nil), call("plain", jwt),
			serve("/introspect", map[string]bool{"active": false}),
		},
		{f, "telemetry/metrics", health.Failing, set(&metrics, http.StatusForbidden), nil, set(&metrics, 0)},
		{
			f, "audit_export/" + f.cfg.AuditExport, health.Failing,
			func() { collector.Store(503); f.audit.Note(audit.Record{Kind: auditrecord.KindUse}) }, nil, set(&collector, 0),
		},
		{f, "vault/token", health.Failing, func() {
			vault.Fail("auth/token", http.StatusServiceUnavailable)
			// Start the token renewal job a second time, because it contacts Vault as soon as it starts.
			jobs.Go(func() { f.jobs["keep the Vault token"](t.Context()) })
		}, nil, func() { vault.Fail("auth/token", 0) }},
		{
			f, "kms/key", health.Warning, func() { vault.Fail("transit", http.StatusForbidden); f.Node.key.Probe(t.Context()) }, nil,
			func() { vault.Fail("transit", 0); f.Node.key.Probe(t.Context()) },
		},
		{
			f, "disk", health.Failing, func() {},
			func() { assertSucceeds(t, os.WriteFile(reserve, nil, 0o600)) },
			func() { _ = os.Remove(reserve) },
		},
		{files, "certificate/clients", health.Warning, certificate(24 * time.Hour), nil, certificate(time.Hour)},
		{ordering, "acme", health.Failing, func() {
			pebble.Once(acmetest.NewOrder, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusForbidden)
				_, _ = io.WriteString(w, `{"type":"urn:ietf:params:acme:error:unauthorized","status":403}`)
			})
			ordering.begin()
		}, nil, func() {
			// Clear the failed ACME order's retry time, so that the node orders again without waiting.
			o, _ := ordering.cluster.Read().ACMEOrder("a")
			next := *o
			next.Failure.RetryTime = 0
			ordering.apply(&raftfsm.PutACMEOrder{Order: next, Expect: new(o.ModifyIndex)})
		}},
		{
			// The node is restarted after each change in Vault, because a new leader reads its secrets from Vault immediately.
			f, "vault/secrets of vaulted", health.Warning, func() { vault.Fail("kv", http.StatusForbidden); f.restart() }, nil,
			func() { vault.Fail("kv", 0); f.restart() },
		},
		{
			f, "credential/vaulted", health.Failing, func() { vault.Put("kv/data/crm", nil); f.restart() }, nil,
			func() { vault.Put("kv/data/crm", map[string]string{"key": "value"}); f.restart() },
		},
	} {
		c.damage()
		c.node.waitFor(c.condition+" to be "+string(c.state), func() bool {
			if c.provoke != nil {
				c.provoke()
			}
			return c.node.hasCondition(c.condition, c.state)
		})
		// The problem must still be reported after another health check. The simulated full disk is an exception, because it repairs itself.
		if c.node.recheck(); !c.node.condition(c.condition).NeedsAttention() && c.condition != "disk" {
			t.Errorf("%s is %+v after a check, want it to need attention until the repair", c.condition, c.node.condition(c.condition))
		}
		c.repair()
		c.node.waitFor(c.condition+" to clear", func() bool {
			c.node.recheck()
			return c.node.hasCondition(c.condition, health.OK)
		})
	}
	for _, filter := range []audit.Filter{{Upstream: "keyed", Tokens: []string{"health-check"}}, {Upstream: "@corp"}} {
		if len(f.records(filter)) == 0 {
			t.Errorf("got no audit record for %+v, want one for each check that used a secret", filter)
		}
	}
}

// The test finds background jobs that never call health.ReportJob, because their health stays "unknown".
func TestEveryBackgroundJobOnEveryNodeReportsItsHealth_Long(t *testing.T) {
	t.Parallel()
	a := launchInRegion(t, "a", "eu")
	b := a.join("b", raftfsm.RoleVoter, "eu")
	a.waitForVoters(2)
	a.upstream("unused", unreachableURL)
	var found wire.Health
	unexpected := func() (list []string) {
		var err error
		if found, err = b.apiClient(a.owner).Health(t.Context()); err != nil {
			return []string{err.Error()}
		}
		for _, c := range found.Conditions {
			if c.Name() == "upstream/unused" != (c.State == health.Unknown) || c.NeedsAttention() || (c.Kind == health.Disk && len(c.Nodes) != 2) {
				list = append(list, fmt.Sprint(c))
			}
		}
		return list
	}
	var list []string
	waitUntil(t, func() bool { list = unexpected(); return len(list) == 0 })
	if len(list) > 0 || !slices.ContainsFunc(found.Risks, func(r wire.Risk) bool { return r.Kind == "voters" }) {
		t.Errorf("got the conditions %q and the risks %v, want both nodes OK except for the unused upstream, and two voters", list, found.Risks)
	}
}

func TestSupportBundleContainsNoSecret(t *testing.T) {
	t.Parallel()
	secrets := canaries{}
	canary := func(name string) string {
		secrets[name] = "canary-" + rand.Text()
		return secrets[name]
	}
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		writeJSON(w, http.StatusBadRequest, fmt.Sprintf(`{"error":"invalid_client","error_description":%q}`, password))
	}))
	t.Cleanup(echo.Close)
	f := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	f.cfg.AuditExport = "otlp+" + strings.Replace(echo.URL, "//", "//user:"+canary("password of the export")+"@", 1)
	f.begin()
	p := newPeople(t, onlyModernEra, f)
	newBrowser(t, p.idp, f).connect("/connect/crm")
	alice, leaky := p.token("corp#alice"), leakyUpstream(t)
	p.apply("Upstream", "upstreams/static", fmt.Sprintf(
		`{"url":"%s/tenants/%s/mcp?key=%s","plainHeaders":{"X-Site":%q},`+
			`"credential":{"grant":"static","header":{"name":"X-Api-Key","value":%q}}}`,
		leaky.URL, canary("path of a URL"), canary("query of a URL"), canary("plain header"), canary("static value")))
	p.apply("Upstream", "upstreams/oauth", fmt.Sprintf(
		`{"url":%q,"credential":{"grant":"client_credentials","tokenURL":"%s/%s","clientID":"c","clientSecret":%q}}`,
		leaky.URL, echo.URL, canary("path of a token endpoint"), canary("client secret")))
	p.assertServed(alice.Token)
	for _, tool := range []string{"html", "redirect", "badjson", "badevent", "cut", "forbidden", "fails"} {
		f.do(p.rt, f.modern("static", "1", tool, `{"a":"`+canary("argument of "+tool)+`"}`))
	}
	f.do(p.rt, f.modern("oauth", "1", "t", "{}"))
	f.waitFor("the failures to be conditions", func() bool {
		return f.condition("credential/oauth").State == health.Failing && f.condition("upstream/static").NeedsAttention()
	})
	maps.Copy(secrets, p.secrets())
	secrets["gateway token"] = f.token
	secrets["token of a user"] = alice.Token
	secrets["admin token"] = f.owner
	secrets["node key"], secrets["secret at the provider"] = readFile(t, f.cfg.KeyURI()), oauthtest.ClientSecret

	var archive bytes.Buffer
	assertSucceeds(t, f.apiClient(f.owner).SaveBundle(t.Context(), &archive))
	unzipped, err := gzip.NewReader(&archive)
	assertSucceeds(t, err)
	missing := map[string]string{
		"version.txt": "sallyport test", "settings.json": "otlp+http://127.0.0.1", "status.json": f.ID(), "nodes.json": f.ID(),
		"health.json": "invalid_client", "upstreams.json": "X-Api-Key", "identityproviders.json": "corp", "goroutines.txt": "goroutine profile",
		"metrics.txt": "sallyport_health_condition", "warnings.jsonl": "credential/oauth",
	}
	for files := tar.NewReader(unzipped); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		assertSucceeds(t, err)
		text, err := io.ReadAll(files)
		assertSucceeds(t, err)
		if what, how, found := secrets.find(text); found {
			t.Errorf("%s contains the %s (%s), want no secret", header.Name, what, how)
		}
		if name := path.Base(header.Name); bytes.Contains(text, []byte(missing[name])) && (path.Ext(name) != ".json" || json.Valid(text)) {
			delete(missing, name)
		}
	}
	if len(missing) > 0 {
		t.Errorf("the bundle lacks valid files with this content: %q", missing)
	}
}

func TestUserCredentialIsShownAsRejectedUntilTheUpstreamAcceptsIt_Long(t *testing.T) {
	t.Parallel()
	a := launch(t)
	e := a.join("e", raftfsm.RoleEdge, "us")
	p := newPeople(t, onlyModernEra, a, e)
	var status atomic.Int32
	p.apply("Upstream", "upstreams/crm", fmt.Sprintf(`{"url":%q,"userData":true,"credential":{"grant":"authorization_code","issuer":%q}}`,
		breakable(t, &status, newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method == "" {
				http.NotFound(w, s.Request)
				return
			}
			serveSuccess(w, s)
		}).Config.Handler.ServeHTTP), p.at.URL))
	p.at.configure(func(i *issuer) { i.Resource = "" })
	newBrowser(t, p.idp, e).connect("/connect/crm")
	alice := p.token("corp#alice")
	for _, want := range []health.State{health.Warning, health.OK} {
		status.Store(map[health.State]int32{health.Warning: http.StatusUnauthorized}[want])
		a.waitFor("the users' credentials to be "+string(want), func() bool {
			p.callOnce(e, alice.Token, "t")
			a.catchUpWith(e)
			return a.condition("user_credentials/crm").State == want
		})
		listed := a.admin(http.MethodGet, "/v1/credentials?needs=user", "").body
		if strings.Contains(listed, "rejects this credential") != (want == health.Warning) || e.condition("upstream/crm").NeedsAttention() {
			t.Errorf("got %s and %+v while the credential is %s, want it listed only while rejected, and the upstream not blamed",
				listed, e.condition("upstream/crm"), want)
		}
	}
	a.waitFor("the sign-in through the edge to be recorded with the browser's address", func() bool {
		return slices.ContainsFunc(a.records(audit.Filter{Kind: string(auditrecord.KindLogin)}), func(r audit.Record) bool {
			return r.Change == "sign in" && r.Address == "127.0.0.1"
		})
	})
}

func TestAuditTailDoesNotDelayAShutdown_Long(t *testing.T) {
	t.Parallel()
	a := launch(t)
	// An edge is tested as well as a voter, because it serves the audit stream differently: it relays it from a voter.
	for _, f := range []*fixture{a.join("e", raftfsm.RoleEdge, "us"), a} {
		begun, ended := make(chan struct{}), make(chan error)
		operator := f.apiClient(a.owner)
		go func() {
			ended <- operator.FollowAudit(t.Context(), client.AuditQuery{}, func() { close(begun) }, func(wire.AuditRecord) bool { return true })
		}()
		select {
		case <-begun:
		case err := <-ended:
			t.Fatalf("follow the audit log at %s: %v", f.ID(), err)
		}
		f.stop() // stop fails the test if the shutdown times out waiting for the audit stream
		if err := <-ended; !strings.Contains(err.Error(), "the node ended the stream") {
			t.Errorf("the stream at %s ended with %q, want an orderly end", f.ID(), err)
		}
	}
}
