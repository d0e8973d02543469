package keyrings

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The test keeps replacing the Keeper, which drives key rotations on the leader, to simulate a change of leader after every step.
func TestKeyRotationFinishesWhenTheLeaderChangesAtEveryStep(t *testing.T) {
	f := newFixture(t)
	f.join("v2", raftfsm.RoleVoter, "eu")
	f.join("e-us", raftfsm.RoleEdge, "us")
	f.upstream("crm")
	f.credential("crm", "gateway")
	f.rotate(f.keeper(), raftfsm.KeyringControl, raftfsm.KeyringData("us"))
	f.remove("e-us")
	var steps []string
	for range 40 {
		k := f.keeper()
		k.Held = f.helds[[]string{"v1", "v2"}[len(steps)/2%2]]
		// A new leader waits for settleTime before it retires an old key, so run its task both before and after that wait.
		term := newTerm(k)
		for range 2 {
			if _, err := term.pass(t.Context()); err != nil {
				t.Fatal(err)
			}
			f.now = f.now.Add(settleTime)
			steps = append(steps, string(f.status(raftfsm.KeyringData("us")).Step))
		}
		f.now = f.now.Add(time.Hour)
	}
	wantStrings(t, "steps", slices.Compact(steps), string(StepDistribute), string(StepRetire), string(StepNone))
	f.checkSealedValues()
	for record := range f.Read().Keyrings() {
		if len(record.Keys) != 1 {
			t.Errorf("%s has the keys %+v, want exactly one", record.Name, record.Keys)
		}
	}
}

// Each iteration makes a different Raft command of a key rotation fail once. The rotation must finish in every case.
func TestKeyRotationFinishesAfterAnyOneOfItsRaftCommandsFails(t *testing.T) {
	for lost := range 30 {
		f := newFixture(t)
		f.join("e-us", raftfsm.RoleEdge, "us")
		f.upstream("crm")
		f.credential("crm", "gateway")
		f.remove("e-us")
		var n atomic.Int64 // The counter is atomic because some commands are applied concurrently.
		f.intercept = func(raftfsm.Command) error {
			if n.Add(1) == int64(lost)+1 {
				return errors.New("leadership lost")
			}
			return nil
		}
		var failed error
		term := newTerm(f.keeper())
		for range 60 {
			if _, err := term.pass(t.Context()); err != nil {
				failed = err
				term = newTerm(f.keeper())
			}
			f.now = f.now.Add(time.Second)
		}
		if failed == nil && n.Load() > int64(lost) {
			t.Errorf("losing command %d caused no error", lost)
		}
		f.checkSealedValues()
		for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("us")} {
			if r := f.record(name); len(r.Keys) != 1 || r.Keys[0].CreateIndex < r.ExposedIndex {
				t.Errorf("with command %d lost, keyring %s = %+v, want a single new key", lost, name, r)
			}
		}
		if n.Load() <= int64(lost) {
			return // The rotation finished before the command that was to fail, so the earlier iterations have covered all its commands.
		}
	}
	t.Error("the rotation took more commands than the test allows")
}

func TestNewKeyBecomesPrimaryOnlyAfterEveryNodeHasIt(t *testing.T) {
	f := newFixture(t)
	k := f.keeper()
	reached := uint64(0)
	k.Applied = func(change raftfsm.Meta) bool { return change.ModifyIndex <= reached }
	if err := k.Rotate(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(k)
	s := k.Status()[0]
	if s.Step != StepDistribute || s.Keys[1].Primary || s.Keys[1].Values != 0 || !strings.Contains(s.Blocked, "not every live node") {
		t.Fatalf("status while a node lacks the new key = %+v, want the step distribute, blocked on that node", s)
	}
	// A node that joins during the rotation also needs the new key, so the key must not become primary until that node has it.
	reached = f.Applied()
	f.join("v2", raftfsm.RoleVoter, "eu")
	f.runUntilIdle(k)
	if s := f.status(raftfsm.KeyringControl); s.Step != StepDistribute {
		t.Fatalf("status while a new node lacks the key = %+v, want the step distribute", s)
	}
	reached = f.Applied()
	term := newTerm(k)
	if _, err := term.pass(t.Context()); err != nil {
		t.Fatal(err)
	}
	// The old key must be kept until every node knows the new primary key, because a node may still encrypt with the old one.
	f.runUntilIdle(k)
	s = k.Status()[0]
	if s.Step != StepRetire || !s.Keys[1].Primary || s.Keys[0].Values != 0 || s.Keys[1].Values != 1 ||
		!strings.Contains(s.Blocked, "not every live node") {
		t.Fatalf("status while a node lacks the new primary = %+v, want the step retire, blocked on that node", s)
	}
	reached = f.Applied()
	f.runUntilIdle(k)
	if s := f.status(raftfsm.KeyringControl); s.Step != StepNone || len(s.Keys) != 1 {
		t.Fatalf("final status = %+v, want one key and no rotation", s)
	}
	f.checkSealedValues()
}

func TestOldSessionKeyIsRetiredOnlyAfterAGracePeriod(t *testing.T) {
	f := newFixture(t)
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringSession); err != nil {
		t.Fatal(err)
	}
	// Stall the distribution of the new key for a long time. That time must not count towards the old key's grace period.
	k.Applied = func(raftfsm.Meta) bool { return false }
	f.now = f.now.Add(3 * sessionLife)
	f.runUntilIdle(k)
	k.Applied = func(raftfsm.Meta) bool { return true }
	since := f.now
	f.runUntilIdle(k)
	for f.now.Before(since.Add(sessionLife - 10*time.Minute)) {
		// Keep adding nodes, to check that a join does not restart the old key's grace period.
		f.join(fmt.Sprintf("e%d", f.now.UnixNano()), raftfsm.RoleEdge, "eu")
		f.runUntilIdle(k)
		if n := len(f.record(raftfsm.KeyringSession).Keys); n != 2 {
			t.Fatalf("%v after the new key became the primary there are %d keys, want 2", f.now.Sub(since), n)
		}
		f.now = f.now.Add(6 * time.Hour)
	}
	f.now = since.Add(sessionLife + time.Second)
	f.runUntilIdle(k)
	if n := len(f.record(raftfsm.KeyringSession).Keys); n != 1 {
		t.Fatalf("after a day there are %d keys, want 1", n)
	}
}

func TestOldKeyIsNotRetiredWhileANodeHasUncommittedValuesEncryptedWithIt(t *testing.T) {
	f := newFixture(t)
	k := f.keeper()
	held := f.record(raftfsm.KeyringControl).Primary
	var asked []string
	k.MayRetire = func(keyring string, key uint32) bool {
		asked = append(asked, fmt.Sprint(keyring, key))
		return key != held
	}
	if err := k.Rotate(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(k)
	s := k.Status()[0]
	if len(s.Keys) != 2 || s.Step != StepRetire || !strings.Contains(s.Blocked, fmt.Sprint("key ", held)) {
		t.Fatalf("status while an outbox uses the old key = %+v, want the step retire, blocked on that key", s)
	}
	wantStrings(t, "asked", slices.Compact(asked), fmt.Sprint(raftfsm.KeyringControl, held))
	held = 0
	f.runUntilIdle(k)
	if s := k.Status()[0]; len(s.Keys) != 1 || s.Blocked != "" || s.Step != StepNone {
		t.Fatalf("status with an empty outbox = %+v, want one key and no rotation", s)
	}
}

// A leader that cannot decrypt one keyring must report an error for it, and still rotate the other keyrings.
func TestLeaderSkipsAKeyringThatItCannotDecrypt(t *testing.T) {
	f := newFixture(t)
	f.join("v2", raftfsm.RoleVoter, "eu")
	r := *f.record(raftfsm.KeyringControl)
	r.Wrapped = map[string][]byte{"v1": r.Wrapped["v1"]}
	f.must(&raftfsm.PutKeyring{Keyring: r})
	f.remove("v1")
	k := f.keeper()
	k.Held = f.helds["v2"]
	term := newTerm(k)
	for range 20 {
		_, err := term.pass(t.Context())
		wantErr(t, err, ErrNotHeld)
		f.now = f.now.Add(time.Second)
	}
	if n := len(f.record(raftfsm.KeyringData("eu")).Keys); n != 1 ||
		f.record(raftfsm.KeyringData("eu")).Keys[0].CreateIndex < f.record(raftfsm.KeyringData("eu")).ExposedIndex {
		t.Errorf("the data keyring was not rotated")
	}
	if got := f.record(raftfsm.KeyringControl); len(got.Keys) != 1 || len(got.Wrapped) != 0 {
		t.Errorf("the leader changed the control keyring although it cannot open it: %+v", got)
	}
}

func TestKeyRotationContinuesIfOneNodeHasAnInvalidPublicKey(t *testing.T) {
	f := newFixture(t)
	f.join("e1", raftfsm.RoleEdge, "eu")
	f.newKey("e2", "eu")
	n := f.node("e2", raftfsm.RoleEdge, "eu")
	n.WrapKey = []byte("no key at all")
	f.admit(n, nil, nil)
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringSession); err == nil || !strings.Contains(err.Error(), "e2") {
		t.Errorf("Rotate = %v, want an error that names node e2", err)
	}
	term := newTerm(k)
	for range 20 {
		if _, err := term.pass(t.Context()); err == nil {
			t.Fatal("the pass returned no error for the node with the invalid wrap key")
		}
		f.now = f.now.Add(time.Second)
	}
	s := f.status(raftfsm.KeyringSession)
	wantStrings(t, "missing", s.Missing, "e2")
	wantStrings(t, "holders", s.Holders, "e1", "v1")
	if s.Step != StepRetire {
		t.Errorf("rotation step = %q, want retire", s.Step)
	}
	before := f.Applied()
	_, _ = term.pass(t.Context())
	if f.Applied() != before {
		t.Error("the leader keeps committing commands for the node with the invalid wrap key")
	}
}

func TestLeaderCompletesKeyRotationsInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.upstream("crm")
		f.credential("crm", "gateway")
		k := f.keeper()
		k.Now = time.Now
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			k.Run(ctx)
		}()
		synctest.Wait()
		idle := f.Applied()
		time.Sleep(10 * time.Minute)
		if f.Applied() != idle {
			t.Errorf("the idle leader committed %d commands, want 0", f.Applied()-idle)
		}

		begin := time.Now()
		f.rotate(k)
		synctest.Wait()
		if s := f.status(raftfsm.KeyringControl); s.Step == StepDistribute || time.Since(begin) > 0 {
			t.Errorf("step = %q after %v, want the rotation to continue as soon as the state changes", s.Step, time.Since(begin))
		}
		time.Sleep(settleTime + 3*time.Second)
		for _, s := range k.Status() {
			if s.Name != raftfsm.KeyringSession && (s.Step != StepNone || len(s.Keys) != 1) {
				t.Errorf("status after %v = %+v, want one key and no rotation", time.Since(begin), s)
			}
		}
		if s := f.status(raftfsm.KeyringSession); s.Step != StepRetire || len(s.Keys) != 2 {
			t.Errorf("session keyring after %v = %+v, want two keys and the step retire", time.Since(begin), s)
		}
		f.checkSealedValues()

		// Add and remove an edge. The leader must then rotate both keyrings that the edge had, without being asked.
		f.join("e-us", raftfsm.RoleEdge, "us")
		time.Sleep(2 * time.Second)
		wantStrings(t, "copies", f.copies("crm:gateway"), "eu", "us")
		f.remove("e-us")
		time.Sleep(settleTime + 3*time.Second)
		for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("us")} {
			if s := f.status(name); len(s.Keys) != 1 || s.Keys[0].Exposed {
				t.Errorf("status after the removal = %+v, want one key that is not exposed", s)
			}
		}
		f.checkSealedValues()
		if f.log.Len() == 0 || strings.Contains(f.log.String(), "level=WARN") || strings.Contains(f.log.String(), "level=ERROR") {
			t.Errorf("the log is empty or has warnings or errors:\n%s", f.log)
		}
		cancel()
		<-done
		if k.Status()[0].Blocked != "" || k.findings != nil {
			t.Error("the leader's findings remain after its term ended")
		}
	})
}

func TestKeyRotationLoopLogsAPersistentErrorOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		k := f.keeper()
		k.Now = time.Now
		var healed atomic.Bool
		f.intercept = func(raftfsm.Command) error {
			if !healed.Load() {
				return errors.New("no quorum")
			}
			return nil
		}
		r := f.record(raftfsm.KeyringControl)
		two, err := f.helds["v1"].Keyring(r.Name)
		if err != nil {
			t.Fatal(err)
		}
		if two, err = two.WithNewKey(); err != nil {
			t.Fatal(err)
		}
		next := raftfsm.Keyring{Name: r.Name, Wrapped: map[string][]byte{}}
		next.Primary, next.Keys = keysOf(two, r.Keys)
		next.Wrapped["v1"], err = two.WrapTo(f.keys["v1"].Public(), "v1")
		if err != nil {
			t.Fatal(err)
		}
		f.must(&raftfsm.PutKeyring{Keyring: next})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			health.New(k.Log).RunJob(ctx, "keyrings", k.Run)
		}()
		time.Sleep(time.Minute)
		healed.Store(true)
		time.Sleep(time.Minute)
		cancel()
		<-done
		if n := strings.Count(f.log.String(), "no quorum"); n != 1 {
			t.Errorf("the error was logged %d times, want 1:\n%s", n, f.log)
		}
		if n := len(f.record(r.Name).Keys); n != 1 {
			t.Errorf("%d keys at the end, want 1", n)
		}
	})
}

func TestNextLeaderFinishesAnInterruptedKeyRotation(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	for n := range 300 {
		f.credential("crm", fmt.Sprint("user", n))
	}
	k := f.keeper()
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	f.intercept = func(c raftfsm.Command) error {
		if _, ok := c.(*raftfsm.Reseal); ok {
			cancel()
		}
		return nil
	}
	k.Run(ctx)
	s := f.status(raftfsm.KeyringData("eu"))
	if s.Step != StepReseal || s.Keys[0].Values == 0 {
		t.Fatalf("status after cancelling = %+v, want it in the middle of the step reseal", s)
	}
	f.intercept = nil
	f.runUntilIdle(f.keeper())
	f.checkSealedValues()
	if s := f.status(raftfsm.KeyringData("eu")); len(s.Keys) != 1 || s.Keys[0].Values != 300 {
		t.Errorf("status under the next leader = %+v, want one key with 300 values", s)
	}
	if strings.Contains(f.log.String(), "WARN") {
		t.Errorf("the end of the term was logged as a warning:\n%s", f.log)
	}
}

func TestCorruptValueBlocksKeyRetirement(t *testing.T) {
	for what, change := range map[string]func([]byte) []byte{"a flipped bit": flipLast, "no known form": flipHead} {
		t.Run(what, func(t *testing.T) {
			f := newFixture(t)
			f.upstream("crm")
			id := f.credential("crm", "alice")
			other := f.credential("crm", "bob")
			f.damage(id, "eu", change)
			k := f.keeper()
			if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
				t.Fatal(err)
			}
			term := newTerm(k)
			for range 200 {
				if _, err := term.pass(t.Context()); err != nil {
					t.Fatal(err)
				}
				f.now = f.now.Add(time.Second)
			}
			if n := strings.Count(f.log.String(), "cannot be re-encrypted"); n != 1 {
				t.Errorf("the error was logged %d times, want 1:\n%s", n, f.log)
			}
			s := k.Status()[1]
			if s.Damaged != 1 || len(s.Keys) != 2 || !strings.Contains(s.Blocked, id) || strings.Contains(s.Blocked, other) {
				t.Fatalf("status = %+v, want two keys, blocked on exactly the corrupt value", s)
			}
			// Replace the corrupt credential with a new one, after which the key rotation must finish.
			f.credential("crm", "alice")
			for range 20 {
				if _, err := term.pass(t.Context()); err != nil {
					t.Fatal(err)
				}
				f.now = f.now.Add(time.Second)
			}
			if s := k.Status()[1]; s.Damaged != 0 || len(s.Keys) != 1 || s.Blocked != "" || s.Step != StepNone {
				t.Fatalf("status after the repair = %+v, want one key, nothing corrupt and no rotation", s)
			}
			f.checkSealedValues()
		})
	}
}

func TestRotationRebuildsACorruptRegionalCopyOfACredential(t *testing.T) {
	for what, change := range map[string]func([]byte) []byte{"a flipped bit": flipLast, "no known form": flipHead} {
		t.Run(what, func(t *testing.T) {
			f := newFixture(t)
			f.join("e-us", raftfsm.RoleEdge, "us")
			f.upstream("crm")
			id := f.credential("crm", "alice")
			f.damage(id, "us", change)
			b := crypto.Binding{Kind: "credential", ID: id, Generation: 1}
			c, _ := f.Read().Credential(id)
			_, err := f.helds["e-us"].OpenHere(c.Sealed, b)
			wantErr(t, err, crypto.ErrNotOpened)
			k := f.keeper()
			if err := k.Rotate(t.Context(), raftfsm.KeyringData("us")); err != nil {
				t.Fatal(err)
			}
			f.runUntilIdle(k)
			f.checkSealedValues()
			c, _ = f.Read().Credential(id)
			if secret, err := f.helds["e-us"].OpenHere(c.Sealed, b); err != nil || secret.ExposeString() != id {
				t.Errorf("the edge still cannot open its copy: %v", err)
			}
		})
	}
}
