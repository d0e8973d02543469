package raftfsm

import "testing"

func TestServingLimitIsOnlyForRemovedNodesAndNeverUndoesAStop(t *testing.T) {
	r := clustered(t)
	until, stopped := ServingLimit{StaleTime: 40, StopTime: 50}, ServingLimit{HasStopped: true}
	r.refuses(ErrNotFound, &PutServingLimit{Node: "node-x", Limit: stopped})
	r.refuses(ErrInvalid, &PutServingLimit{Node: "node-e", Limit: stopped})
	r.must(&RemoveNode{Time: 30, ID: "node-e"})
	for _, step := range []struct{ put, want ServingLimit }{{until, until}, {stopped, stopped}, {until, stopped}} {
		r.must(&PutServingLimit{Node: "node-e", Limit: step.put})
		if n, _ := r.Read().Node("node-e"); n.ServingLimit != step.want || n.ModifyTime != 30 {
			t.Errorf("after %+v, the limit is %+v and the time %d, want %+v and 30", step.put, n.ServingLimit, n.ModifyTime, step.want)
		}
	}
}

func TestRestoreKeepsTheTimeOfANodesRemoval(t *testing.T) {
	archive := clustered(t)
	archive.must(&RemoveNode{Time: 30, ID: "node-e"})
	fresh := newReplica(t)
	fresh.must(founding())
	if n, _ := restore(t, fresh, snapshotOf(t, archive.State), false).Read().Node("node-e"); n.ModifyTime != 30 {
		t.Errorf("the removal has the time %d, want 30", n.ModifyTime)
	}
}
