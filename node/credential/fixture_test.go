package credential

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// store wraps the test's replicated state, so that reads also see revocations that are announced but not yet committed.
type store struct {
	*storetest.Store
	ending raftfsm.PendingSubjects
}

func (s *store) Read() raftfsm.View { return s.State.Read().With(&s.ending) }

type fixture struct {
	// loginTime is the time that the method signIn records for a sign-in. With the default of 0, the user signed in long ago.
	loginTime int64

	*Manager
	t     *testing.T
	store *store
	held  *keyrings.Held
	clock atomic.Int64 // nanoseconds that are added to the real time
	// If the field forbidden is set, writing an audit record fails with that error, which must stop the gateway from sending secrets.
	forbidden error
	// elsewhere is the leader's Manager, or nil if this node leads.
	elsewhere atomic.Pointer[Manager]
	asked     atomic.Int64 // how often this node has asked the leader to obtain a token
	// catchUp, if set, is called when the Manager asks to bring its copy of the replicated state up to date.
	catchUp func() error
}

// relation is a fake of the interface Leader, through which the Manager under test talks to the cluster's leader.
type relation struct{ *fixture }

// Leads reports that the node is the leader, unless the test has made another Manager the leader.
func (r relation) Leads() bool { return r.elsewhere.Load() == nil }

// Obtain counts a request for a token, and forwards it to the leader's Manager.
func (r relation) Obtain(ctx context.Context, credential string, after uint64) error {
	r.asked.Add(1)
	return r.elsewhere.Load().Obtain(ctx, credential, after)
}

// Deliver applies a command directly to the test's state, instead of sending it to a leader.
func (r relation) Deliver(ctx context.Context, c raftfsm.Command) error {
	_, err := r.store.Apply(ctx, c)
	return err
}

// CatchUp calls the fixture's hook catchUp, if the test has set one.
func (r relation) CatchUp(context.Context) error {
	if r.catchUp == nil {
		return nil
	}
	return r.catchUp()
}

// WaitFresh returns at once, because the test's state is never out of date.
func (relation) WaitFresh(context.Context) error { return nil }

// IsReachable reports every node as reachable.
func (relation) IsReachable(context.Context, string) bool { return true }

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureAt(t, raftfsm.Level)
}

// newFixtureAt returns a fixture whose cluster is held at a level.
func newFixtureAt(t *testing.T, level uint16) *fixture {
	t.Helper()
	f := &fixture{t: t, store: &store{Store: storetest.New(t)}}
	key, err := crypto.NewWrapKey()
	if err != nil {
		t.Fatal(err)
	}
	f.held = keyrings.New(f.store, "n1", "eu", key)
	records, _, err := keyrings.First("n1", "eu", key.Public())
	if err != nil {
		t.Fatal(err)
	}
	n1 := raftfsm.Node{ID: "n1", Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: "127.0.0.1:7443", WrapKey: key.Public()}
	n1.Level = raftfsm.Level
	if _, err := f.store.Apply(t.Context(), &raftfsm.SetCluster{Cluster: raftfsm.Cluster{ID: "c1"}, Node: n1, Keyrings: records}); err != nil {
		t.Fatal(err)
	}
	f.apply(raftfsm.NewRaiseLevel(1, level))
	f.Manager = f.manager(relation{f})
	return f
}

// manager returns another Manager on the same state, as on another node.
func (f *fixture) manager(l Leader) *Manager {
	f.t.Helper()
	pool := NewPool()
	f.t.Cleanup(pool.Close)
	box, err := outbox.Open(f.t.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = box.Close() })
	m := New(Config{
		Store: f.store, Keys: f.held, Leader: func(*Manager) Leader { return l }, Pool: pool,
		Logger: slog.New(slog.DiscardHandler), Node: "n1", Process: "p1", Outbox: box, Version: "test",
		MayUse:        func(context.Context, string, string) error { return f.forbidden },
		RecordSharing: func(context.Context, string, string) error { return f.forbidden },
	})
	f.t.Cleanup(m.Close)
	m.now = func() time.Time { return time.Now().Add(time.Duration(f.clock.Load())) }
	return m
}

func (f *fixture) put(u raftfsm.Upstream, secret string) *raftfsm.Upstream {
	f.t.Helper()
	return f.putNamed("crm", u, secret)
}

func (f *fixture) putNamed(name string, u raftfsm.Upstream, secret string) *raftfsm.Upstream {
	f.t.Helper()
	u.Name = name
	u.Grant = raftfsm.GrantClientCredentials
	u.SecretGeneration = 1
	if u.URL == "" {
		u.URL = "https://crm.example/mcp"
	}
	var err error
	u.ClientSecret, err = f.held.Named(raftfsm.KeyringControl).Seal(crypto.SecretString(secret), crypto.Binding{
		Kind: "upstream", ID: name, Generation: 1,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := f.store.Apply(f.t.Context(), &raftfsm.PutUpstream{Upstream: u}); err != nil {
		f.t.Fatal(err)
	}
	got, ok := f.store.Read().Upstream(name)
	if !ok {
		f.t.Fatal("the upstream is not in the state")
	}
	return got
}

// tokenServer starts a server with the given handler, and closes it when the test finishes.
func tokenServer(t *testing.T, answer http.HandlerFunc) *httptest.Server {
	t.Helper()
	s := httptest.NewServer(answer)
	t.Cleanup(s.Close)
	return s
}

func grant(w http.ResponseWriter, token string, rest string) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"access_token":%q,"token_type":"Bearer"%s}`, token, rest)
}

// sent returns the header value that a request with this credential would carry.
func sent(c Credential) string {
	if a := c.Authorization(); len(a.Header) == 1 {
		return a.Header[0].Value
	}
	return ""
}
