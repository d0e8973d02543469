package raftfsm

import "testing"

func TestLookupCacheIsInvalidatedByChanges(t *testing.T) {
	s := newReplica(t)
	var recent LookupCache[Agent]
	find := func(v View) (labels int, ok bool) {
		a, ok := recent.Find(v, "A", View.Agent)
		if !ok {
			return 0, false
		}
		return len(a.Labels), true
	}
	if _, ok := find(s.Read()); ok {
		t.Error("Find returned an agent that does not exist yet")
	}
	s.must(&PutAgent{Agent: Agent{Name: "A"}})
	old := s.Read()
	for range 2 {
		if n, ok := find(old); !ok || n != 0 {
			t.Errorf("Find = %d labels, %v, want 0, true", n, ok)
		}
	}
	s.must(&PutAgent{Agent: Agent{Name: "A", Labels: map[string]string{"a": "b"}}})
	for range 2 { // An older view must still return the old record after a newer view has filled the cache.
		if n, ok := find(s.Read()); !ok || n != 1 {
			t.Errorf("Find after a change = %d labels, %v, want 1, true", n, ok)
		}
		if n, ok := find(old); !ok || n != 0 {
			t.Errorf("Find in the earlier view = %d labels, %v, want 0, true", n, ok)
		}
	}
	s.must(&DeleteAgent{Name: "A", RevocationID: "r"})
	if _, ok := find(s.Read()); ok {
		t.Error("a deleted agent was found")
	}
}
