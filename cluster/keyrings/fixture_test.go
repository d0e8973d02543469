package keyrings

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const clusterID = "c1"

// store wraps the test store so that a test can intercept each Raft command before it is applied.
type store struct {
	*storetest.Store
	// intercept, if set, is called before each command is applied. It may change the state, or return an error to fail the command.
	intercept func(raftfsm.Command) error
}

func (s *store) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if ctx.Err() != nil {
		return raftfsm.Result{}, context.Cause(ctx)
	}
	if s.intercept != nil {
		if err := s.intercept(c); err != nil {
			return raftfsm.Result{}, err
		}
	}
	return s.Store.Apply(ctx, c)
}

// fixture is a test cluster whose nodes all share one copy of the state.
type fixture struct {
	*store
	t     testing.TB
	keys  map[string]*crypto.WrapKey
	helds map[string]*Held
	now   time.Time
	log   *bytes.Buffer
	flows atomic.Int64
}

// newFixture returns a cluster that has one voter, "v1" in region "eu", and stores an encrypted CA key and gossip key.
func newFixture(t testing.TB) *fixture {
	t.Helper()
	f := &fixture{
		store: &store{Store: storetest.New(t)}, t: t, keys: map[string]*crypto.WrapKey{}, helds: map[string]*Held{},
		now: time.Now(), log: new(bytes.Buffer),
	}
	key := f.newKey("v1", "eu")
	records, open, err := First("v1", "eu", key.Public())
	if err != nil {
		t.Fatal(err)
	}
	ca, err := open[raftfsm.KeyringControl].Seal(crypto.SecretString("ca key"), crypto.Binding{Kind: "ca", ID: clusterID, Generation: 1})
	if err != nil {
		t.Fatal(err)
	}
	gossip, err := open[raftfsm.KeyringSession].Seal(crypto.SecretString("gossip key"), crypto.Binding{
		Kind: "gossip", ID: clusterID, Generation: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	f.must(&raftfsm.SetCluster{
		Time:    f.now.UnixMilli(),
		Cluster: raftfsm.Cluster{ID: clusterID, CAKey: ca, CAGeneration: 1, GossipKeys: []raftfsm.GossipKey{{Generation: 1, Sealed: gossip}}},
		Node:    f.node("v1", raftfsm.RoleVoter, "eu"), Keyrings: records,
	})
	return f
}

func (f *fixture) newKey(node, region string) *crypto.WrapKey {
	f.t.Helper()
	key, err := crypto.NewWrapKey()
	if err != nil {
		f.t.Fatal(err)
	}
	f.keys[node], f.helds[node] = key, New(f.store, node, region, key)
	return key
}

func (f *fixture) node(id string, role raftfsm.NodeRole, region string) raftfsm.Node {
	return raftfsm.Node{
		ID: id, Role: role, Region: region, ClusterAddr: id + ":7443", KeyHash: sha256.Sum256([]byte(id)), WrapKey: f.keys[id].Public(),
		Level: raftfsm.Level,
	}
}

// must applies Raft commands directly, bypassing the hook store.intercept, and fails the test on an error.
func (f *fixture) must(cs ...raftfsm.Command) {
	f.t.Helper()
	for _, c := range cs {
		if _, err := f.Store.Apply(f.t.Context(), c); err != nil {
			f.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// join adds a node to the cluster and gives it the keyrings for its role and region, as the leader would.
func (f *fixture) join(id string, role raftfsm.NodeRole, region string) {
	f.t.Helper()
	f.newKey(id, region)
	n := f.node(id, role, region)
	wrapped, fresh, err := f.helds["v1"].WrapFor(f.Read(), &n)
	if err != nil {
		f.t.Fatal(err)
	}
	f.admit(n, wrapped, fresh)
}

func (f *fixture) admit(n raftfsm.Node, wrapped map[string][]byte, fresh []raftfsm.Keyring) {
	f.t.Helper()
	now := f.now.UnixMilli()
	token := raftfsm.JoinToken{ID: "t-" + n.ID, PublicKey: make([]byte, 32), Role: n.Role, ExpireTime: now + 1000}
	f.must(&raftfsm.PutJoinToken{Time: now, Token: token},
		&raftfsm.AdmitNode{Time: now, TokenID: token.ID, Node: n, Wrapped: wrapped, New: fresh})
}

func (f *fixture) remove(id string) { f.must(&raftfsm.RemoveNode{Time: f.now.UnixMilli(), ID: id}) }

// upstream stores two records with encrypted values: an upstream whose client secret is "secret of NAME", and a redaction rule whose
// hash key is "key of NAME".
func (f *fixture) upstream(name string, regions ...string) {
	f.t.Helper()
	sealed, err := f.helds["v1"].Named(raftfsm.KeyringControl).Seal(
		crypto.SecretString("secret of "+name), crypto.Binding{Kind: "upstream", ID: name, Generation: 1},
	)
	if err != nil {
		f.t.Fatal(err)
	}
	f.must(&raftfsm.PutUpstream{Time: f.now.UnixMilli(), Upstream: raftfsm.Upstream{
		Name: name, Grant: raftfsm.GrantAuthorizationCode, ClientSecret: sealed, SecretGeneration: 1, Regions: regions,
	}})
	key, err := f.helds["v1"].Named(raftfsm.KeyringSession).Seal(
		crypto.SecretString("key of "+name), crypto.Binding{Kind: raftfsm.HashKeyKind, ID: name, Generation: 1},
	)
	if err != nil {
		f.t.Fatal(err)
	}
	f.must(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: name, Action: raftfsm.RedactionHash, HashKey: key}})
}

// credential creates or replaces the credential of the gateway or a user for an upstream, and returns its ID. The access token equals that
// ID, so that tests can verify it after decryption.
func (f *fixture) credential(upstream, subject string) string {
	f.t.Helper()
	id := raftfsm.CredentialID(upstream, subjectOf(subject))
	c, err := f.sealed(upstream, subject)
	if err != nil {
		f.t.Fatal(err)
	}
	f.mustGrant(c)
	return id
}

// refreshable stores a credential with a refresh token, and returns the credential's ID. The refresh token equals the ID of the Secret
// record that stores it, so that tests can verify it after decryption.
func (f *fixture) refreshable(upstream, subject string) string {
	f.t.Helper()
	c, err := f.sealed(upstream, subject)
	if err != nil {
		f.t.Fatal(err)
	}
	refresh, err := f.refreshToken(&c)
	if err != nil {
		f.t.Fatal(err)
	}
	if err := f.grant(c, refresh); err != nil {
		f.t.Fatal(err)
	}
	return c.ID
}

// refreshToken creates a unique refresh token, records its hash in the credential c, and returns the token encrypted.
func (f *fixture) refreshToken(c *raftfsm.Credential) (sealed []byte, err error) {
	id := raftfsm.RefreshSecret(c.ID, c.Generation)
	hash := sha256.Sum256([]byte(id))
	c.RefreshHash = hash[:]
	return f.helds["v1"].Named(raftfsm.KeyringControl).Seal(crypto.SecretString(id), SecretBinding(id, c.Generation))
}

func (f *fixture) mustGrant(c raftfsm.Credential) {
	f.t.Helper()
	if err := f.grant(c, nil); err != nil {
		f.t.Fatal(err)
	}
}

// grant stores a credential. For a user's credential, it applies the same commands as when the user connects an account.
func (f *fixture) grant(c raftfsm.Credential, refresh []byte) error {
	cs := []raftfsm.Command{&raftfsm.PutCredential{Time: f.now.UnixMilli(), Credential: c}}
	if user, is := strings.CutPrefix(c.Subject, raftfsm.UserSubject("")); is {
		id := fmt.Sprint("flow", f.flows.Add(1))
		verifier, err := f.helds["v1"].Named(raftfsm.KeyringControl).Seal(
			crypto.SecretString(raftfsm.FlowSecret(id)), SecretBinding(raftfsm.FlowSecret(id), 1),
		)
		if err != nil {
			return err
		}
		flow := raftfsm.Flow{ID: id, Kind: raftfsm.FlowConnect, User: user, Upstream: c.Upstream, ExpireTime: f.now.UnixMilli() + 1}
		if u, ok := f.Read().Upstream(c.Upstream); ok {
			flow.UpstreamIndex = u.BindingIndex
		}
		idp, name, _ := strings.Cut(user, "#")
		cs = []raftfsm.Command{
			&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: idp}},
			&raftfsm.PutUser{User: raftfsm.User{ID: user, IdP: idp, Subject: name}},
			&raftfsm.PutFlow{Time: f.now.UnixMilli(), Flow: flow, Sealed: verifier},
			&raftfsm.TakeFlow{Time: f.now.UnixMilli(), ID: id, Attempt: raftfsm.Attempt{ID: "code", Node: "v1"}},
			&raftfsm.ConnectCredential{Time: f.now.UnixMilli(), Flow: id, Attempt: "code", Credential: c, RefreshToken: refresh},
		}
	}
	for _, c := range cs {
		if _, err := f.Store.Apply(f.t.Context(), c); err != nil {
			return fmt.Errorf("%T: %w", c, err)
		}
	}
	return nil
}

// subjectOf returns the credential subject of the gateway or of the named user.
func subjectOf(name string) string {
	if name == raftfsm.SubjectGateway {
		return name
	}
	return raftfsm.UserSubject(raftfsm.UserID("idp", name))
}

func (f *fixture) sealed(upstream, subject string) (raftfsm.Credential, error) {
	view := f.Read()
	u, ok := view.Upstream(upstream)
	if !ok {
		return raftfsm.Credential{}, raftfsm.ErrNotFound
	}
	who := subjectOf(subject)
	c := raftfsm.Credential{
		ID: raftfsm.CredentialID(upstream, who), Upstream: upstream, Subject: who,
		State: raftfsm.CredentialActive, Generation: 1, UpstreamIndex: u.ModifyIndex,
	}
	if old, ok := view.Credential(c.ID); ok {
		c.Generation = old.Generation + 1
	}
	var err error
	c.Sealed, err = f.helds["v1"].SealFor(u.Regions, crypto.SecretString(c.ID), crypto.CredentialBinding(c.ID, c.Generation))
	return c, err
}

// damage corrupts the encrypted copy of a credential for one region, by passing its bytes through the function change.
func (f *fixture) damage(id, region string, change func([]byte) []byte) {
	f.t.Helper()
	c, ok := f.Read().Credential(id)
	if !ok {
		f.t.Fatalf("credential %s does not exist", id)
	}
	v := c.SealedCopy(region)
	f.must(replacement{v, change(bytes.Clone(v.Sealed))}.command())
}

func flipLast(sealed []byte) []byte {
	sealed[len(sealed)-1] ^= 1
	return sealed
}

// flipHead corrupts the first byte of an encrypted value, so that its format is no longer recognized.
func flipHead(sealed []byte) []byte {
	sealed[0] ^= 0xff
	return sealed
}

// keeper returns a Keeper, the leader's key rotation task, that uses the fixture's clock and never waits for other nodes.
func (f *fixture) keeper() *Keeper {
	return &Keeper{
		Held: f.helds["v1"], Store: f.store, Now: func() time.Time { return f.now },
		Applied: func(raftfsm.Meta) bool { return true }, MayRetire: func(string, uint32) bool { return true },
		Log: slog.New(slog.NewTextHandler(f.log, nil)),
	}
}

func newTerm(k *Keeper) *term {
	return &term{Keeper: k, settling: map[string]settling{}, logged: map[string]struct{}{}}
}

// rotate starts a rotation of the named keyrings, or of all keyrings if none is named.
func (f *fixture) rotate(k *Keeper, names ...string) {
	f.t.Helper()
	names, err := k.Named(names...)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, name := range names {
		if err := k.Rotate(f.t.Context(), name); err != nil {
			f.t.Fatal(err)
		}
	}
}

// runUntilIdle lets key rotations advance as far as they can. It runs the Keeper every two simulated seconds, until the state has not
// changed for twice the interval scanEvery.
func (f *fixture) runUntilIdle(k *Keeper) {
	f.t.Helper()
	t := newTerm(k)
	for quiet := time.Duration(0); quiet <= 2*scanEvery; quiet += 2 * time.Second {
		before := f.Applied()
		if _, err := t.pass(f.t.Context()); err != nil {
			f.t.Fatal(err)
		}
		f.now = f.now.Add(2 * time.Second)
		if f.Applied() != before {
			quiet = 0
		}
	}
}

func (f *fixture) record(name string) *raftfsm.Keyring {
	f.t.Helper()
	k, ok := f.Read().Keyring(name)
	if !ok {
		f.t.Fatalf("keyring %s does not exist", name)
	}
	return k
}

func (f *fixture) status(name string) KeyringStatus {
	f.t.Helper()
	for _, s := range Status(f.Read()) {
		if s.Name == name {
			return s
		}
	}
	f.t.Fatalf("Status has no entry for keyring %s", name)
	return KeyringStatus{}
}

// checkSealedValues checks that every encrypted value in the state uses its keyring's primary key, and that a voter can decrypt it.
func (f *fixture) checkSealedValues() {
	f.t.Helper()
	view := f.Read()
	for v := range view.SealedValues() {
		k, err := f.helds["v1"].Keyring(v.Keyring)
		if err != nil {
			f.t.Fatal(err)
		}
		id, err := crypto.SealedKeyID(v.Sealed)
		if err != nil || id != k.KeyID() {
			f.t.Fatalf("%s is sealed with key %d (err %v), want the primary key %d", v, id, err, k.KeyID())
		}
		secret, err := k.Open(v.Sealed, v.Binding)
		if err != nil {
			f.t.Fatal(err)
		}
		if (v.Place == raftfsm.SealedCredential || v.Place == raftfsm.SealedSecret) && secret.ExposeString() != v.Binding.ID {
			f.t.Fatalf("%s opens as %q, want its id", v, secret.ExposeString())
		}
	}
}

func (f *fixture) copies(id string) []string {
	f.t.Helper()
	c, ok := f.Read().Credential(id)
	if !ok {
		f.t.Fatalf("credential %s does not exist", id)
	}
	return slices.Sorted(maps.Keys(c.Sealed))
}

// everythingSealed returns all encrypted values in the current state.
func (f *fixture) everythingSealed() []raftfsm.SealedValue {
	return slices.Collect(f.Read().SealedValues())
}

// decryptableWith returns the values and keyrings that someone with the whole state and one node's private key could decrypt. It tries the
// key on every node's copy of every keyring.
func decryptableWith(key *crypto.WrapKey, view raftfsm.View, values []raftfsm.SealedValue) (opened []string, keyrings []string) {
	var rings []*crypto.Keyring
	for record := range view.Keyrings() {
		for holder, wrapped := range record.Wrapped {
			for n := range view.Nodes() {
				for other := range view.Keyrings() {
					if k, err := key.Unwrap(other.Name, n.ID, wrapped); err == nil {
						rings = append(rings, k)
						keyrings = append(keyrings, fmt.Sprintf("%s for %s", other.Name, holder))
					}
				}
			}
		}
	}
	for _, v := range values {
		for _, k := range rings {
			if _, err := k.Open(v.Sealed, v.Binding); err == nil {
				opened = append(opened, v.String())
				break
			}
		}
	}
	slices.Sort(opened)
	return opened, keyrings
}

func wantErr(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error %v, want %v", err, want)
	}
}

func wantStrings(t testing.TB, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s: %q, want %q", what, got, want)
	}
}
