package refresh

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var errUnknown = errors.New("nobody knows what came of it")

// world is the fixture of the refresh tests: a replicated state with one credential, a fake authorization server, and a node's data
// directory.
type world struct {
	t   testing.TB
	dir string
	box *outbox.Box

	mu      sync.Mutex // protects the fields below
	replica *replica
	follows bool // if true, the node under test is a follower instead of the leader
	// The hook onApply, if set, sees each command first. If it returns true, the command is not applied, and the caller gets the hook's error.
	onApply    func(context.Context, raftfsm.Command) (error, bool)
	onComplete func(*raftfsm.CompleteRefresh) (error, bool)
	stale      *raftfsm.View // if set, Read returns this view instead of the current one
	fresh      chan struct{} // the node's state counts as outdated until this channel is closed; nil means up to date
	gone       []string      // the ids of the nodes that count as unreachable

	server *server
	sealer *sealer
}

func newWorld(t testing.TB) *world {
	t.Helper()
	return newWorldAt(t, raftfsm.Level)
}

// newWorldAt returns the fixture of the refresh tests, for a cluster at the given compatibility level.
func newWorldAt(t testing.TB, level uint16) *world {
	t.Helper()
	w := &world{
		t: t, dir: filepath.Join(t.TempDir(), "outbox"), replica: newReplica(t), server: newServer(), sealer: &sealer{key: euKey, region: "eu"},
	}
	node := raftfsm.Node{
		ID: "a", Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: "a.example:7443", KeyHash: sha256.Sum256([]byte("a")), WrapKey: []byte("a"),
		Level: raftfsm.Level,
	}
	ring := func(name string, key uint32) raftfsm.Keyring {
		return raftfsm.Keyring{
			Name: name, Primary: key, Keys: []raftfsm.KeyringKey{{ID: key}}, Wrapped: map[string][]byte{"a": []byte("wrapped")},
		}
	}
	w.replica.must(&raftfsm.SetCluster{
		Time: 1, Cluster: raftfsm.Cluster{ID: "c", CACert: []byte("pem"), CAKey: sealedUnder(controlKey, "ca"), CAGeneration: 1}, Node: node,
		Keyrings: []raftfsm.Keyring{
			ring(raftfsm.KeyringControl, controlKey), ring(raftfsm.KeyringData("eu"), euKey), ring(raftfsm.KeyringData("us"), usKey),
		},
	}, upstreamIn())
	w.replica.must(statetest.Raising(level)...)
	w.connect("rt-1")
	return w
}

func upstreamIn(regions ...string) *raftfsm.PutUpstream {
	return &raftfsm.PutUpstream{Time: 1, Upstream: raftfsm.Upstream{
		Name: upstreamName, URL: "https://crm.example/mcp", Grant: raftfsm.GrantAuthorizationCode, Regions: regions,
	}}
}

// connect connects the user's account with a refresh token that the server will accept.
func (w *world) connect(token string) {
	w.t.Helper()
	w.server.give(token)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.replica.connect("flow of "+token, sealedUnder(controlKey, token), Hash(crypto.NewSecret([]byte(token)))); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) must(cs ...raftfsm.Command) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replica.must(cs...)
}

func (w *world) Read() raftfsm.View {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stale != nil {
		return *w.stale
	}
	return w.replica.Read()
}

func (w *world) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if w.onApply != nil {
		if err, instead := w.onApply(ctx, c); instead {
			return raftfsm.Result{}, err
		}
	}
	if err := ctx.Err(); err != nil {
		return raftfsm.Result{}, fmt.Errorf("%w: %w", errUnknown, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.replica.Apply(ctx, c)
}

func (w *world) commit(c raftfsm.Command) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.replica.do(c)
}

func (w *world) Leads() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.follows
}

func (w *world) CatchUp(ctx context.Context) error { return ctx.Err() }

func (w *world) WaitFresh(ctx context.Context) error {
	if w.fresh == nil {
		return nil
	}
	select {
	case <-w.fresh:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *world) IsReachable(_ context.Context, node string) bool {
	return !slices.Contains(w.gone, node)
}

func (w *world) Complete(ctx context.Context, c *raftfsm.CompleteRefresh) error {
	if w.onComplete != nil {
		if err, instead := w.onComplete(c); instead {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return w.commit(c)
}

// process opens the outbox and returns a new Refresher, as a start of the node would.
func (w *world) process(name string, at func(Step, string)) *Refresher {
	w.t.Helper()
	box, err := outbox.Open(w.dir, slog.New(slog.DiscardHandler))
	if err != nil {
		w.t.Fatal(err)
	}
	w.box = box
	w.t.Cleanup(func() { _ = box.Close() })
	r := New(
		Config{Node: "a", Store: w, Cluster: w, Sealer: w.sealer, Endpoint: w.server, Outbox: box, At: at, Logger: slog.New(slog.DiscardHandler)},
		name,
	)
	w.t.Cleanup(r.Close)
	return r
}

// attempt runs one refresh attempt, and waits until it finishes.
func (w *world) attempt(r *Refresher) {
	w.t.Helper()
	c := w.credential()
	done := make(chan struct{})
	// The refresh needs its own goroutine, because tests simulate a crash by calling runtime.Goexit in it.
	go func() {
		defer close(done)
		r.newAttempt(r.queueFor(c), nil, c).run(r.ctx, func() {})
	}()
	<-done
}

// restart simulates a restart of the node. It closes a Refresher and returns a new one, which has resolved the interrupted refreshes.
func (w *world) restart(old *Refresher) *Refresher {
	w.t.Helper()
	old.Close()
	if err := w.box.Close(); err != nil {
		w.t.Fatal(err)
	}
	next := w.process(old.process+" and on", nil)
	if err := next.Settle(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	return next
}

func (w *world) credential() *raftfsm.Credential {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	c, ok := w.replica.Read().Credential(credentialID)
	if !ok {
		w.t.Fatal("the credential is not in the state")
	}
	return c
}

// checkSettled checks the credential's state and version number (generation), and that no refresh is left in the node's on-disk outbox.
func (w *world) checkSettled(state raftfsm.CredentialState, generation uint64) *raftfsm.Credential {
	w.t.Helper()
	c := w.credential()
	if c.State != state || c.Generation != generation {
		w.t.Errorf("the credential is %s in generation %d (%s), want %s in %d", c.State, c.Generation, c.Problem, state, generation)
	}
	if c.State == raftfsm.CredentialActive && c.Attempt != nil {
		w.t.Errorf("attempt %s is still in flight, want none", c.Attempt.ID)
	}
	if left := w.box.Entries(); len(left) != 0 {
		w.t.Errorf("the outbox holds %+v, want it empty", left)
	}
	return c
}

// checkPresented checks how often the authorization server has received each refresh token.
func (w *world) checkPresented(want map[string]int) {
	w.t.Helper()
	w.server.mu.Lock()
	defer w.server.mu.Unlock()
	if !maps.Equal(w.server.presented, want) {
		w.t.Errorf("refresh tokens sent = %v, want %v", w.server.presented, want)
	}
}

// server is a fake authorization server that rotates refresh tokens.
type server struct {
	profile provider.Profile

	mu          sync.Mutex // protects the fields below
	presented   map[string]int
	valid       map[string]bool
	issued      int
	disposed    []string
	probes      int
	probeFails  func() bool     // reports whether a health probe of the server fails; if nil, all succeed
	probeResult *Failure        // the result of a failing health probe, or nil for a lost response
	reusableFor map[string]bool // the ids of credentials whose refresh token is reusable, as an exception

	// These hooks inject faults. A failure from the hook "before" keeps the server from processing the request. A failure from the hook
	// "after" replaces the response to a request that was processed.
	before, after func(ctx context.Context, token string) *Failure
	keeps         bool // if true, the server's responses have no new refresh token
}

func newServer() *server {
	return &server{profile: provider.Default(), presented: map[string]int{}, valid: map[string]bool{}, issued: 1}
}

func (s *server) give(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.valid[token] = true
}

func (s *server) Refresh(ctx context.Context, _ *raftfsm.Credential, refreshToken crypto.Secret) (Tokens, *Failure) {
	token := refreshToken.ExposeString()
	s.mu.Lock()
	s.presented[token]++
	s.mu.Unlock()
	if s.before != nil {
		if f := s.before(ctx, token); f != nil {
			return Tokens{}, f
		}
	}
	got, ok := s.consume(token)
	if !ok {
		return Tokens{}, &Failure{Verdict: provider.InvalidToken, Answered: true, Reason: "invalid_grant"}
	}
	if s.after != nil {
		if f := s.after(ctx, token); f != nil {
			return Tokens{}, f
		}
	}
	return got, nil
}

func (s *server) consume(token string) (Tokens, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.valid[token] {
		return Tokens{}, false
	}
	got := Tokens{Access: crypto.NewSecret([]byte("access")), Expires: time.Now().Add(time.Hour)}
	if s.keeps {
		return got, true
	}
	if s.profile.Reuse.Rule == raftfsm.ReuseStrict {
		delete(s.valid, token)
	}
	s.issued++
	next := fmt.Sprintf("rt-%d", s.issued)
	s.valid[next] = true
	got.Refresh = crypto.NewSecret([]byte(next))
	return got, true
}

func (s *server) Fetch(context.Context, *raftfsm.Credential) {}
func (s *server) InBackoff(*raftfsm.Credential) bool         { return false }
func (s *server) RateLimitKey(c *raftfsm.Credential) string  { return c.Issuer }

func (s *server) Profile(c *raftfsm.Credential) provider.Profile {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reusableFor[c.ID] {
		return s.profile.WithReuse("non-rotating")
	}
	return s.profile
}

func (s *server) Probe(context.Context, *raftfsm.Credential) *Failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.probes++
	if s.probeFails != nil && s.probeFails() {
		return cmp.Or(s.probeResult, lost)
	}
	return nil
}

func (s *server) RevokeTokens(_ context.Context, _ *raftfsm.Credential, r raftfsm.Renewed) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disposed = append(s.disposed, string(r.RefreshToken[6:]))
	return nil
}

// sealer is a fake of the gateway's token encryption. Its output has the format of a ciphertext, but is not encrypted.
type sealer struct {
	mu     sync.Mutex // protects the fields below
	key    uint32
	region string
	fails  error
}

func (s *sealer) OpenRefreshToken(sealed *raftfsm.Secret) (crypto.Secret, error) {
	return crypto.NewSecret(slices.Clone(sealed.Sealed[6:])), nil
}

func (s *sealer) Seal(_ *raftfsm.Credential, generation uint64, access, refreshToken crypto.Secret) (raftfsm.Renewed, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := raftfsm.Renewed{Generation: generation, Sealed: map[string][]byte{s.region: sealedUnder(s.key, access.ExposeString())}}
	if !refreshToken.Empty() {
		out.RefreshToken, out.RefreshHash = sealedUnder(controlKey, refreshToken.ExposeString()), Hash(refreshToken)
	}
	return out, s.fails
}

func (s *sealer) SealAgain(_ *raftfsm.Credential, r raftfsm.Renewed) (raftfsm.Renewed, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Sealed = map[string][]byte{s.region: sealedUnder(s.key, "access")}
	return r, s.fails
}

func (s *sealer) Key() uint32 { return controlKey }
