package gossip

import (
	"slices"
	"strings"
	"testing"
)

func TestThreeNodesSeeEachOthersMetadata(t *testing.T) {
	a, b, c := startNode(t, "a"), startNode(t, "b"), startNode(t, "c")
	join(t, b, a)
	join(t, c, a)
	for _, n := range []*node{a, b, c} {
		for _, id := range []string{"a", "b", "c"} {
			m := untilState(t, n, id, Alive)
			if want := (Meta{
				Region: "eu", URL: "https://" + id + ".example:8443", Cluster: "127.0.0.1:7443", Version: "1.2.3", Level: 3,
			}); m.Meta != want {
				t.Errorf("metadata of %s is %+v, want %+v", id, m.Meta, want)
			}
			if m.Since.IsZero() {
				t.Errorf("member %s has no time for its state", id)
			}
		}
		var ids []string
		for _, m := range n.Members() {
			ids = append(ids, m.ID)
		}
		if !slices.Equal(ids, []string{"a", "b", "c"}) {
			t.Errorf("members are %q, want a, b and c", ids)
		}
	}
	if m, _ := b.Member("a"); m.Addr != a.Addr() {
		t.Errorf("address of a = %s, want the bound address %s", m.Addr, a.Addr())
	}
	if m, ok := a.Member("nobody"); ok {
		t.Errorf("lookup of an unknown member = %+v, want none", m)
	}
}

func TestChangedNodeMetadataIsBroadcast(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	join(t, b, a)
	untilState(t, a, "b", Alive)
	b.set(func() { b.meta.Load, b.meta.Draining = 77, true })
	b.Refresh()
	m := until(t, a, "b", "load", func(m Member, _ bool) bool { return m.Meta.Load == 77 })
	if !m.Meta.Draining || m.State != Alive {
		t.Errorf("member is %+v, want it alive and draining", m)
	}
	b.set(func() { b.meta.Load = 78 })
	until(t, a, "b", "the new load, without Refresh,", func(m Member, _ bool) bool { return m.Meta.Load == 78 })

	b.set(func() { b.meta.URL = strings.Repeat("u", 300) })
	b.Refresh()
	poll(t, "a log line about the failed metadata update",
		func() bool { return b.log.count("cannot update this node's gossip metadata") == 1 })
	if m, _ := a.Member("b"); m.Meta.URL != "https://b.example:8443" {
		t.Errorf("public URL is %q, want https://b.example:8443", m.Meta.URL)
	}
}

func TestDeadNodeRejoinsOnAnotherPort(t *testing.T) {
	a, b, c := startNode(t, "a"), startNode(t, "b"), startNode(t, "c")
	join(t, b, a)
	join(t, c, a, b)
	untilState(t, a, "c", Alive)
	untilState(t, b, "c", Alive)
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*node{a, b} {
		untilState(t, n, "c", Suspect, Dead)
		m := untilState(t, n, "c", Dead)
		if m.Meta.Region != "eu" {
			t.Errorf("dead member is %+v, want its region eu to be kept", m)
		}
	}
	again := startNode(t, "c")
	if again.Addr() == c.Addr() {
		t.Skip("the system gave the same port again")
	}
	join(t, again, a)
	for _, n := range []*node{a, b} {
		untilState(t, n, "c", Alive)
		until(t, n, "c", "new address", func(m Member, _ bool) bool { return m.Addr == again.Addr() })
	}
}

func TestNodeThatChangesAddressBeforeItIsDeclaredDeadRejoins(t *testing.T) {
	a, c := startNode(t, "a"), startNode(t, "c")
	join(t, c, a)
	untilState(t, a, "c", Alive)
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	again := startNode(t, "c")
	again.set(func() { again.peers = []string{a.Addr()} })
	join(t, again, a) // Node "a" accepts the new address of the restarted node "c" only after it has declared the old address dead.
	until(t, a, "c", "new address", func(m Member, _ bool) bool { return m.State == Alive && m.Addr == again.Addr() })
}

func TestDuplicateNodeIDIsReported(t *testing.T) {
	a, b, twin := startNode(t, "a"), startNode(t, "b"), startNode(t, "b")
	join(t, b, a)
	untilState(t, a, "b", Alive)
	for range 3 {
		join(t, twin, a)
	}
	poll(t, "log lines about the duplicate node id", func() bool {
		return a.log.count("two addresses use the same node id") == 1 && twin.log.count("another address uses this node's id") == 1
	})
	if m, _ := a.Member("b"); m.Addr != b.Addr() {
		t.Errorf("address of b is %s, want the first: %s", m.Addr, b.Addr())
	}
}

func TestLoneNodeJoinsPeersFromAListThatIncludesItself(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	a.set(func() { a.peers = []string{a.Addr(), b.Addr()} })
	untilState(t, a, "b", Alive)
	untilState(t, b, "a", Alive)
}

func TestGossipListsOnlyNodesThatBelongToTheCluster(t *testing.T) {
	a, b, c := startNode(t, "a"), startNode(t, "b"), startNode(t, "c")
	a.set(func() { a.denied["c"] = true })
	join(t, b, a)
	join(t, c, a)
	join(t, c, b)
	untilState(t, a, "b", Alive)
	untilState(t, c, "a", Alive)
	untilState(t, b, "c", Alive)
	poll(t, "a log line about the non-member", func() bool { return a.log.count("the node is not a member of this cluster") == 1 })
	if m, ok := a.Member("c"); ok || len(a.Members()) != 2 {
		t.Fatalf("node a lists the disallowed node c as %+v, or does not have exactly 2 members", m)
	}
	a.set(func() {
		a.denied["c"] = false
		a.peers = []string{b.Addr(), c.Addr()}
	})
	untilState(t, a, "c", Alive)

	// Make node "b" treat node "a" as removed from the cluster, although "a" is still running.
	b.set(func() { b.denied["a"] = true })
	if _, ok := b.Member("a"); ok || slices.ContainsFunc(b.Members(), func(m Member) bool { return m.ID == "a" }) {
		t.Error("node b still lists a removed node")
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	poll(t, "forgotten", func() bool {
		_, known := b.roster.get("a")
		return !known
	})
}
