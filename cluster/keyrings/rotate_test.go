package keyrings

import (
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRotateReplacesTheKeysOfAllKeyrings(t *testing.T) {
	f := newFixture(t)
	f.join("e-us", raftfsm.RoleEdge, "us")
	f.upstream("crm")
	f.credential("crm", "gateway")
	f.credential("crm", "alice")
	old := map[string]uint32{}
	for k := range f.Read().Keyrings() {
		old[k.Name] = k.Primary
	}
	values := f.everythingSealed()
	k := f.keeper()
	f.runUntilIdle(k)
	if f.record(raftfsm.KeyringControl).Primary != old[raftfsm.KeyringControl] {
		t.Fatal("a keyring was rotated although no rotation was requested")
	}
	f.rotate(k)
	f.runUntilIdle(k)
	f.now = f.now.Add(sessionLife)
	f.runUntilIdle(k)
	f.checkSealedValues()
	for record := range f.Read().Keyrings() {
		if record.Primary == old[record.Name] || len(record.Keys) != 1 {
			t.Errorf("%s: primary = %d, previously %d, keys %+v; want a single new key", record.Name, record.Primary, old[record.Name], record.Keys)
		}
	}
	for _, s := range Status(f.Read()) {
		if s.Step != StepNone || s.Exposed != 0 || s.Unreadable != 0 || len(s.Missing) != 0 {
			t.Errorf("status %+v, want no rotation, and nothing exposed, unreadable or missing", s)
		}
	}
	// The old keys are gone, so no node can decrypt the ciphertexts that the test saved before the rotation.
	for _, v := range values {
		for _, node := range []string{"v1", "e-us"} {
			if _, err := f.helds[node].Named(v.Keyring).Open(v.Sealed, v.Binding); err == nil {
				t.Errorf("node %s still opens %s, which was sealed with a retired key", node, v)
			}
		}
	}
}

func TestRotateRefusesUnknownKeyringsAndOverlappingRotations(t *testing.T) {
	f := newFixture(t)
	k := f.keeper()
	wantErr(t, k.Rotate(t.Context(), "data/mars"), raftfsm.ErrNotFound)
	if err := k.Rotate(t.Context(), raftfsm.KeyringSession); err != nil {
		t.Fatal(err)
	}
	wantErr(t, k.Rotate(t.Context(), raftfsm.KeyringSession), ErrRotationInProgress)
	f.runUntilIdle(k)
	// A second rotation is still refused, because the old session key is kept until the tokens encrypted with it have expired.
	wantErr(t, k.Rotate(t.Context(), raftfsm.KeyringSession), ErrRotationInProgress)
	f.join("e1", raftfsm.RoleEdge, "eu")
	edge := f.keeper()
	edge.Held = f.helds["e1"]
	f.now = f.now.Add(sessionLife)
	f.runUntilIdle(k)
	wantErr(t, edge.Rotate(t.Context(), raftfsm.KeyringControl), ErrNotHeld)
}

// A joining node modifies the keyring record concurrently, so Rotate gets a conflict and must retry.
func TestKeyRotationRetriesAfterAConflictWithAJoiningNode(t *testing.T) {
	f := newFixture(t)
	joins := 0
	f.intercept = func(c raftfsm.Command) error {
		if _, ok := c.(*raftfsm.PutKeyring); ok && joins < 3 {
			joins++
			f.join(fmt.Sprintf("e%d", joins), raftfsm.RoleEdge, "eu")
		}
		return nil
	}
	if err := f.keeper().Rotate(t.Context(), raftfsm.KeyringSession); err != nil {
		t.Fatal(err)
	}
	s := f.status(raftfsm.KeyringSession)
	wantStrings(t, "holders", s.Holders, "e1", "e2", "e3", "v1")
	for id := range f.helds {
		k, err := f.helds[id].Keyring(raftfsm.KeyringSession)
		if err != nil || len(k.KeyIDs()) != 2 {
			t.Errorf("%s does not have the new key: %v", id, err)
		}
	}
}
