package keyrings

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newRegionalFixture returns a cluster with nodes in three regions, and with upstreams whose credentials are restricted to "eu", restricted
// to "us", or unrestricted.
func newRegionalFixture(t *testing.T) *fixture {
	f := newFixture(t)
	f.join("v2", raftfsm.RoleVoter, "ap")
	f.join("e-eu", raftfsm.RoleEdge, "eu")
	f.join("e-us", raftfsm.RoleEdge, "us")
	f.upstream("crm")
	f.upstream("books", "eu")
	f.upstream("hr", "us")
	for _, upstream := range []string{"crm", "books", "hr"} {
		f.credential(upstream, "gateway")
		f.credential(upstream, "alice")
	}
	return f
}

// An edge must be unable to decrypt another region's credentials or the secrets that only voters use, before, during
// and after a key rotation.
func TestEdgeDecryptsOnlyTheCredentialsOfItsOwnRegion(t *testing.T) {
	f := newRegionalFixture(t)
	check := func(when string) {
		t.Helper()
		opened, rings := decryptableWith(f.keys["e-us"], f.Read(), f.everythingSealed())
		wantStrings(t, when+": keyrings", rings, "data/us for e-us", "session for e-us")
		wantStrings(t, when+": values", opened,
			"credential crm:gateway for region us", "credential crm:user/idp#alice for region us",
			"credential hr:gateway for region us", "credential hr:user/idp#alice for region us", "gossip key 1",
			"the key of redaction books", "the key of redaction crm", "the key of redaction hr")
	}
	check("as it joined")
	f.rotate(f.keeper())
	check("with a rotation begun")
	f.runUntilIdle(f.keeper())
	check("after a rotation")
	// As a control, decryptableWith must decrypt every value when it gets a voter's key.
	values := f.everythingSealed()
	if opened, _ := decryptableWith(f.keys["v1"], f.Read(), values); len(opened) != len(values) {
		t.Errorf("a voter opens %d of %d values", len(opened), len(values))
	}
}

func TestRemovedEdgeCannotDecryptValuesAfterTheKeyRotation(t *testing.T) {
	f := newRegionalFixture(t)
	before, _ := f.helds["e-us"].Keyring(raftfsm.KeyringData("us"))
	session, _ := f.helds["e-us"].Keyring(raftfsm.KeyringSession)
	others := map[string]uint32{}
	for _, name := range []string{raftfsm.KeyringControl, raftfsm.KeyringData("eu"), raftfsm.KeyringData("ap")} {
		others[name] = f.record(name).Primary
	}
	f.remove("e-us")
	for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("us")} {
		if s := f.status(name); s.Step != StepAddKey || !s.Keys[0].Exposed {
			t.Fatalf("status right after the removal = %+v, want an exposed key and the step of adding a key", s)
		}
	}
	f.runUntilIdle(f.keeper())
	for name, primary := range others {
		if f.record(name).Primary != primary {
			t.Errorf("keyring %s was rotated although the removed node never held it", name)
		}
	}
	for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("us")} {
		if s := f.status(name); s.Step != StepNone || len(s.Keys) != 1 || s.Keys[0].Exposed {
			t.Fatalf("final status = %+v, want one key that is not exposed and no rotation", s)
		}
	}
	f.checkSealedValues()
	f.credential("crm", "carol")
	values := f.everythingSealed()
	if opened, rings := decryptableWith(f.keys["e-us"], f.Read(), values); len(opened)+len(rings) != 0 {
		t.Errorf("the removed node's key still opens the values %q and the keyrings %q", opened, rings)
	}
	for _, v := range values { // A removed node may have kept its old keyrings in memory. Those must not decrypt any current value.
		for _, k := range []*crypto.Keyring{before, session} {
			if _, err := k.Open(v.Sealed, v.Binding); err == nil {
				t.Errorf("the removed node's copy of keyring %s still opens %s", k.Name(), v)
			}
		}
	}
}

func TestRemovingAVoterRotatesAllKeyrings(t *testing.T) {
	f := newRegionalFixture(t)
	f.remove("v2")
	f.runUntilIdle(f.keeper())
	for _, s := range Status(f.Read()) {
		if s.Step != StepNone || len(s.Keys) != 1 || s.Keys[0].Exposed || slices.Contains(s.Holders, "v2") {
			t.Errorf("status %+v, want a finished rotation with one unexposed key that v2 does not hold", s)
		}
	}
	if opened, _ := decryptableWith(f.keys["v2"], f.Read(), f.everythingSealed()); len(opened) != 0 {
		t.Errorf("the removed voter's key still opens %q", opened)
	}
	f.checkSealedValues()
}

// Each iteration removes two edges at a different step of a key rotation. The keys that they had by then must decrypt nothing in the end.
func TestNodesRemovedDuringAKeyRotationCannotDecryptValuesAfterwards(t *testing.T) {
	for passes := range 9 {
		f := newFixture(t)
		f.join("e1", raftfsm.RoleEdge, "eu")
		f.join("e2", raftfsm.RoleEdge, "eu")
		f.upstream("crm")
		f.credential("crm", "alice")
		k := f.keeper()
		if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
			t.Fatal(err)
		}
		kept := map[string][]*crypto.Keyring{}
		term := newTerm(k)
		for _, id := range []string{"e1", "e2"} {
			for range passes {
				if _, err := term.pass(t.Context()); err != nil {
					t.Fatal(err)
				}
				f.now = f.now.Add(settleTime / 3)
				for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("eu")} {
					if ring, err := f.helds[id].Keyring(name); err == nil {
						kept[id] = append(kept[id], ring)
					}
				}
			}
			f.remove(id)
		}
		f.runUntilIdle(k)
		f.checkSealedValues()
		f.credential("crm", "bob")
		for id, rings := range kept {
			for _, ring := range rings {
				for _, v := range f.everythingSealed() {
					if _, err := ring.Open(v.Sealed, v.Binding); err == nil {
						t.Errorf("removed after %d passes: node %s still opens %s", passes, id, v)
					}
				}
			}
		}
		if s := f.status(raftfsm.KeyringData("eu")); len(s.Keys) != 1 || s.Step != StepNone {
			t.Errorf("removed after %d passes: status = %+v, want one key and no rotation", passes, s)
		}
	}
}

func TestPromotionGrantsKeyringsAndDemotionRotatesThem(t *testing.T) {
	f := newRegionalFixture(t)
	n, _ := f.Read().Node("e-us")
	voter := *n
	voter.Role = raftfsm.RoleVoter
	f.must(&raftfsm.PutNode{Node: voter})
	if s := f.status(raftfsm.KeyringControl); !slices.Equal(s.Missing, []string{"e-us"}) {
		t.Fatalf("status right after the promotion = %+v, want e-us listed as missing the keyring", s)
	}
	primary := f.record(raftfsm.KeyringControl).Primary
	f.runUntilIdle(f.keeper())
	for _, s := range Status(f.Read()) {
		if !slices.Contains(s.Holders, "e-us") || len(s.Missing) != 0 || s.Step != StepNone {
			t.Errorf("status %+v, want e-us among the holders, no node missing and no rotation", s)
		}
	}
	if f.record(raftfsm.KeyringControl).Primary != primary {
		t.Error("the promotion of a node rotated a keyring")
	}
	values := f.everythingSealed()
	if opened, _ := decryptableWith(f.keys["e-us"], f.Read(), values); len(opened) != len(values) {
		t.Errorf("the promoted node opens %d values, want all %d", len(opened), len(values))
	}

	kept, err := f.helds["e-us"].Keyring(raftfsm.KeyringControl)
	if err != nil {
		t.Fatal(err)
	}
	f.must(&raftfsm.PutNode{Node: *n})
	f.runUntilIdle(f.keeper())
	for _, name := range []string{raftfsm.KeyringControl, raftfsm.KeyringData("eu"), raftfsm.KeyringData("ap")} {
		if r := f.record(name); len(r.Keys) != 1 || r.Keys[0].CreateIndex < r.ExposedIndex || r.Wrapped["e-us"] != nil {
			t.Errorf("keyring %s after the demotion = %+v, want one new key and no copy for e-us", name, r)
		}
	}
	for v := range f.Read().FixedSealedValues() {
		if _, err := kept.Open(v.Sealed, v.Binding); err == nil {
			t.Errorf("the demoted node's old keyring still opens %s", v)
		}
	}
	if _, rings := decryptableWith(f.keys["e-us"], f.Read(), nil); !slices.Equal(rings, []string{"data/us for e-us", "session for e-us"}) {
		t.Errorf("the demoted node holds the keyrings %q, want only data/us and session", rings)
	}
	f.checkSealedValues()
}

func TestCredentialsAreReencryptedWhenTheAllowedRegionsChange(t *testing.T) {
	f := newFixture(t)
	f.upstream("crm")
	f.upstream("books", "eu")
	f.upstream("hr", "us", "eu")
	crm, books, hr := f.credential("crm", "alice"), f.credential("books", "alice"), f.credential("hr", "alice")
	k := f.keeper()
	want := func(when, crmCopies, booksCopies, hrCopies string) {
		t.Helper()
		f.runUntilIdle(k)
		for id, copies := range map[string]string{crm: crmCopies, books: booksCopies, hr: hrCopies} {
			if got := strings.Join(f.copies(id), " "); got != copies {
				t.Errorf("%s: %s has copies for %q, want %q", when, id, got, copies)
			}
		}
		f.checkSealedValues()
	}
	want("with one region", "eu", "eu", "eu")
	f.join("e-us", raftfsm.RoleEdge, "us")
	want("with another region", "eu us", "eu", "eu us")
	f.upstream("crm", "us")
	want("limited", "us", "eu", "eu us")
	f.upstream("crm", "eu")
	want("moved", "eu", "eu", "eu us")
	f.upstream("crm", "mars")
	want("limited to a region without nodes", "eu", "eu", "eu us")
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("eu")); err != nil {
		t.Fatal(err)
	}
	want("which is rotated nevertheless", "eu", "eu", "eu us")
	if n := len(f.record(raftfsm.KeyringData("eu")).Keys); n != 1 {
		t.Errorf("the keyring has %d keys, want 1", n)
	}
	f.join("v-mars", raftfsm.RoleVoter, "mars")
	want("that has a node now", "mars", "eu", "eu us")
	f.upstream("crm")
	want("without limits", "eu mars us", "eu", "eu us")
}

func TestRegionChangeAddsNewCredentialCopiesBeforeRemovingOldOnes(t *testing.T) {
	f := newFixture(t)
	f.join("e-us", raftfsm.RoleEdge, "us")
	f.upstream("crm", "eu")
	for n := range 100 {
		f.credential("crm", fmt.Sprint("user", n))
	}
	f.upstream("crm", "us")
	var mu sync.Mutex
	removed := 0
	f.intercept = func(c raftfsm.Command) error {
		if r, ok := c.(*raftfsm.Reseal); ok && len(r.New) == 0 {
			mu.Lock()
			defer mu.Unlock()
			removed++
			if cr, _ := f.Read().Credential(r.ID); len(cr.Sealed) != 2 {
				t.Errorf("%s loses its copy for %s while it has %d copies, want 2", r.ID, r.Slot, len(cr.Sealed))
			}
		}
		return nil
	}
	term := newTerm(f.keeper())
	// Let the leader move the credentials to the new region. The test does not advance the clock, because the move must happen without delay.
	for again := true; again; {
		var err error
		if again, err = term.pass(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	f.checkSealedValues()
	if removed != 100 {
		t.Errorf("%d copies were removed, want 100", removed)
	}
}

func TestSecretsStayExposedAfterANodeRemovalUntilReplaced(t *testing.T) {
	f := newRegionalFixture(t)
	for _, name := range []string{raftfsm.KeyringControl, raftfsm.KeyringSession, raftfsm.KeyringData("us"), "data/mars"} {
		if ids := exposedSecrets(f.Read(), name); len(ids) != 0 {
			t.Errorf("keyring %s lists %q as exposed although no node was removed", name, ids)
		}
	}
	f.remove("e-us")
	want := []string{"crm:gateway", "crm:user/idp#alice", "hr:gateway", "hr:user/idp#alice"}
	wantStrings(t, "after the removal", exposedSecrets(f.Read(), raftfsm.KeyringData("us")), want...)
	wantStrings(t, "of another region", exposedSecrets(f.Read(), raftfsm.KeyringData("eu")))
	// The secrets must still count as exposed after they are encrypted with a new key, because the removed node may know their plaintext.
	f.runUntilIdle(f.keeper())
	wantStrings(t, "after the rotation", exposedSecrets(f.Read(), raftfsm.KeyringData("us")), want...)
	if s := f.status(raftfsm.KeyringData("us")); s.Exposed != 4 || s.ExposedIndex == 0 {
		t.Errorf("status %+v, want 4 exposed secrets and the index of the exposure", s)
	}
	f.credential("crm", "alice")
	f.credential("hr", "dave")
	wantStrings(t, "after one was replaced", exposedSecrets(f.Read(), raftfsm.KeyringData("us")),
		"crm:gateway", "hr:gateway", "hr:user/idp#alice")
	f.remove("v2")
	wantStrings(t, "of a voter", exposedSecrets(f.Read(), raftfsm.KeyringControl), "books", "crm", "hr")
}

func TestKeyringStatusReportsTheProgressOfAKeyRotation(t *testing.T) {
	f := newRegionalFixture(t)
	f.damage("crm:user/idp#alice", "us", flipHead)
	k := f.keeper()
	k.Applied = func(raftfsm.Meta) bool { return false }
	if err := k.Rotate(t.Context(), raftfsm.KeyringData("us")); err != nil {
		t.Fatal(err)
	}
	f.join("e2-us", raftfsm.RoleEdge, "us")
	var names []string
	for _, s := range Status(f.Read()) {
		names = append(names, s.Name)
		if (s.Name == raftfsm.KeyringData("us")) != (s.Step == StepDistribute) {
			t.Errorf("keyring %s is at the step %q, want only data/us at the step distribute", s.Name, s.Step)
		}
		for _, key := range s.Keys {
			if key.Since.UnixMilli() != f.now.UnixMilli() || key.Exposed {
				t.Errorf("%s: key = %+v, want it created now and not exposed", s.Name, key)
			}
		}
	}
	wantStrings(t, "keyrings", names, "control", "data/ap", "data/eu", "data/us", "session")
	s := f.status(raftfsm.KeyringData("us"))
	wantStrings(t, "holders", s.Holders, "e-us", "e2-us", "v1", "v2")
	if len(s.Keys) != 2 || !s.Keys[0].Primary || s.Keys[0].Values != 3 || s.Keys[1].Primary || s.Keys[1].Values != 0 || s.Unreadable != 1 {
		t.Errorf("status %+v, want a primary key with 3 values, a new unused key, and 1 unreadable value", s)
	}
	if s := f.status(raftfsm.KeyringControl); s.Keys[0].Values != 4 {
		t.Errorf("status %+v, want 4 values under the first key", s)
	}
}

// exposedSecrets returns the IDs of the stored secrets that a removed node may know because it had the given keyring. It leaves out
// the CA key and the gossip keys.
func exposedSecrets(view raftfsm.View, keyring string) []string {
	record, ok := view.Keyring(keyring)
	if !ok || record.ExposedIndex == 0 {
		return nil
	}
	var ids []string
	if region, ok := regionOf(keyring); ok {
		for c := range view.Credentials() {
			if v := c.SealedCopy(region); len(v.Sealed) > 0 && isExposed(record, v) {
				ids = append(ids, c.ID)
			}
		}
		return ids
	}
	for v := range view.FixedSealedValues() {
		if v.Keyring == keyring && v.Place == raftfsm.SealedClientSecret && isExposed(record, v) {
			ids = append(ids, v.Binding.ID)
		}
	}
	if keyring != raftfsm.KeyringControl {
		return ids
	}
	for v := range view.SealedSecrets() {
		if isExposed(record, v) {
			ids = append(ids, v.Binding.ID)
		}
	}
	return ids
}
