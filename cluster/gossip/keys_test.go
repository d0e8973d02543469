package gossip

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
)

func TestGossipContinuesDuringKeyRotationAndRefusesRetiredKeys(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	both := []*node{a, b}
	join(t, b, a)
	untilState(t, a, "b", Alive)
	var traffic sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	for _, n := range both {
		traffic.Go(func() {
			for ctx.Err() == nil {
				n.set(func() { n.meta.Load++ })
				n.Refresh()
				_, _ = a.Join(ctx, []string{b.Addr()})
			}
		})
	}
	for _, keys := range [][][]byte{
		{key(1), key(2)},
		{key(2), key(1)},
		{key(2)},
		{key(2), key(3), key(4)},
		{key(3), key(2), key(4), key(5)},
		{key(3), key(4), key(5)},
		{key(5), key(6)},
	} {
		for _, n := range both {
			if err := n.SetKeys(keys); err != nil {
				t.Fatal(err)
			}
		}
		for i, n := range both {
			from := both[1-i]
			load := func() uint16 { m, _ := n.Member(from.cfg.Node); return m.Meta.Load }
			before := load()
			poll(t, "more gossip traffic", func() bool { return load() != before })
		}
	}
	cancel()
	traffic.Wait()
	for _, n := range both {
		got := n.ring.GetKeys()
		if len(got) != 2 || !bytes.Equal(got[0], key(5)) || !bytes.Equal(got[1], key(6)) {
			t.Errorf("keys are %x, want keys 5 and 6", got)
		}
	}
	if err := a.SetKeys(nil); err == nil {
		t.Error("SetKeys accepted an empty list")
	}
	// A new node starts with the original gossip key, which the others have retired, so it must be unable to join.
	late := startNode(t, "late")
	if _, err := late.Join(t.Context(), []string{a.Addr()}); !errors.Is(err, ErrKeys) {
		t.Errorf("Join with the wrong key = %v, want ErrKeys", err)
	}
}

func TestPrimaryGossipKeyIsListedFirst(t *testing.T) {
	tests := map[string]struct{ before, after []byte }{
		"replace all":                   {[]byte{1, 2, 3}, []byte{4}},
		"remove from the middle":        {[]byte{1, 2, 3, 4, 5}, []byte{1, 3, 5}},
		"remove the first":              {[]byte{1, 2, 3}, []byte{2, 3}},
		"new ones behind":               {[]byte{1, 2}, []byte{2, 3, 4}},
		"same again, and one key twice": {[]byte{1, 2}, []byte{1, 2, 2, 1}},
	}
	ringOf := func(ids []byte) (keys [][]byte) {
		for _, id := range ids {
			keys = append(keys, key(id))
		}
		return keys
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			ring, err := newKeyring(ringOf(test.before))
			if err != nil {
				t.Fatal(err)
			}
			g := &Gossip{ring: ring}
			if err := g.SetKeys(ringOf(test.after)); err != nil {
				t.Fatal(err)
			}
			want := map[byte]bool{}
			for _, id := range test.after {
				want[id] = true
			}
			got := ring.GetKeys()
			if got[0][0] != test.after[0] || len(got) != len(want) {
				t.Errorf("keys = %x, want the keys that were set, with the primary first", got)
			}
			for _, k := range got {
				if !want[k[0]] {
					t.Errorf("keys = %x, want the keys that were set, with the primary first", got)
				}
			}
		})
	}
}
