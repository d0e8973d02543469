package keyrings

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestKeyRotationReencryptsTenThousandCredentials_Long(t *testing.T) {
	const many = 10_000
	f := newFixture(t)
	f.upstream("crm")
	for n := range many {
		f.credential("crm", fmt.Sprint("user", n))
	}
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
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
	t.Logf("%d credentials in %v", many, time.Since(begin))
	f.checkSealedValues()
	s := f.status(raftfsm.KeyringData("eu"))
	if len(s.Keys) != 1 || s.Keys[0].Values != many || s.Step != StepNone {
		t.Errorf("status %+v, want a finished rotation with %d values under one key", s, many)
	}
	// Expect one Raft command to re-encrypt each credential, one to make the new key primary and one to retire the old key.
	if n := commands.Load(); n != many+2 {
		t.Errorf("resealing took %d commands for %d credentials, want one each plus 2", n, many)
	}
	if n := most.Load(); n > batchSize {
		t.Errorf("%d commands were in flight at once, want at most batchSize", n)
	}
}

// One scan for credentials to re-encrypt may send only a limited number of Raft commands. It leaves the rest to the next scan.
func TestCredentialReencryptionScanStopsAtItsLimitOfRaftCommands(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	for n := range 300 {
		f.credential("crm", fmt.Sprint("user", n))
	}
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	r := f.record(raftfsm.KeyringData("eu"))
	if err := k.promote(t.Context(), f.Read(), r, newestKey(r).ID); err != nil {
		t.Fatal(err)
	}
	term := newTerm(k)
	s, err := term.newScan()
	if err != nil {
		t.Fatal(err)
	}
	s.sent = scanBudget - 100
	all, err := s.scanCredentials(t.Context())
	if err != nil || all || s.applied != 100 {
		t.Fatalf("bounded scan: complete = %v, %d applied, err %v; want incomplete with 100 applied", all, s.applied, err)
	}
	if left := f.status(r.Name).Keys[0].Values; left != 200 {
		t.Errorf("%d values still use the old key, want 200", left)
	}
	f.runUntilIdle(k)
	f.checkSealedValues()
}

// Scanning all credentials for those to re-encrypt is expensive. So the leader scans only periodically or after a change, and pauses longer
// after a slow scan that found nothing.
func TestCredentialReencryptionScansRunOnlyAfterAChangeOrAnInterval(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	f.credential("crm", "alice")
	k := f.keeper()
	k.MayRetire = func(string, uint32) bool { return false }
	term := newTerm(k)
	pass := func() time.Time {
		t.Helper()
		if _, err := term.pass(t.Context()); err != nil {
			t.Fatal(err)
		}
		return term.credentialScan.started
	}
	first := pass()
	f.now = f.now.Add(scanEvery - time.Second)
	if got := pass(); !got.Equal(first) {
		t.Error("a scan ran although nothing had changed")
	}
	f.now = f.now.Add(time.Second)
	second := pass()
	if !second.Equal(f.now) {
		t.Error("no scan ran after a minute")
	}
	f.now = f.now.Add(time.Second)
	f.upstream("crm")
	third := pass()
	if !third.Equal(f.now) {
		t.Error("no scan ran after an upstream changed")
	}
	term.credentialScan.next = f.now.Add(30 * time.Second)
	f.upstream("crm")
	f.now = f.now.Add(time.Second)
	if got := pass(); !got.Equal(third) {
		t.Error("a scan ran before its pause had ended")
	}
	f.now = f.now.Add(30 * time.Second)
	if got := pass(); !got.Equal(f.now) {
		t.Error("no scan ran after the pause had ended")
	}
}

// Goroutines store new tokens while key rotations re-encrypt the same credentials. Re-encryption must not bring back an old token, and a
// write must not bring back a retired key.
func TestConcurrentCredentialWritesSurviveReencryption(t *testing.T) {
	const upstreams, users, rounds = 4, 8, 50
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.join("e-us", raftfsm.RoleEdge, "us")
		for u := range upstreams {
			f.upstream(fmt.Sprint("u", u))
		}
		ctx, cancel := context.WithCancel(t.Context())
		k := f.keeper()
		k.Now = time.Now
		var running, writing sync.WaitGroup
		running.Go(func() { k.Run(ctx) })
		var refused, lost atomic.Int64
		for u := range upstreams {
			writing.Go(func() {
				for round := range rounds {
					for n := range users {
						refused.Add(write(t, f, fmt.Sprint("u", u), fmt.Sprint("user", n), uint64(round+1)))
					}
				}
			})
		}
		f.intercept = func(c raftfsm.Command) error {
			// Delay each re-encryption command, so that a writer can replace the credential after the rotation has read it.
			if r, ok := c.(*raftfsm.Reseal); ok && r.Place == raftfsm.SealedCredential {
				time.Sleep(rand.N(200 * time.Millisecond))
				if c, _ := f.Read().Credential(r.ID); c.Generation != r.Generation {
					lost.Add(1)
				}
			}
			return nil
		}
		begun := map[string]int{}
		running.Go(func() {
			for ctx.Err() == nil {
				for _, name := range []string{raftfsm.KeyringData("eu"), raftfsm.KeyringData("us"), raftfsm.KeyringControl} {
					switch err := k.Rotate(ctx, name); {
					case err == nil:
						begun[name]++
					case !errors.Is(err, ErrRotationInProgress) && !errors.Is(err, raftfsm.ErrConflict) && ctx.Err() == nil:
						t.Error(err)
					}
				}
				time.Sleep(time.Second)
			}
		})
		begin := time.Now()
		writing.Wait()
		cancel()
		running.Wait()
		t.Logf(
			"in %v: %v rotations, %d writes refused, %d values replaced before they were sealed again", time.Since(begin), begun, refused.Load(),
			lost.Load(),
		)
		if begun[raftfsm.KeyringData("eu")] < 3 || refused.Load() == 0 || lost.Load() == 0 {
			t.Error("test setup: the writes and the resealing never conflicted")
		}
		f.intercept, f.now = nil, time.Now()
		f.runUntilIdle(f.keeper())
		f.checkSealedValues()
		for c := range f.Read().Credentials() {
			if c.Generation != rounds || len(c.Sealed) != 2 {
				t.Errorf("%s ends with generation %d and %d copies, want the last generation and 2 copies", c.ID, c.Generation, len(c.Sealed))
			}
		}
		for _, s := range Status(f.Read()) {
			if s.Name != raftfsm.KeyringSession && len(s.Keys) != 1 {
				t.Errorf("status %+v, want one key", s)
			}
		}
	})
}

// write stores a new token in a credential, retrying until it is accepted, and returns the number of refused attempts. It sometimes sleeps
// between encrypting and storing, so that the key may be retired in between.
func write(t *testing.T, f *fixture, upstream, subject string, generation uint64) (refused int64) {
	for {
		c, err := f.sealed(upstream, subject)
		if err != nil || c.Generation != generation {
			t.Errorf("%s: generation %d, want %d, %v", c.ID, c.Generation, generation, err)
			return refused
		}
		var refresh []byte
		if rand.N(2) == 0 {
			if refresh, err = f.refreshToken(&c); err != nil {
				t.Error(err)
				return refused
			}
		}
		time.Sleep(rand.N(50 * time.Millisecond))
		if rand.N(40) == 0 {
			time.Sleep(2 * settleTime)
		}
		err = f.grant(c, refresh)
		if err == nil {
			return refused
		}
		if !errors.Is(err, raftfsm.ErrConflict) {
			t.Error(err)
			return refused
		}
		if refused++; refused == 1000 {
			t.Errorf("%s: generation %d was refused 1000 times: %v", c.ID, generation, err)
			return refused
		}
	}
}

// A credential is replaced after a key rotation has read it for re-encryption. The new value must survive, and be re-encrypted later.
func TestReencryptionDoesNotOverwriteAConcurrentCredentialWrite(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	id := f.credential("crm", "alice")
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	// Encrypt a credential with the old key now. The test stores it later, when the new key has become primary.
	late, err := f.sealed("crm", "alice")
	if err != nil {
		t.Fatal(err)
	}
	stored := false
	f.intercept = func(c raftfsm.Command) error {
		if _, ok := c.(*raftfsm.Reseal); ok && !stored {
			stored = true
			f.mustGrant(late)
		}
		return nil
	}
	f.runUntilIdle(k)
	f.checkSealedValues()
	c, _ := f.Read().Credential(id)
	if !stored || c.Generation != 2 || len(f.record(raftfsm.KeyringData("eu")).Keys) != 1 {
		t.Errorf("stored = %v, generation %d, keys %+v; want the concurrent write stored as generation 2, and one key",
			stored, c.Generation, f.record(raftfsm.KeyringData("eu")).Keys)
	}
}

// A credential that is encrypted with the old key arrives just before a rotation retires that key. The retirement must be refused until the
// credential has been re-encrypted.
func TestValueWrittenLateInAKeyRotationIsReencryptedBeforeTheOldKeyIsRetired(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	late, err := f.sealed("crm", "alice")
	if err != nil {
		t.Fatal(err)
	}
	f.intercept = func(c raftfsm.Command) error {
		if p, ok := c.(*raftfsm.PutKeyring); ok && len(p.Keyring.Keys) == 1 && late.Generation == 1 {
			f.mustGrant(late)
			late.Generation = 0
		}
		return nil
	}
	term := newTerm(k)
	refused := 0
	for range 60 {
		if _, err := term.pass(t.Context()); err != nil {
			wantErr(t, err, raftfsm.ErrConflict)
			refused++
		}
		f.now = f.now.Add(time.Second)
	}
	f.checkSealedValues()
	if s := f.status(raftfsm.KeyringData("eu")); refused != 1 || len(s.Keys) != 1 || s.Keys[0].Values != 1 {
		t.Errorf("retirement was refused %d times with status %+v, want 1 refusal, then one key with one value", refused, s)
	}
}

// A key rotation must re-encrypt credentials of 100 KiB each, while limiting the bytes that it submits to Raft at once.
func TestKeyRotationReencryptsLargeValuesInBatchesOfLimitedSize(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	for n := range 40 {
		subject := raftfsm.UserSubject(raftfsm.UserID("idp", fmt.Sprint("user", n)))
		c := raftfsm.Credential{
			ID: raftfsm.CredentialID("crm", subject), Upstream: "crm", Subject: subject, State: raftfsm.CredentialActive, Generation: 1,
		}
		var err error
		large := crypto.NewSecret(make([]byte, 100<<10))
		c.Sealed, err = f.helds["v1"].SealFor(nil, large, crypto.CredentialBinding(c.ID, c.Generation))
		if err != nil {
			t.Fatal(err)
		}
		f.mustGrant(c)
	}
	var open, most atomic.Int64
	f.intercept = func(c raftfsm.Command) error {
		if r, ok := c.(*raftfsm.Reseal); ok {
			n := open.Add(int64(len(r.New)))
			defer open.Add(-int64(len(r.New)))
			for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
			}
		}
		return nil
	}
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(k)
	s := f.status(raftfsm.KeyringData("eu"))
	if len(s.Keys) != 1 || s.Keys[0].Values != 40 || most.Load() > batchBytes+101<<10 {
		t.Errorf("status = %+v with batches of up to %d bytes, want one key with 40 values and batches near batchBytes", s, most.Load())
	}
}

func BenchmarkScan(b *testing.B) {
	f := newFixture(b)
	f.upstream("crm")
	const many = 100_000
	for n := range many {
		f.credential("crm", fmt.Sprint("user", n))
	}
	term := newTerm(f.keeper())
	for b.Loop() {
		term.credentialScan = scanRecord{}
		s, err := term.newScan()
		if err != nil {
			b.Fatal(err)
		}
		if all, err := s.scanCredentials(b.Context()); !all || err != nil {
			b.Fatalf("scan = %v, %v, want a complete scan", all, err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/many, "ns/credential")
}

func TestKeyRotationReencryptsRecordedSessions(t *testing.T) {
	f := newFixture(t)
	record := raftfsm.ServerSession{ID: "s", Agent: "A", Upstream: "db", Holder: "v1", State: raftfsm.SessionOpen, Instance: 1, Region: "eu"}
	keyring := f.helds["v1"].Named(raftfsm.KeyringData("eu"))
	sealed, err := keyring.Seal(crypto.SecretString("session id"), record.SealedValue().Binding)
	if err != nil {
		t.Fatal(err)
	}
	record.Sealed = sealed
	if _, err := f.Apply(t.Context(), &raftfsm.PutServerSessions{Sessions: []raftfsm.ServerSession{record}}); err != nil {
		t.Fatal(err)
	}
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(k)
	record, _ = f.Read().ServerSession("s")
	opened, err := keyring.Open(record.Sealed, record.SealedValue().Binding)
	if keys := f.record(raftfsm.KeyringData("eu")).Keys; len(keys) != 1 || opened.ExposeString() != "session id" {
		t.Errorf("the keyring has %d keys and the session opens with the error %v, want one key that opens it", len(keys), err)
	}
}
