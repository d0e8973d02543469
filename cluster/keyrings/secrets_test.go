package keyrings

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// nextCA simulates the start of a CA rotation: it stores a successor CA, whose encrypted private key is the text "next ca key".
func (f *fixture) nextCA() {
	f.t.Helper()
	c, _ := f.Read().Cluster()
	next := *c
	next.NextCA = []byte("next")
	var err error
	next.NextCAKey, err = f.helds["v1"].Named(raftfsm.KeyringControl).Seal(crypto.SecretString("next ca key"), crypto.Binding{
		Kind: "ca", ID: clusterID, Generation: 2,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	f.must(&raftfsm.PutCluster{Time: f.now.UnixMilli(), Cluster: next})
}

func TestKeyRotationReencryptsThousandsOfRefreshTokens_Long(t *testing.T) {
	const many = 5_000
	f := newFixture(t)
	f.upstream("crm")
	for n := range many {
		f.refreshable("crm", fmt.Sprint("user", n))
	}
	f.nextCA()
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	var open, most, commands atomic.Int64
	f.intercept = func(raftfsm.Command) error {
		n := open.Add(1)
		defer open.Add(-1)
		for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
		}
		commands.Add(1)
		return nil
	}
	begin := time.Now()
	f.runUntilIdle(k)
	t.Logf("%d secrets in %v", many, time.Since(begin))
	f.checkSealedValues()
	s := f.status(raftfsm.KeyringControl)
	// Besides the refresh tokens, the keyring encrypts 3 values: the keys of the current and the next CA, and a client secret.
	if len(s.Keys) != 1 || s.Keys[0].Values != many+3 || s.Step != StepNone || s.Unreadable != 0 {
		t.Errorf("status %+v, want a finished rotation with %d readable values under one key", s, many+3)
	}
	// Expect one Raft command to re-encrypt each value, one to make the new key primary and one to retire the old key.
	if n := commands.Load(); n != many+3+2 {
		t.Errorf("resealing took %d commands for %d secrets, want one each plus 5", n, many)
	}
	if n := most.Load(); n > batchSize {
		t.Errorf("%d commands were in flight at once, want at most batchSize", n)
	}
}

// The encryption of a CA key is bound to the CA's generation number. During a CA rotation, the successor's key must be re-encrypted with
// the successor's number, not the current CA's.
func TestKeyRotationReencryptsThePrivateKeyOfTheNextCA(t *testing.T) {
	f := newFixture(t)
	f.nextCA()
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(k)
	f.checkSealedValues()
	c, _ := f.Read().Cluster()
	secret, err := f.helds["v1"].Named(raftfsm.KeyringControl).Open(c.NextCAKey, crypto.Binding{
		Kind: "ca", ID: clusterID, Generation: c.CAGeneration + 1,
	})
	if err != nil || secret.ExposeString() != "next ca key" {
		t.Errorf("the key of the next CA opens as %q, %v, want \"next ca key\"", secret.ExposeString(), err)
	}
	if s := f.status(raftfsm.KeyringControl); len(s.Keys) != 1 || s.Keys[0].Values != 2 {
		t.Errorf("status %+v, want one key with 2 values", s)
	}
}

// If a stored secret is corrupt and cannot be re-encrypted, a key rotation must keep the old key and name that secret.
func TestCorruptSecretBlocksKeyRetirement(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	id := raftfsm.RefreshSecret(f.refreshable("crm", "alice"), 1)
	f.refreshable("crm", "bob")
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	for v := range f.Read().SealedSecrets() {
		if v.Binding.ID == id {
			f.must(replacement{v, flipLast(append([]byte(nil), v.Sealed...))}.command())
		}
	}
	f.runUntilIdle(k)
	if n := len(f.record(raftfsm.KeyringControl).Keys); n != 2 {
		t.Errorf("the keyring has %d keys, want 2", n)
	}
	found := k.findings[raftfsm.KeyringControl]
	if found.damaged != 1 || !strings.Contains(found.blocked, id) || strings.Contains(found.blocked, "bob") {
		t.Errorf("finding %+v, want only %s to be corrupt", found, id)
	}
	// Replace Alice's corrupt refresh token, as if she had reconnected her account. The key rotation must then finish.
	f.refreshable("crm", "alice")
	f.runUntilIdle(k)
	f.checkSealedValues()
	if n := len(f.record(raftfsm.KeyringControl).Keys); n != 1 {
		t.Errorf("the keyring has %d keys, want 1", n)
	}
}

// One scan for secrets to re-encrypt may send only a limited number of Raft commands. At that limit, it must report that it is incomplete.
func TestSecretReencryptionScanStopsAtItsLimitOfRaftCommands(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	for n := range 300 {
		f.refreshable("crm", fmt.Sprint("user", n))
	}
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	r := f.record(raftfsm.KeyringControl)
	if err := k.promote(t.Context(), f.Read(), r, newestKey(r).ID); err != nil {
		t.Fatal(err)
	}
	term := newTerm(k)
	s, err := term.newScan()
	if err != nil {
		t.Fatal(err)
	}
	s.sent = scanBudget - 100
	all, err := s.scanSecrets(t.Context())
	if err != nil || all || s.applied != 100 {
		t.Fatalf("bounded scan: complete = %v, %d applied, err %v; want incomplete with 100 applied", all, s.applied, err)
	}
	// The old key still encrypts 202 values: 200 of the 300 refresh tokens, the CA key and the client secret.
	if left := f.status(r.Name).Keys[0].Values; left != 202 {
		t.Errorf("%d values still use the old key, want 202", left)
	}
	f.runUntilIdle(k)
	f.checkSealedValues()
}

// The leader looks for secrets to re-encrypt whenever their keyring changes, and otherwise only once a minute.
func TestSecretReencryptionScansRunOnlyAfterAChangeOrAnInterval(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	f.refreshable("crm", "alice")
	k := f.keeper()
	term := newTerm(k)
	pass := func() time.Time {
		t.Helper()
		if _, err := term.pass(t.Context()); err != nil {
			t.Fatal(err)
		}
		return term.secretScan.started
	}
	first := pass()
	f.now = f.now.Add(scanEvery - time.Second)
	if got := pass(); !got.Equal(first) {
		t.Error("a scan ran although nothing had changed")
	}
	f.now = f.now.Add(time.Second)
	if got := pass(); !got.Equal(f.now) {
		t.Error("no scan ran after a minute")
	}
	f.now = f.now.Add(time.Second)
	if err := k.Rotate(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	if got := pass(); !got.Equal(f.now) {
		t.Error("no scan ran after the keyring changed")
	}
}

// A voter can decrypt every refresh token and client secret. After its removal, each is reported as exposed until it is replaced.
func TestRemovingAVoterMarksSecretsAsExposed(t *testing.T) {
	f := newFixture(t)
	f.join("v2", raftfsm.RoleVoter, "eu")
	k := f.keeper()
	f.runUntilIdle(k)
	f.upstream("crm")
	alice := raftfsm.RefreshSecret(f.refreshable("crm", "alice"), 1)
	bob := raftfsm.RefreshSecret(f.refreshable("crm", "bob"), 1)
	f.remove("v2")
	f.runUntilIdle(k)
	f.checkSealedValues()
	wantStrings(t, "after the removal", exposedSecrets(f.Read(), raftfsm.KeyringControl), "crm", alice, bob)
	f.refreshable("crm", "alice")
	wantStrings(t, "after one was replaced", exposedSecrets(f.Read(), raftfsm.KeyringControl), "crm", bob)
	// The removed voter still knows 3 values: the client secret, Bob's refresh token and the CA key.
	if s := f.status(raftfsm.KeyringControl); s.Exposed != 3 {
		t.Errorf("status %+v, want 3 exposed values", s)
	}
}

func BenchmarkScanSecrets(b *testing.B) {
	f := newFixture(b)
	f.upstream("crm")
	const many = 100_000
	for n := range many {
		f.refreshable("crm", fmt.Sprint("user", n))
	}
	term := newTerm(f.keeper())
	for b.Loop() {
		term.secretScan = scanRecord{}
		s, err := term.newScan()
		if err != nil {
			b.Fatal(err)
		}
		if all, err := s.scanSecrets(b.Context()); !all || err != nil {
			b.Fatalf("scan = %v, %v, want a complete scan", all, err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/many, "ns/secret")
}
