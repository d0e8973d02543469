package gateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/turntest"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/node/telemetry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// rig is the test fixture for a gateway. It has real cluster state, authentication, policies, redactions and encryption, but a fake clock
// and no sockets. Agents with the role "r" may do everything.
type rig struct {
	t          *testing.T
	gateway    *Gateway
	monitor    *access.Monitor
	state      *raftfsm.State
	config     Config
	servers    sync.Map // servers maps each upstream's name to its *server.
	scanner    scanner
	scheduler  turntest.Scheduler
	markLeader markLeader
	dataKeys   *crypto.Keyring // stands for the keyring of every region
	// ledgerWrites counts the commands that have written records of sessions.
	ledgerWrites atomic.Int64
	// approvals is the gateway's approval service. It is empty until a test calls withApprovals.
	approvals struct{ permit.Approvals }
	// observer does not trace, unless a test replaces it.
	observer struct{ Observer }
	// toolTransport, if set, carries tool calls in place of the rig, and so applies a real timeout.
	toolTransport *transport.CallTransport

	stale, auditFails   atomic.Bool
	lacksRoomForContent atomic.Bool
	credentialFails     atomic.Bool
	// generation is the version number of every upstream credential. Tests increment it to simulate a token refresh.
	generation atomic.Uint64
	// A test locks one of these gates to pause calls while they get their credential, connect to the upstream, or reserve
	// quota under a daily limit.
	credentialGate, connectionGate, reservationGate gate
	// peer handles the requests that the gateway forwards to a node in another region. If it is nil, no such node is alive.
	peer func(*http.Request) (*http.Response, error)

	// pushed holds the revocations that have been sent directly to this node, and have not yet arrived through the Raft log.
	pushed atomic.Pointer[raftfsm.PendingSubjects]

	applying sync.Mutex // protects log, and keeps two commands from taking the same index
	log      []raftfsm.Command

	mu       sync.Mutex // mu protects the fields below.
	records  []audit.Record
	onPushed func(raftfsm.Revocation)
}

// gate is a barrier at which calls block for as long as a test keeps it locked.
type gate struct{ closed atomic.Pointer[chan struct{}] }

func (g *gate) lock() { g.closed.Store(new(make(chan struct{}))) }

func (g *gate) unlock() {
	if c := g.closed.Swap(nil); c != nil {
		close(*c)
	}
}

// pass blocks while the gate is locked. It ignores the call's context, like a dependency that is slow to notice a cancellation.
func (g *gate) pass() {
	if c := g.closed.Load(); c != nil {
		<-*c
	}
}

func withRig(t *testing.T, test func(*testing.T, *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		go r.monitor.Run(t.Context(), r)
		go r.gateway.Run(t.Context())
		t.Cleanup(func() {
			r.gateway.Close()
			r.monitor.Stop()
			// Advance the fake clock so that sleeping goroutines wake up and exit, because synctest fails if any remain.
			time.Sleep(time.Minute)
		})
		test(t, r)
	})
}

func newRig(t *testing.T) *rig {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, state: state}
	r.monitor = access.NewMonitor(r, r)
	r.config = testConfig(t, r)
	r.gateway = New(r.config)
	for _, c := range statetest.Founding(raftfsm.Level) {
		r.apply(c)
	}
	r.policy("all", `permit (principal in Role::"r", action, resource);`)
	return r
}

func testConfig(t testing.TB, r *rig) Config {
	t.Helper()
	observer, err := telemetry.New(t.Context(), telemetry.Config{Registry: prometheus.NewRegistry(), Node: "n"})
	if err != nil {
		t.Fatal(err)
	}
	r.observer.Observer = observer
	r.dataKeys, err = crypto.NewKeyring("data")
	if err != nil {
		t.Fatal(err)
	}
	keyring, err := crypto.NewKeyring("session")
	if err != nil {
		t.Fatal(err)
	}
	return Config{
		Node: "n", State: r, Monitor: r.monitor, Hosts: r, Peers: r, CatchUp: func(context.Context) error { return nil },
		Authenticator: identity.New(identity.Config{State: r}), Policies: policy.New(r), Redactions: redaction.New(r, nil),
		Checks: check.New(r, prometheus.NewRegistry(), func(*x509.CertPool) http.RoundTripper { return &r.scanner }),
		Assertions: assertion.NewCache(r, func(_ context.Context, request assertion.Request) (assertion.Response, error) {
			return assertion.Response{JWT: "assertion for " + request.Audience}, nil
		}),
		Marks:     callmark.New(callmark.Config{Read: r.Read, Ask: r.mark, CatchUp: r.readMarks, Skew: func() time.Duration { return 0 }}),
		Ledger:    r.newLedger("n"),
		DailyCaps: dailycap.New(r.Read, r.reserveCalls), Turns: turn.New(&r.scheduler),
		Approvals: &r.approvals, Budget: r, Credentials: r, Transport: r, Keyring: keyring, Tools: r,
		Audit: r, ContentBudget: r, Denials: audit.NewDenials(), Observer: &r.observer, Logger: slog.New(slog.DiscardHandler),
	}
}

// admit makes a node a member of the cluster, unless it is one.
func (r *rig) admit(id string, role raftfsm.NodeRole, region string) {
	if _, isMember := r.Read().Node(id); isMember {
		return
	}
	r.apply(&raftfsm.PutJoinToken{Token: raftfsm.JoinToken{ID: id, PublicKey: make([]byte, 32), Role: role, ExpireTime: 1}})
	r.apply(&raftfsm.AdmitNode{TokenID: id, Node: raftfsm.Node{
		ID: id, Role: role, Region: region, ClusterAddr: id, WrapKey: []byte(id), KeyHash: sha256.Sum256([]byte(id)), Level: raftfsm.Level,
	}})
}

// newLedger returns the ledger of a node whose replica is the rig's state.
func (r *rig) newLedger(node string) *ledger.Ledger {
	ask := func(ctx context.Context, request ledger.Request) (ledger.Reply, error) {
		return r.writeLedger(ctx, node, request)
	}
	return ledger.New(ledger.Config{Node: node, Read: r.Read, Keys: r, Ask: ask})
}

// writeLedger answers a node's request as the leader does.
func (r *rig) writeLedger(ctx context.Context, from string, request ledger.Request) (ledger.Reply, error) {
	node, _ := r.Read().Node(from)
	leader := ledger.NewLeader(ledgerStore{r}, r, identity.New(identity.Config{State: r}).AuthenticateWithin)
	return leader.Write(ctx, cluster.Peer{ID: from, Role: string(node.Role)}, request)
}

func (r *rig) Keyring(string) (*crypto.Keyring, error) { return r.dataKeys, nil }

type ledgerStore struct{ *rig }

func (s ledgerStore) Apply(_ context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	s.ledgerWrites.Add(1)
	s.apply(c)
	return raftfsm.Result{}, nil
}

const upstreamKey = "key0f9a8b7c6d5e4"

func (r *rig) Credential(_ context.Context, u *raftfsm.Upstream, _ string) (credential.Credential, error) {
	r.credentialGate.pass()
	if r.credentialFails.Load() {
		return credential.Credential{}, credential.ErrNoCredential
	}
	return credential.Credential{
		ID: raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway), Generation: r.generation.Load(),
		Header: []credential.Field{{Name: "Authorization", Value: crypto.SecretString("Token token=" + upstreamKey)}},
	}, nil
}

func (*rig) IsConnected(*raftfsm.Upstream, string) bool { return true }

func (r *rig) LocalCredential(ctx context.Context, u *raftfsm.Upstream, user string) (credential.Credential, error) {
	return r.Credential(ctx, u, user)
}

func (*rig) Rejected(context.Context, *raftfsm.Upstream, string, credential.Credential) (credential.Credential, error) {
	return credential.Credential{}, credential.ErrNoCredential
}

func (*rig) RecordRejection(context.Context, *raftfsm.Upstream, string, credential.Credential) {}

func (r *rig) Append(_ context.Context, record audit.Record) error {
	if r.auditFails.Load() {
		return errors.New("the disk is full")
	}
	r.Note(record)
	return nil
}

func (r *rig) Note(record audit.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records = append(r.records, record)
}

func (r *rig) Admit(int) bool { return !r.lacksRoomForContent.Load() }

// recorded returns the audit records of one kind for one method.
func (r *rig) recorded(kind auditrecord.Kind, method string) []audit.Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.records), func(record audit.Record) bool { return record.Kind != kind || record.Method != method })
}

func (r *rig) Read() raftfsm.View { return r.state.Read().With(r.pushed.Load()) }

func (r *rig) Added(f func(raftfsm.Revocation)) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.onPushed = f
	return func() {}
}

func (r *rig) onPush() {
	r.mu.Lock()
	f := r.onPushed
	r.mu.Unlock()
	f(raftfsm.Revocation{})
}

// storeCredential stores a static credential for the upstream "u", so that a test can revoke it.
func (r *rig) storeCredential() {
	r.t.Helper()
	stored, _ := r.state.Read().Upstream("u")
	u := *stored
	u.Meta, u.Grant = raftfsm.Meta{}, raftfsm.GrantStatic
	r.apply(&raftfsm.PutUpstream{Upstream: u, Credential: &raftfsm.Credential{
		ID: raftfsm.CredentialID("u", raftfsm.SubjectGateway), Upstream: "u", Subject: raftfsm.SubjectGateway,
		Grant: raftfsm.GrantStatic, State: raftfsm.CredentialActive, Generation: 1, Sealed: map[string][]byte{"here": {1}},
	}})
}

func (*rig) Others(uint64) uint32                                            { return 0 }
func (*rig) Seen(*raftfsm.Upstream, []raftfsm.Tool, []string, *http.Request) {}

// IsPending implements filter.ToolReporter. Reports of changed tools are always pending, because the tests never send them to a leader.
func (*rig) IsPending(_, _ string) bool { return true }
func (*rig) AllowsHost(string) bool     { return true }
func (*rig) AllowsOrigin(string) bool   { return true }
func (*rig) IsAlive(string) bool        { return false }

func (*rig) IsServing(string) bool { return true } // gossip takes a while to notice a failure

func (*rig) Avoid(string) {}

func (r *rig) NodesFor(*raftfsm.Upstream) ([]string, error) {
	if r.peer == nil {
		return nil, errors.New("no node there is alive")
	}
	return []string{"far"}, nil
}

func (r *rig) RoundTrip(_ string, request *http.Request) (*http.Response, error) {
	return r.peer(request)
}

// Within returns an error if the node's copy of the cluster state is older than allowance. While r.stale is set, that copy
// counts as one minute old.
func (r *rig) Within(allowance time.Duration) (time.Duration, error) {
	if r.stale.Load() && allowance < time.Minute {
		return time.Minute, cluster.ErrStale
	}
	return 0, nil
}

func (r *rig) Do(ctx context.Context, u *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	if r.toolTransport != nil && bytes.Contains(call.Body.Bytes(), []byte("tools/call")) {
		return r.toolTransport.Do(ctx, call)
	}
	found, _ := r.servers.Load(u.Name)
	s := found.(*server)
	r.connectionGate.pass()
	if s.down.Load() {
		return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	}
	authorization, err := call.Authorizer.Authorize()
	if err != nil {
		return nil, err
	}
	if err := s.transportError.Load(); err != nil && bytes.Contains(call.Body.Bytes(), []byte("tools/call")) {
		return nil, *err
	}
	if location := s.redirect.Load(); location != nil && bytes.Contains(call.Body.Bytes(), []byte("tools/call")) {
		return &http.Response{StatusCode: http.StatusFound, Header: http.Header{"Location": {*location}}, Body: http.NoBody}, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	request := httptest.NewRequestWithContext(ctx, call.Method, call.URL, call.Body.Reader())
	request.Header = call.Header.Clone()
	for _, field := range authorization.Header {
		request.Header.Set(field.Name, field.Value)
	}
	// The real transport asks only distant upstreams for compression. This fake asks whenever the call allows it.
	if call.MayCompress {
		request.Header.Set("Accept-Encoding", "gzip")
	}
	return roundTrip(s, request), nil
}

// roundTrip serves a request with the handler h in a new goroutine. It returns once the headers are written, and
// streams the body through a pipe.
func roundTrip(h http.Handler, request *http.Request) *http.Response {
	ctx, hangUp := context.WithCancel(request.Context())
	from, to := io.Pipe()
	context.AfterFunc(ctx, func() { _ = to.CloseWithError(ctx.Err()) })
	w := &pipeWriter{PipeWriter: to, header: http.Header{}, response: make(chan *http.Response, 1)}
	go func() {
		defer func() {
			if reason := recover(); reason == http.ErrAbortHandler {
				_ = to.CloseWithError(io.ErrUnexpectedEOF)
			} else if reason != nil {
				panic(reason)
			}
		}()
		h.ServeHTTP(w, request.WithContext(ctx))
		w.WriteHeader(http.StatusOK)
		_ = to.Close()
	}()
	resp := <-w.response
	resp.Body = pipeBody{from, hangUp}
	return resp
}

type pipeWriter struct {
	*io.PipeWriter
	header   http.Header
	once     sync.Once
	response chan *http.Response
}

func (w *pipeWriter) Header() http.Header { return w.header }
func (w *pipeWriter) Flush()              {}

func (w *pipeWriter) WriteHeader(status int) {
	w.once.Do(func() { w.response <- &http.Response{StatusCode: status, Header: w.header.Clone(), ContentLength: -1} })
}

func (w *pipeWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.PipeWriter.Write(p)
}

type pipeBody struct {
	*io.PipeReader
	hangUp context.CancelFunc
}

func (b pipeBody) Close() error {
	b.hangUp()
	return b.PipeReader.Close()
}

func (r *rig) apply(c raftfsm.Command) {
	r.t.Helper()
	r.applying.Lock()
	defer r.applying.Unlock()
	apply(r.t, r.state, c)
	r.log = append(r.log, c)
}

func apply(t testing.TB, state *raftfsm.State, c raftfsm.Command) {
	t.Helper()
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	if result, err := state.Apply(state.Applied()+1, data); err != nil || result.Err != nil {
		t.Fatalf("apply %T: err = %v, result error = %v", c, err, result.Err)
	}
}

func (r *rig) revoke(kind raftfsm.SubjectKind, subject string) {
	r.t.Helper()
	r.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: rand.Text(), Kind: kind, Subject: subject, OriginIndex: r.state.Applied()}})
}

func (r *rig) policy(name, cedar string) {
	r.t.Helper()
	r.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: cedar}})
}

func (r *rig) upstream(name string, s *server) *server {
	r.t.Helper()
	r.servers.Store(name, s)
	r.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: "http://" + name + ".example/mcp", Grant: raftfsm.GrantNone}})
	return s
}

// edit calls the function change on a copy of the configuration of the upstream "u", and stores the result.
func (r *rig) edit(change func(*raftfsm.Upstream)) {
	r.t.Helper()
	stored, _ := r.state.Read().Upstream("u")
	u := *stored
	u.Meta = raftfsm.Meta{}
	change(&u)
	r.apply(&raftfsm.PutUpstream{Upstream: u})
}

// declareNoSessionState makes the gateway replace the lost sessions of the upstream "u" silently, and repeat their calls.
func (r *rig) declareNoSessionState() {
	r.t.Helper()
	r.edit(func(u *raftfsm.Upstream) { u.NoSessionState = true })
}
