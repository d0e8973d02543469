package keyrings

import (
	"maps"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNodeReceivesTheKeyringsOfItsRoleAndRegion(t *testing.T) {
	f := newFixture(t)
	f.join("v2", raftfsm.RoleVoter, "eu")
	f.join("e-us", raftfsm.RoleEdge, "us")
	for _, c := range []struct {
		id, region string
		role       raftfsm.NodeRole
		wrapped    []string
		// A new keyring is created when the first node of a region joins. The field fresh lists the nodes that must receive it.
		fresh []string
	}{
		{"a", "eu", raftfsm.RoleEdge, []string{"data/eu", "session"}, nil},
		{"b", "us", raftfsm.RoleEdge, []string{"data/us", "session"}, nil},
		{"c", "ap", raftfsm.RoleEdge, []string{"session"}, []string{"c", "v1", "v2"}},
		{"d", "us", raftfsm.RoleVoter, []string{"control", "data/eu", "data/us", "session"}, nil},
		{"e", "ap", raftfsm.RoleVoter, []string{"control", "data/eu", "data/us", "session"}, []string{"e", "v1", "v2"}},
		// "e-us" is already an edge, so this case covers a promotion to voter.
		{"e-us", "us", raftfsm.RoleVoter, []string{"control", "data/eu", "data/us", "session"}, nil},
	} {
		if f.keys[c.id] == nil {
			f.newKey(c.id, c.region)
		}
		n := f.node(c.id, c.role, c.region)
		wrapped, fresh, err := f.helds["v2"].WrapFor(f.Read(), &n)
		if err != nil {
			t.Fatal(err)
		}
		wantStrings(t, c.id, slices.Sorted(maps.Keys(wrapped)), c.wrapped...)
		for name, w := range wrapped {
			if k, err := f.keys[c.id].Unwrap(name, c.id, w); err != nil || k.KeyID() != f.record(name).Primary {
				t.Errorf("node %s cannot unwrap the primary key of %s: %v", c.id, name, err)
			}
		}
		if len(fresh) != min(1, len(c.fresh)) {
			t.Fatalf("%s: %d keyrings were created, want %d", c.id, len(fresh), min(1, len(c.fresh)))
		}
		for _, k := range fresh {
			wantStrings(t, "new keyring", []string{k.Name}, raftfsm.KeyringData(c.region))
			wantStrings(t, "holders", slices.Sorted(maps.Keys(k.Wrapped)), c.fresh...)
			for node, w := range k.Wrapped {
				if got, err := f.keys[node].Unwrap(k.Name, node, w); err != nil || got.KeyID() != k.Primary {
					t.Errorf("%s cannot use the new keyring: %v", node, err)
				}
			}
		}
	}
}

func TestKeyringsAreNotWrappedForANodeWithAnInvalidKeyIDOrRegion(t *testing.T) {
	f := newFixture(t)
	f.join("e-us", raftfsm.RoleEdge, "us")
	f.newKey("a", "us")
	good := f.node("a", raftfsm.RoleEdge, "us")
	for what, change := range map[string]func(*raftfsm.Node){
		"no region":         func(n *raftfsm.Node) { n.Region = "" },
		"no key":            func(n *raftfsm.Node) { n.WrapKey = nil },
		"a key of no kind":  func(n *raftfsm.Node) { n.WrapKey = []byte("0123456789") },
		"an id of no kind":  func(n *raftfsm.Node) { n.ID = "a/b" },
		"a key cut short":   func(n *raftfsm.Node) { n.WrapKey = n.WrapKey[1:] },
		"a key of zeros":    func(n *raftfsm.Node) { n.WrapKey = make([]byte, len(n.WrapKey)) },
		"too long to store": func(n *raftfsm.Node) { n.WrapKey = append(slices.Clone(n.WrapKey), 0) },
	} {
		n := good
		change(&n)
		if wrapped, _, err := f.helds["v1"].WrapFor(f.Read(), &n); err == nil {
			t.Errorf("%s: WrapFor wrapped %d keyrings, want an error", what, len(wrapped))
		}
	}
	voter := good
	voter.Role = raftfsm.RoleVoter
	_, _, err := f.helds["e-us"].WrapFor(f.Read(), &voter)
	wantErr(t, err, ErrNotHeld)
}
