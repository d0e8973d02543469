package raftfsm

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func openServerSession(id, holder string, expect uint64) ServerSession {
	return ServerSession{
		ID: id, Agent: "A", User: ann, Upstream: "db", Holder: holder, State: SessionOpen, Time: 1000, ModifyIndex: expect,
		Instance: 7, Region: "eu", Sealed: []byte("sealed"),
	}
}

func putServerSessions(sessions ...ServerSession) *PutServerSessions {
	return &PutServerSessions{Sessions: sessions}
}

func (r *replica) wantHolders(want ...string) {
	r.t.Helper()
	var got []string
	for s := range All[ServerSession](r.Read()) {
		got = append(got, s.ID+"@"+s.Holder)
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("the sessions are %q, want %q", got, want)
	}
}

func TestBatchOfServerSessionsSkipsOnlyTheWritesThatConflict(t *testing.T) {
	r := newReplica(t)
	r.must(putServerSessions(openServerSession("a", "n1", 0)))
	first := r.Applied()
	r.must(putServerSessions(openServerSession("a", "n2", 0), openServerSession("b", "n2", 0), openServerSession("c", "n2", first)))
	r.wantHolders("a@n1", "b@n2")
	r.must(putServerSessions(openServerSession("a", "n3", first)))
	r.wantHolders("a@n3", "b@n2")
	r.must(putServerSessions(ServerSession{ID: "a", Agent: "A", Upstream: "db", Holder: "n3", ModifyIndex: r.Applied()}))
	r.wantHolders("b@n2")

	unsealed := openServerSession("d", "n1", 0)
	unsealed.Sealed = nil
	r.refuses(ErrInvalid, putServerSessions(unsealed))
}

func TestPurgeBoundsTheAgeOfServerSessionsAndEachPartysEndedOnes(t *testing.T) {
	r := newReplica(t)
	lost := func(id, user string) ServerSession {
		return ServerSession{ID: id, Agent: "A", User: user, Upstream: "db", Holder: "n1", State: SessionLost, Time: 1000}
	}
	r.must(putServerSessions(openServerSession("open", "n1", 0), lost("other", ""), lost("oldest", ann)))
	for batch := range maxEndedServerSessions / 250 {
		var command PutServerSessions
		for i := range 250 {
			command.Sessions = append(command.Sessions, lost(fmt.Sprint(batch, "-", i), ann))
		}
		r.must(&command)
	}
	r.must(&Purge{ExpiredBefore: 1000 + (6 * 24 * time.Hour).Milliseconds()})
	for id, want := range map[string]bool{"open": true, "other": true, "oldest": false, "0-0": true} {
		if _, isKept := r.Read().ServerSession(id); isKept != want {
			t.Errorf("the record %s is kept: %t, want %t", id, isKept, want)
		}
	}
	r.must(&Purge{ExpiredBefore: 1001 + (6 * 24 * time.Hour).Milliseconds()})
	r.wantHolders()
}

func TestRestoreKeepsOnlyTheRunningClustersServerSessionsAndErasureDeletesThem(t *testing.T) {
	r := connected(t)
	account := SCIMUser{ID: "ac", IdP: "corp", UserName: "ann", User: ann, Active: true}
	r.must(&PutSCIMUser{SCIMUser: account}, putServerSessions(openServerSession("a", "n1", 0)))
	archive, first := restored(t, snapshotOf(t, r.State)), r.Applied()
	r.must(putServerSessions(openServerSession("a", "n2", first)))
	restoredOver(r, archive).wantHolders("a@n2")

	account.Active = false
	r.must(&PutSCIMUser{Time: 100, SCIMUser: account}, &EraseUser{Time: 150, User: ann})
	r.wantHolders()
	restoredOver(r, archive).wantHolders()
}
