package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

func step(c Command, version uint64) Step {
	data, err := Encode(c, RequestID{})
	if err != nil {
		panic(err)
	}
	return Step{Command: data, Version: version}
}

// stage returns a command that uploads one part of a configuration change, to be committed later. The part expires at time 100.
func stage(revision string, number uint64, steps ...Step) *StageChange {
	return &StageChange{Time: 10, Staged: StagedPart{Revision: revision, Number: number, ExpireTime: 100, Part: Part{Steps: steps}}}
}

func commitStaged(parts uint64, time int64) *CommitChange {
	return &CommitChange{Revision: Revision{ID: "rev-1", Time: time}, StagedParts: parts}
}

func revisionIDs(v View) (ids []string) {
	for r := range v.Revisions() {
		ids = append(ids, r.ID)
	}
	return ids
}

func TestStagedConfigChangeIsInvisibleUntilItIsCommitted(t *testing.T) {
	r := populated(t)
	r.must(&PutAgent{Agent: Agent{Name: "Other"}})
	watch := r.Read().WatchPolicies()
	r.must(
		stage("rev-1", 0, step(&PutPolicy{Policy: Policy{Name: "q"}}, 0), step(&DeletePolicy{Name: "p"}, 4)),
		stage("rev-1", 1, step(&DeleteAgent{Name: "FinanceAgent", RevocationID: "a"}, 2),
			step(&DeleteAgent{Name: "Other", RevocationID: "b"}, 8)),
	)
	if _, visible := r.Read().Policy("q"); visible || watch.Fired() {
		t.Fatal("a staged policy is visible before the commit")
	}
	r = restored(t, snapshotOf(t, r.State))
	r.must(commitStaged(2, 20))
	v := r.Read()
	if q, ok := v.Policy("q"); !ok || q.ModifyIndex != v.Index() || count(v.Policies()) != 1 || count(v.Agents()) != 0 || v.HasStagedParts() {
		t.Errorf("got policy %v, %d policies and %d agents, want only q and no staged parts", q, count(v.Policies()), count(v.Agents()))
	}
	if got := count(v.RevocationsAfter(v.Index() - 1)); got != 2 {
		t.Errorf("the commit recorded %d revocations, want one for each of the 2 deleted agents", got)
	}
}

func TestRefusedCommitOfAStagedChangeChangesNothing(t *testing.T) {
	first := stage("rev-1", 0, step(&PutPolicy{Policy: Policy{Name: "q"}}, 0))
	then := func(s Step, more ...Command) []Command {
		return append([]Command{first, stage("rev-1", 1, s)}, more...)
	}
	deletion := step(&DeletePolicy{Name: "p"}, 4)
	hashing := step(&PutRedaction{Redaction: Redaction{Name: "h", HashKey: sealed(99, "k")}}, 0)
	runAttempts(t, populated, []attempt{
		{"complete", then(deletion), commitStaged(2, 20), nil},
		{"missing part", []Command{first}, commitStaged(2, 20), ErrExpired},
		{"expired part", then(deletion), commitStaged(2, 101), ErrExpired},
		{"purged part", then(deletion, &Purge{Time: 101}), commitStaged(2, 20), ErrExpired},
		{"resource changed", then(deletion, &PutPolicy{Policy: Policy{Name: "p"}}), commitStaged(2, 20), ErrConflict},
		{"resource created", then(deletion, &PutPolicy{Policy: Policy{Name: "q"}}), commitStaged(2, 20), ErrConflict},
		{"value sealed with a retired key", then(hashing), commitStaged(2, 20), ErrConflict},
		{"step that is not about a resource", then(step(token("t2", "FinanceAgent", 2), 0)), commitStaged(2, 20), ErrInvalid},
	})
}

func TestStagedChangeIsRefusedIfItsAuthorIsRevokedBeforeTheCommit(t *testing.T) {
	r := populated(t)
	r.must(stage("rev-1", 0, step(&DeletePolicy{Name: "p"}, 4)), &Revoke{Revocation: Revocation{ID: "r2", Kind: RevokeToken, Subject: "a1"}})
	res, err := r.Apply(r.next+1, encodeBy(t, commitStaged(1, 20), "a1"))
	if _, kept := r.Read().Policy("p"); err != nil || !errors.Is(res.Err, ErrAuthorRevoked) || !kept {
		t.Errorf("got the result %v and the error %v, want ErrAuthorRevoked and no change", res.Err, err)
	}
}

func TestUnknownCommandInAStagedChangeStopsTheReplica(t *testing.T) {
	known := step(&DeletePolicy{Name: "p"}, 4)
	later := slices.Clone(known.Command)
	// Byte 1 of an encoded command is its type, and no command has the type 0x7f.
	later[1] = 0x7f
	data := bytes.Replace(encode(t, stage("rev-1", 0, known), RequestID{}), known.Command, later, 1)
	if _, err := newReplica(t).Apply(1, data); !errors.Is(err, format.ErrVersion) {
		t.Errorf("got %v, want format.ErrVersion", err)
	}
}

func TestCommandAppliedToADraftCopyDoesNotChangeTheLiveState(t *testing.T) {
	r := populated(t)
	view := r.Read()
	watch := view.WatchPolicies()
	r.must(&PutAgent{Agent: Agent{Name: "Later"}})
	draft := view.Draft()
	if err := draft.Apply(&DeletePolicy{Name: "p"}); err != nil {
		t.Fatal(err)
	}
	if _, later := draft.Read().Agent("Later"); later || count(draft.Read().Policies()) != 0 {
		t.Error("the draft is not its view with the deletion applied")
	}
	if count(r.Read().Policies()) != 1 || watch.Fired() {
		t.Error("the draft changed the state")
	}
}

func recorded(id string, documentBytes int) *CommitChange {
	edit := Edit{Kind: "Policy", Name: "p", After: make([]byte, documentBytes)}
	return &CommitChange{Revision: Revision{ID: id}, Part: Part{Edits: []Edit{edit}}}
}

func TestConfigHistoryIsBoundedInBytes(t *testing.T) {
	r := newReplica(t)
	const fit = MaxHistoryBytes/MaxPartBytes - 1
	for i := range fit + 3 {
		r.must(recorded(fmt.Sprint(i), MaxPartBytes))
	}
	ids := revisionIDs(r.Read())
	if len(ids) != fit || ids[fit-1] != "3" || count(r.Read().EditsOf("Policy", "p")) != fit {
		t.Errorf("got the revisions %v, want the newest %d with their edits", ids, fit)
	}
}

func TestRestoreKeepsConfigHistoryAndDropsUncommittedChanges(t *testing.T) {
	r := populated(t)
	r.must(recorded("old", 1), stage("rev-1", 0))
	archive := restored(t, snapshotOf(t, r.State))
	r.must(recorded("new", 1))
	for name, c := range map[string]struct {
		current *replica
		want    []string
	}{
		"same cluster":            {r, []string{"restore-11", "new", "old"}},
		"cluster without history": {clustered(t), []string{"restore-15", "old"}},
	} {
		s, err := Merge(c.current.State, archive.State, MergeOptions{Reseal: sameValue})
		if err != nil {
			t.Fatal(err)
		}
		v := restored(t, written(t, s)).Read()
		if got := revisionIDs(v); !slices.Equal(got, c.want) || v.HasStagedParts() || count(v.Edits("old")) != 1 {
			t.Errorf("%s: got the revisions %v, want %v with their edits and no staged parts", name, got, c.want)
		}
	}
}
