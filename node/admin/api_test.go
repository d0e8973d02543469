package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// bench is the test fixture for the admin API. It has a real state, keyrings, policy engine and audit log, but no Raft log or other nodes.
type bench struct {
	usage   usage.Merged
	t       *testing.T
	handler http.Handler
	store   *store
	keys    *keyrings.Held
	audit   *brittleAudit
	cluster *fixedCluster
	log     *bytes.Buffer
	now     time.Time
	tokens  map[wire.Role]string
}

type store struct {
	*storetest.Store
	// before is called just before the next command is applied, to simulate a concurrent writer.
	before func()
	fail   error
	// Tests set this field to simulate revocations that the node has received but Raft has not committed yet.
	ending atomic.Pointer[raftfsm.PendingSubjects]
}

func (s *store) Read() raftfsm.View { return s.Store.Read().With(s.ending.Load()) }

func (s *store) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if before := s.before; before != nil {
		s.before = nil
		before()
	}
	if s.fail != nil {
		return raftfsm.Result{}, s.fail
	}
	return s.Store.Apply(ctx, c)
}

type brittleAudit struct {
	*audit.Log
	broken bool
	// If `holds` is true, the broken log pretends to buffer records that may be written later, and returns audit.ErrHeld for them.
	holds bool
}

func (b *brittleAudit) Append(ctx context.Context, r audit.Record) error {
	if b.broken {
		return audit.ErrUnwritable
	}
	return b.Log.Append(ctx, r)
}

func (b *brittleAudit) AppendOrHold(ctx context.Context, r audit.Record) error {
	if b.broken && b.holds {
		return audit.ErrHeld
	}
	return b.Append(ctx, r)
}

// fixedCluster is a fake cluster whose local node is n1. There are no other nodes: tests set what those would have reported.
type fixedCluster struct {
	allowance time.Duration
	store     *store
	audit     *brittleAudit
	stale     atomic.Bool
	// fail is the error that the cluster's operations return.
	fail error
	// progress is what the fake reports for a committed revocation, such as which nodes have confirmed it.
	progress revocation.Progress
	// waited records whether the last call of Revoke asked to wait until the other nodes confirm the revocation.
	waited bool
	ends   int
	asked  []string // the operations that were called on the cluster, in order
	// If lost is set, the fake returns new join tokens without storing them.
	lost bool
	// catchUp applies the writes that this node has not replicated yet. Tests set it to simulate a lagging node.
	catchUp func()
	// revoking serializes parallel calls of Revoke.
	revoking sync.Mutex
}

func (c *fixedCluster) Status(context.Context) wire.Status {
	return wire.Status{ID: "n1", Ready: !c.stale.Load()}
}

func (c *fixedCluster) Members(context.Context) []wire.Member {
	return []wire.Member{
		{ID: "n1", URL: "https://127.0.0.1:8443", Role: "voter", Voter: true, Leader: true, Health: "alive"},
		{ID: "n2", URL: "https://127.0.0.1:8444", Role: "voter", Voter: true, Health: "dead"},
		{ID: "e1", URL: "https://127.0.0.1:8445", Role: "edge", Health: "alive"},
	}
}

func (c *fixedCluster) Within(time.Duration) (time.Duration, error) { return 0, c.Fresh() }

func (*fixedCluster) Added(func(raftfsm.Revocation)) (stop func()) { return func() {} }

func (c *fixedCluster) Fresh() error {
	if c.stale.Load() {
		return cluster.ErrStale
	}
	return nil
}

func (c *fixedCluster) CatchUp(context.Context) error {
	if c.stale.Load() {
		return cluster.ErrNoLeader
	}
	if c.catchUp != nil {
		c.catchUp()
	}
	return nil
}

func (c *fixedCluster) LongestAllowance() time.Duration { return c.allowance }

func (c *fixedCluster) MaxStaleness() time.Duration { return time.Minute }

func (c *fixedCluster) Revoke(ctx context.Context, e revoker.Request) (revoker.Ended, error) {
	c.revoking.Lock()
	defer c.revoking.Unlock()
	e.Record.ID, e.Record.Kind, e.Record.Change, e.Record.Subject = "ad-1", auditrecord.KindAdmin, "revoke", string(e.Kind)+"/"+e.Subject
	out := revoker.Ended{Progress: c.progress, ID: "rv-1", Recorded: c.audit.Append(ctx, e.Record) == nil}
	c.waited = e.Wait
	if out.State == revocation.StatePending {
		return out, nil
	}
	c.ends++
	revoked := raftfsm.Revocation{ID: fmt.Sprint("rv-", c.ends), Kind: e.Kind, Subject: e.Subject, Reason: e.Reason, By: e.By}
	revoked.AsideUntil, revoked.Suspends = e.AsideUntil, e.Suspends
	res, err := c.store.Apply(ctx, &raftfsm.Revoke{Time: 1, Revocation: revoked})
	out.Index = res.Index
	if out.State == "" {
		out.State = revocation.StateCommitted
	}
	return out, err
}

func (c *fixedCluster) NewJoinToken(ctx context.Context, terms cluster.JoinTerms) (crypto.Secret, *raftfsm.JoinToken, error) {
	token, err := crypto.NewJoinToken([32]byte{1})
	if err != nil {
		return crypto.Secret{}, nil, err
	}
	record := raftfsm.JoinToken{
		ID: token.ID, PublicKey: token.PublicKey(), Role: terms.Role, Regions: terms.Regions, ExpireTime: terms.TTL.Milliseconds(), By: terms.By,
	}
	if !c.lost {
		_, err = c.store.Apply(ctx, &raftfsm.PutJoinToken{Token: record})
	}
	return token.Text(), &record, err
}

func (c *fixedCluster) RemoveNode(_ context.Context, r cluster.Removal) error {
	return c.ask("remove %s by %s, force %v", r.ID, r.By, r.Force)
}

func (c *fixedCluster) PromoteNode(_ context.Context, id string) error {
	return c.ask("promote %s", id)
}

func (c *fixedCluster) Transfer(_ context.Context, to string) error {
	return c.ask("transfer to %q", to)
}

func (c *fixedCluster) Leave(context.Context) error { return c.ask("leave") }

func (c *fixedCluster) Keyrings() []keyrings.KeyringStatus { return keyrings.Status(c.store.Read()) }

func (c *fixedCluster) RotateKeys(_ context.Context, names []string) error {
	return c.ask("rotate %v", names)
}

func (c *fixedCluster) RotateCA(context.Context, bool) (cluster.CAStep, error) {
	return cluster.CAAnnounced, c.ask("rotate the authority")
}

func (c *fixedCluster) ask(format string, a ...any) error {
	c.asked = append(c.asked, fmt.Sprintf(format, a...))
	return c.fail
}

func newBench(t *testing.T) *bench {
	t.Helper()
	return newBenchAt(t, raftfsm.Level)
}

// newBenchAt is like newBench, but with the given cluster feature level. A lower level simulates a cluster that is not upgraded yet.
func newBenchAt(t *testing.T, level uint16) *bench {
	t.Helper()
	b := &bench{
		t: t, store: &store{Store: storetest.New(t)}, log: &bytes.Buffer{}, now: time.Unix(1_800_000_000, 0).UTC(),
		tokens: map[wire.Role]string{},
	}
	b.cluster = &fixedCluster{store: b.store}
	b.form()
	for _, c := range statetest.Raising(level) {
		b.apply(c)
	}
	log, err := audit.Open(audit.Config{Dir: t.TempDir(), Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	b.audit = &brittleAudit{Log: log}
	b.cluster.audit = b.audit
	monitor := access.NewMonitor(b.store, b.cluster)
	go monitor.Run(t.Context(), b.cluster)
	b.handler = New(Config{
		Refresher: idleRefresher{}, ParseAccessToken: parseTestAccessToken, Workloads: trustingPlatform{},
		Monitor: monitor,
		Store:   b.store, Control: b.keys.Named(raftfsm.KeyringControl), Data: b.keys, Session: b.keys.Named(raftfsm.KeyringSession),
		Policies: policy.New(b.store), Audit: b.audit, Cluster: b.cluster,
		Activity: func(context.Context, activity.Query) map[string]*activity.Report { return nil },
		Usage:    func(context.Context, usage.Query) (usage.Merged, error) { return b.usage, nil },
		Log:      slog.New(slog.NewTextHandler(b.log, nil)), Version: "test", Clock: func() time.Time { return b.now },
	})
	for _, role := range []wire.Role{wire.RoleViewer, wire.RoleAuditor, wire.RoleOperator, wire.RoleSecurity, wire.RoleOwner} {
		b.tokens[role] = b.adminToken("at-"+string(role), role, b.now.Add(time.Hour))
	}
	return b
}

// form initializes the state of a cluster with one voter, n1, in the region eu.
func (b *bench) form() {
	b.t.Helper()
	key, err := crypto.NewWrapKey()
	if err != nil {
		b.t.Fatal(err)
	}
	b.keys = keyrings.New(b.store, "n1", "eu", key)
	records, _, err := keyrings.First("n1", "eu", key.Public())
	if err != nil {
		b.t.Fatal(err)
	}
	b.apply(&raftfsm.SetCluster{
		Time: 1, Cluster: raftfsm.Cluster{ID: "c1"}, Keyrings: records,
		Node: raftfsm.Node{
			ID: "n1", Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: "127.0.0.1:7443", WrapKey: key.Public(), Level: raftfsm.Level,
		},
	})
}

func (b *bench) adminToken(id string, role wire.Role, expires time.Time) string {
	b.t.Helper()
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		b.t.Fatal(err)
	}
	b.apply(&raftfsm.PutAdminToken{Time: b.now.UnixMilli(), Token: raftfsm.AdminToken{
		ID: id, Hash: hash, Role: string(role), ExpireTime: expires.UnixMilli(),
	}})
	return text.ExposeString()
}

func (b *bench) apply(c raftfsm.Command) raftfsm.Result {
	b.t.Helper()
	result, err := b.store.Apply(b.t.Context(), c)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

// answer is an HTTP response together with its complete body.
type answer struct {
	*http.Response
	body string
}

// do sends a request with the admin token of the given role, or without a token if role is empty. headers alternates names and values.
func (b *bench) do(role wire.Role, method, path, body string, headers ...string) answer {
	b.t.Helper()
	r := httptest.NewRequestWithContext(b.t.Context(), method, path, strings.NewReader(body))
	if role != "" {
		r.Header.Set("Authorization", "Bearer "+b.tokens[role])
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	b.handler.ServeHTTP(w, r)
	text, err := io.ReadAll(w.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return answer{w.Result(), string(text)}
}

// wants fails the test unless the response has the given status and its body contains text.
func (b *bench) wants(got answer, status int, text string) {
	b.t.Helper()
	if got.StatusCode != status || !strings.Contains(got.body, text) {
		b.t.Errorf("got %d %s, want %d with %q", got.StatusCode, got.body, status, text)
	}
	if status >= 400 && got.Header.Get("Content-Type") != "application/problem+json" {
		b.t.Errorf("the error has Content-Type %s, want application/problem+json", got.Header.Get("Content-Type"))
	}
}

// put writes the resource at path with the given spec, using the owner's token.
func (b *bench) put(path, spec string, headers ...string) answer {
	b.t.Helper()
	return b.do(wire.RoleOwner, http.MethodPut, path, document(path, spec), headers...)
}

// document wraps spec in a resource document, whose kind and name come from a path such as /v1/agents/A.
func document(path, spec string) string {
	path, _, _ = strings.Cut(path, "?")
	parts := strings.Split(path, "/")
	kinds := map[string]string{
		"agents": "Agent", "policies": "Policy", "upstreams": "Upstream", "clusters": "Cluster", "identityproviders": "IdentityProvider",
		"redactions": "Redaction", "roles": "Role", "toolsets": "Toolset", "checks": "Check", "teams": "Team",
	}
	return `{"apiVersion":"sallyport/v1","kind":"` + kinds[parts[2]] + `","metadata":{"name":"` + parts[3] + `"},"spec":` + spec + `}`
}

func (b *bench) read(path string, into any) {
	b.t.Helper()
	got := b.do(wire.RoleOwner, http.MethodGet, path, "")
	if got.StatusCode != http.StatusOK {
		b.t.Fatalf("GET %s = %d %s, want 200", path, got.StatusCode, got.body)
	}
	if err := json.Unmarshal([]byte(got.body), into); err != nil {
		b.t.Fatal(err)
	}
}

func TestOpenAPIDocumentDescribesTheEndpoints(t *testing.T) {
	b := newBench(t)
	got := b.do("", http.MethodGet, "/v1/openapi.json", "")
	var described struct {
		OpenAPI string
		Paths   map[string]map[string]struct {
			RequestBody struct {
				Content map[string]struct {
					Schema struct {
						Ref string `json:"$ref"`
					}
				}
			}
		}
	}
	if got.Header.Get("Content-Type") != "application/openapi+json" {
		t.Errorf("Content-Type = %s, want application/openapi+json", got.Header.Get("Content-Type"))
	}
	if err := json.Unmarshal([]byte(got.body), &described); err != nil || described.OpenAPI == "" {
		t.Fatalf("the response is not an OpenAPI document (err %v): %s", err, got.body)
	}
	for _, path := range []string{
		"/v1/agents", "/v1/policies/{name}", "/v1/upstreams/{name}", "/v1/tokens", "/v1/admin-tokens", "/v1/revocations",
		"/v1/identityproviders", "/v1/clusters/{name}", "/v1/users", "/v1/users/{id}", "/v1/credentials/{id}/refresh",
		"/v1/credentials", "/v1/status", "/v1/policy/check", "/v1/audit", "/v1/members", "/v1/members/{id}", "/v1/members/{id}/promote",
		"/v1/join-tokens", "/v1/join-tokens/{id}", "/v1/transfer", "/v1/leave", "/v1/keys", "/v1/keys/rotate", "/v1/keys/rotate-ca",
		"/v1/keys/rewrap",
	} {
		if len(described.Paths[path]) == 0 {
			t.Errorf("the OpenAPI document lacks the path %s", path)
		}
	}
	if ref := described.Paths["/v1/upstreams/{name}"]["put"].RequestBody.Content["application/json"].Schema.Ref; !strings.HasSuffix(ref,
		"/Upstream") {
		t.Errorf("the body of a PUT is described as %q, want the Upstream schema", ref)
	}
}

func TestUnknownPathsMethodsAndParametersAreRefused(t *testing.T) {
	b := newBench(t)
	b.wants(b.do(wire.RoleOwner, http.MethodGet, "/v1/nothing", ""), http.StatusNotFound, "no such path")
	got := b.do(wire.RoleOwner, http.MethodPost, "/v1/agents", "{}")
	b.wants(got, http.StatusMethodNotAllowed, "this path accepts only GET")
	if got.Header.Get("Allow") != "GET" {
		t.Errorf("Allow header = %q, want GET", got.Header.Get("Allow"))
	}
	b.wants(b.do(wire.RoleOwner, http.MethodGet, "/v1/agents?nam=x", ""), http.StatusUnprocessableEntity, "validation failed")
}

func TestResponsesHaveCacheControlNoStore(t *testing.T) {
	b := newBench(t)
	if got := b.do(wire.RoleViewer, http.MethodGet, "/v1/status", ""); got.Header.Get("Cache-Control") != "no-store" {
		t.Errorf("Cache-Control = %q, want no-store", got.Header.Get("Cache-Control"))
	}
}

// isCredentialRevoked reports whether the gateway's credential for the upstream u is revoked.
func (b *bench) isCredentialRevoked() bool {
	c, ok := b.store.Read().Credential("u:gateway")
	return ok && c.State == raftfsm.CredentialRevoked
}

func secretBinding(id string, generation uint64) crypto.Binding {
	return crypto.Binding{Kind: raftfsm.SecretKind, ID: id, Generation: generation}
}
