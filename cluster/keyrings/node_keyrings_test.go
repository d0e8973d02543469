package keyrings

import (
	"errors"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNewClusterGetsControlSessionAndDataKeyrings(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{raftfsm.KeyringControl, raftfsm.KeyringSession, raftfsm.KeyringData("eu")} {
		k, err := f.helds["v1"].Keyring(name)
		if err != nil {
			t.Fatal(err)
		}
		if r := f.record(name); k.Name() != name || k.KeyID() != r.Primary || len(r.Keys) != 1 || r.Keys[0].CreateIndex != 1 {
			t.Errorf("keyring %s opened as %q with key %d, want it to match its record %+v", name, k.Name(), k.KeyID(), r)
		}
	}
	f.checkSealedValues()
	key, err := crypto.NewWrapKey()
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []struct {
		node, region string
		key          []byte
	}{{"v1", "", key.Public()}, {"v1", "eu", nil}, {"v1", "eu", []byte("short")}, {"", "eu", key.Public()}} {
		if _, _, err := First(bad.node, bad.region, bad.key); err == nil {
			t.Errorf("First(%q, %q, key of %d bytes) is accepted", bad.node, bad.region, len(bad.key))
		}
	}
}

func TestNodeHoldsTheKeyringsThatTheStateGrantsIt(t *testing.T) {
	f := newFixture(t)
	f.join("e1", raftfsm.RoleEdge, "us")
	edge := f.helds["e1"]
	for name, want := range map[string]error{
		raftfsm.KeyringControl: ErrNotHeld, raftfsm.KeyringSession: nil, raftfsm.KeyringData("eu"): ErrNotHeld,
		raftfsm.KeyringData("us"): nil, raftfsm.KeyringData("mars"): ErrNotHeld, "": ErrNotHeld,
	} {
		if _, err := edge.Keyring(name); !errors.Is(err, want) {
			t.Errorf("keyring %q on an edge of us: %v, want %v", name, err, want)
		}
	}
	before, _ := edge.Keyring(raftfsm.KeyringSession)
	other, _ := edge.Keyring(raftfsm.KeyringData("us"))
	if again, _ := edge.Keyring(raftfsm.KeyringSession); again != before {
		t.Error("an unchanged keyring was opened again, want it cached")
	}
	if err := f.keeper().Rotate(t.Context(), raftfsm.KeyringSession); err != nil {
		t.Fatal(err)
	}
	after, err := edge.Keyring(raftfsm.KeyringSession)
	if err != nil || len(after.KeyIDs()) != 2 || after.KeyID() != before.KeyID() {
		t.Fatalf("keyring after a key was added = %v, %v, want two keys and the same primary", after, err)
	}
	if same, _ := edge.Keyring(raftfsm.KeyringData("us")); same != other {
		t.Error("an unchanged keyring was opened again, want it cached")
	}
	f.remove("e1")
	for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("us")} {
		_, err := edge.Keyring(name)
		wantErr(t, err, ErrNotHeld)
	}
	_, err = edge.Named(raftfsm.KeyringSession).Seal(crypto.SecretString("x"), crypto.Binding{})
	wantErr(t, err, ErrNotHeld)
	_, err = edge.Named(raftfsm.KeyringSession).Open([]byte("x"), crypto.Binding{})
	wantErr(t, err, ErrNotHeld)
}

func TestKeyringHandleEncryptsWithTheNewKeyAfterARotation(t *testing.T) {
	f := newFixture(t)
	named := f.helds["v1"].Named(raftfsm.KeyringSession)
	b := crypto.Binding{Kind: "session", ID: "x"}
	old, err := named.Seal(crypto.SecretString("s"), b)
	if err != nil {
		t.Fatal(err)
	}
	first := f.record(raftfsm.KeyringSession).Primary
	if err := f.keeper().Rotate(t.Context(), raftfsm.KeyringSession); err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(f.keeper())
	sealed, err := named.Seal(crypto.SecretString("s"), b)
	if err != nil {
		t.Fatal(err)
	}
	if id, err := crypto.SealedKeyID(sealed); err != nil || id == first || id != f.record(raftfsm.KeyringSession).Primary {
		t.Errorf("sealed under key %d (%v), want the new primary key", id, err)
	}
	for _, v := range [][]byte{old, sealed} {
		if secret, err := named.Open(v, b); err != nil || secret.ExposeString() != "s" {
			t.Errorf("a sealed value does not open to its plaintext (err %v)", err)
		}
	}
}

// A node may be admitted with a copy of a keyring that was made before a rotation finished. It must not encrypt with the key
// that the rotation retired.
func TestNodeDropsRetiredKeysFromAnOutdatedCopyOfAKeyring(t *testing.T) {
	f := newFixture(t)
	k := f.keeper()
	f.rotate(k, raftfsm.KeyringSession, raftfsm.KeyringData("eu"))
	f.newKey("e1", "eu")
	n := f.node("e1", raftfsm.RoleEdge, "eu")
	early, _, err := f.helds["v1"].WrapFor(f.Read(), &n)
	if err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(k)
	f.now = f.now.Add(sessionLife)
	f.runUntilIdle(k)
	f.admit(n, early, nil)
	for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("eu")} {
		r := f.record(name)
		got, err := f.helds["e1"].Keyring(name)
		if err != nil {
			t.Fatal(err)
		}
		if ids := got.KeyIDs(); len(r.Keys) != 1 || len(ids) != 1 || ids[0] != r.Primary || got.KeyID() != r.Primary {
			t.Errorf("%s: the open keyring has keys %d with primary %d, want only the primary of the record's %+v",
				name, got.KeyIDs(), got.KeyID(), r.Keys)
		}
	}

	// Admit a second edge with a copy of the keyring that was made before a rotation began. That copy lacks the new key, so it is unusable.
	f.newKey("e2", "eu")
	n = f.node("e2", raftfsm.RoleEdge, "eu")
	early, _, err = f.helds["v1"].WrapFor(f.Read(), &n)
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	f.runUntilIdle(k)
	f.admit(n, early, nil)
	_, err = f.helds["e2"].Keyring(raftfsm.KeyringData("eu"))
	wantErr(t, err, ErrNotHeld)
}

func TestCorruptKeyringIsReportedWithoutAffectingOtherKeyrings(t *testing.T) {
	f := newFixture(t)
	f.join("e1", raftfsm.RoleEdge, "eu")
	r := *f.record(raftfsm.KeyringSession)
	other, err := crypto.NewWrapKey()
	if err != nil {
		t.Fatal(err)
	}
	ring, err := f.helds["v1"].Keyring(r.Name)
	if err != nil {
		t.Fatal(err)
	}
	foreign, err := ring.WrapTo(other.Public(), "e1")
	if err != nil {
		t.Fatal(err)
	}
	good := r.Wrapped["e1"]
	for what, wrapped := range map[string][]byte{
		"cut": good[:len(good)/2], "one byte": {1}, "flipped": flipLast(append([]byte(nil), good...)),
		"for another node": r.Wrapped["v1"], "to another key": foreign,
	} {
		r.Wrapped = map[string][]byte{"v1": r.Wrapped["v1"], "e1": wrapped}
		f.must(&raftfsm.PutKeyring{Keyring: r})
		if _, err := f.helds["e1"].Keyring(r.Name); err == nil || errors.Is(err, ErrNotHeld) {
			t.Errorf("%s: got error %v, want one other than ErrNotHeld", what, err)
		}
		if _, err := f.helds["e1"].Keyring(raftfsm.KeyringData("eu")); err != nil {
			t.Errorf("%s: an unrelated keyring cannot be opened: %v", what, err)
		}
	}
}

func TestSealAndOpenWorkConcurrentlyWithKeyChanges(t *testing.T) {
	f := newFixture(t)
	k := f.keeper()
	named := f.helds["v1"].Named(raftfsm.KeyringData("eu"))
	b := crypto.Binding{Kind: "credential", ID: "x"}
	stop := make(chan struct{})
	var using sync.WaitGroup
	for range 8 {
		using.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				sealed, err := named.Seal(crypto.SecretString("x"), b)
				if err == nil {
					_, err = named.Open(sealed, b)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 5 {
		// Add and promote keys, but retire none: the concurrent goroutines must still be able to decrypt what they have just encrypted.
		r := f.record(raftfsm.KeyringData("eu"))
		if err := k.addKey(t.Context(), f.Read(), r, "test"); err != nil {
			t.Error(err)
		}
		r = f.record(r.Name)
		if err := k.promote(t.Context(), f.Read(), r, newestKey(r).ID); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	using.Wait()
}

func TestKeyringLookupDoesNotAllocate(t *testing.T) {
	h := newFixture(t).helds["v1"]
	if n := testing.AllocsPerRun(100, func() {
		if _, err := h.Keyring(raftfsm.KeyringSession); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("a keyring lookup allocates %v times, want 0", n)
	}
}

func BenchmarkKeyring(b *testing.B) {
	h := newFixture(b).helds["v1"]
	for b.Loop() {
		if _, err := h.Keyring(raftfsm.KeyringSession); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkRefresh(b *testing.B) {
	f := newFixture(b)
	h := f.helds["v1"]
	before := h.current()
	delete(before.keyrings, raftfsm.KeyringSession)
	for b.Loop() {
		h.rebuild(before)
	}
}
