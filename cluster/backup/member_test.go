package backup_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func newKEK(t testing.TB) *crypto.KEK {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kek")
	if err := crypto.CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	kek, err := crypto.OpenKEK(context.Background(), path)
	if err != nil {
		t.Fatal(err)
	}
	return kek
}

// member is a test node with its data directory and keys.
type member struct {
	*cluster.Node
	t     testing.TB
	dir   string
	files *cluster.DataDir
	id    string
	kek   *crypto.KEK
	end   func()
	// joiners lists the nodes that joined the cluster through this member.
	joiners []*member
}

func listen(t testing.TB) net.PacketConn {
	t.Helper()
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// bootstrapMember bootstraps a cluster with a single node.
func bootstrapMember(ctx context.Context, t testing.TB, id, region string) *member {
	t.Helper()
	m := &member{t: t, id: id, dir: t.TempDir(), kek: newKEK(t)}
	m.open(region, nil)
	if err := m.WaitEstablished(ctx); err != nil {
		t.Fatal(err)
	}
	if err := m.Form(ctx); err != nil {
		t.Fatal(err)
	}
	m.joined()
	return m
}

// join starts a new node and joins it to m's cluster.
func (m *member) join(ctx context.Context, id, region string, role raftfsm.NodeRole) *member {
	m.t.Helper()
	m.lead(ctx)
	text, _, _, err := m.NewJoinToken(ctx, cluster.JoinTerms{Role: role, TTL: time.Minute, By: "test"})
	if err != nil {
		m.t.Fatal(err)
	}
	token, err := crypto.ParseJoinToken(text.ExposeString())
	if err != nil {
		m.t.Fatal(err)
	}
	next := &member{t: m.t, id: id, dir: m.t.TempDir(), kek: newKEK(m.t)}
	next.open(region, func(c cluster.Config) {
		if err := cluster.Join(ctx, cluster.JoinConfig{
			DataDir: c.DataDir, KEK: c.KEK, Conn: c.Conn, Self: c.Self, Token: token, Addresses: []string{m.ClusterAddr()}, Logger: c.Logger,
		}); err != nil {
			m.t.Fatal(err)
		}
	})
	if err := next.Freshness().Wait(ctx); err != nil {
		m.t.Fatal(err)
	}
	next.joined()
	m.joiners = append(m.joiners, next)
	return next
}

// lead makes m the leader again, in case a stall of the machine has caused an election.
func (m *member) lead(ctx context.Context) {
	m.t.Helper()
	for range retry.Poll(ctx, 10*time.Millisecond) {
		if m.Leads() {
			return
		}
		for _, other := range m.joiners {
			_ = other.Transfer(m.id) // The error is ignored because Transfer fails on every node but the current leader.
		}
	}
	m.t.Fatalf("timed out waiting for %s to lead", m.id)
}

// joined records the cluster's ID in the node's data directory, which marks the node as a member.
func (m *member) joined() {
	m.t.Helper()
	c, _ := m.Read().Cluster()
	if err := m.files.Joined(c.ID); err != nil {
		m.t.Fatal(err)
	}
}

// open starts the node on its data directory. To join a cluster, pass a callback that does so before the node starts. Without a callback, a
// new node bootstraps its own cluster.
func (m *member) open(region string, before func(cluster.Config)) {
	m.t.Helper()
	dir, err := storage.OpenDataDir(m.dir, "", m.id)
	if err != nil {
		m.t.Fatal(err)
	}
	m.files = dir
	conn := listen(m.t)
	cfg := cluster.Config{
		DataDir: dir, KEK: m.kek, Conn: conn, Bootstrap: before == nil, Logger: slog.New(slog.DiscardHandler),
		Self: cluster.Self{
			Region: region, ClusterAddr: conn.LocalAddr().String(), URL: "https://" + m.id + ".example", Version: "test", Level: raftfsm.Level,
		},
	}
	if before != nil {
		before(cfg)
	}
	m.Node, err = cluster.Open(cfg)
	if err != nil {
		m.t.Fatal(err)
	}
	ended := false
	m.end = func() {
		if ended {
			return
		}
		ended = true
		if err := errors.Join(m.Shutdown(), dir.Close()); err != nil {
			m.t.Error(err)
		}
	}
	m.t.Cleanup(m.end)
	m.Start()
}

// restart starts the node again after stopping it.
func (m *member) restart(ctx context.Context, region string) {
	m.t.Helper()
	m.end()
	m.open(region, nil)
	if err := m.WaitEstablished(ctx); err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) apply(ctx context.Context, cs ...raftfsm.Command) {
	m.t.Helper()
	for _, c := range cs {
		m.lead(ctx)
		if _, err := m.Apply(ctx, c); err != nil {
			m.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

const clientSecret, staticValue = "client-secret-canary", "static-value-canary"

// addSampleRecords stores sample agents, upstreams, a policy and an encrypted credential, so that a backup has something to restore.
func (m *member) addSampleRecords(ctx context.Context, regions ...string) {
	m.t.Helper()
	sealed, err := m.Keys().Named(raftfsm.KeyringControl).Seal(crypto.SecretString(clientSecret), crypto.ClientSecretBinding("ledger", 1))
	if err != nil {
		m.t.Fatal(err)
	}
	id := raftfsm.CredentialID("mail", raftfsm.SubjectGateway)
	copies, err := m.Keys().SealFor(regions, crypto.SecretString(staticValue), crypto.CredentialBinding(id, 1))
	if err != nil {
		m.t.Fatal(err)
	}
	m.apply(ctx,
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}}},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B"}},
		&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "all", Cedar: "permit (principal, action, resource);"}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
			Name: "ledger", URL: "https://ledger.example/mcp", Grant: raftfsm.GrantClientCredentials, ClientSecret: sealed, SecretGeneration: 1,
		}},
		&raftfsm.PutUpstream{
			Upstream: raftfsm.Upstream{Name: "mail", URL: "https://mail.example/mcp", Grant: raftfsm.GrantStatic, Header: "X-Key", Regions: regions},
			Credential: &raftfsm.Credential{
				ID: id, Upstream: "mail", Subject: raftfsm.SubjectGateway, Grant: raftfsm.GrantStatic, State: raftfsm.CredentialActive, Generation: 1,
				Sealed: copies, Header: "X-Key",
			},
		},
	)
}

// issue stores a new gateway token with the given ID for the agent.
func (m *member) issue(ctx context.Context, id, agent string) {
	m.t.Helper()
	_, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		m.t.Fatal(err)
	}
	m.apply(ctx, &raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: id, Agent: agent, Hash: hash}})
}

func (m *member) revoke(ctx context.Context, kind raftfsm.SubjectKind, subject string) {
	m.t.Helper()
	m.apply(ctx, &raftfsm.Revoke{Time: time.Now().UnixMilli(), Revocation: raftfsm.Revocation{ID: rand.Text(), Kind: kind, Subject: subject}})
}

// acceptsToken reports whether a gateway token is valid.
func (m *member) acceptsToken(id string) bool {
	v := m.Read()
	t, ok := v.GatewayToken(id)
	if !ok || t.RevokedIndex != 0 {
		return false
	}
	a, ok := v.Agent(t.Agent)
	return ok && t.CreateIndex > a.RevokedIndex
}

func (m *member) save(ctx context.Context) []byte {
	m.t.Helper()
	w, err := m.Backup(ctx)
	if err != nil {
		m.t.Fatal(err)
	}
	var out bytes.Buffer
	if err := w.Write(&out); err != nil {
		m.t.Fatal(err)
	}
	return out.Bytes()
}

// wrapFor decrypts an archive's keyrings with kek and encrypts them again for the leader, as an operator must before restoring the
// archive into another cluster.
func wrapFor(t testing.TB, archive []byte, kek *crypto.KEK, leader *member) map[string][]byte {
	t.Helper()
	a, err := backup.Verify(bytes.NewReader(archive))
	if err != nil {
		t.Fatal(err)
	}
	keys, err := a.Unwrap(kek)
	if err != nil {
		t.Fatal(err)
	}
	leader.lead(testContext(t))
	target, err := leader.RestoreTarget()
	if err != nil || !target.Here || target.Leader != leader.id {
		t.Fatalf("restore target = %+v (err %v), want the leader itself", target.Leader, err)
	}
	wrapped, err := keys.WrapTo(target.WrapKey, target.Leader)
	if err != nil {
		t.Fatal(err)
	}
	return wrapped
}

func (m *member) restore(ctx context.Context, archive []byte, o cluster.RestoreOptions) cluster.Restored {
	m.t.Helper()
	m.lead(ctx)
	out, err := m.Restore(ctx, bytes.NewReader(archive), o)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// checkSampleRecords checks that the member has the records that addSampleRecords wrote, and can decrypt them.
func (m *member) checkSampleRecords(ctx context.Context, index uint64) {
	m.t.Helper()
	if err := m.State().WaitApplied(ctx, index); err != nil {
		m.t.Fatalf("%s: wait for the index to be applied: %v", m.id, err)
	}
	v := m.Read()
	a, okA := v.Agent("A")
	_, okP := v.Policy("all")
	u, okU := v.Upstream("ledger")
	c, okC := v.Credential(raftfsm.CredentialID("mail", raftfsm.SubjectGateway))
	if !okA || !okP || !okU || !okC || a.Roles[0] != "r" {
		m.t.Fatalf("%s: records are missing: agent %v, policy %v, upstream %v, credential %v", m.id, okA, okP, okU, okC)
	}
	value, err := m.Keys().OpenHere(c.Sealed, crypto.CredentialBinding(c.ID, c.Generation))
	if err != nil || value.ExposeString() != staticValue {
		m.t.Errorf("%s: the static value does not open: %v", m.id, err)
	}
	if n, _ := v.Node(m.id); n.Role != raftfsm.RoleVoter {
		return
	}
	secret, err := m.Keys().Named(raftfsm.KeyringControl).Open(u.ClientSecret, crypto.ClientSecretBinding("ledger", u.SecretGeneration))
	if err != nil || secret.ExposeString() != clientSecret {
		m.t.Errorf("%s: the client secret does not open: %v", m.id, err)
	}
}
