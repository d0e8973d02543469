package raftfsm

import "testing"

// notesKey returns a shared credential of the upstream "notes". sameSince is 0 for a new value.
func notesKey(subject string, generation, sameSince uint64) *Credential {
	return &Credential{
		ID: CredentialID("notes", subject), Upstream: "notes", Subject: subject, Grant: GrantStatic, State: CredentialActive,
		Generation: generation, FirstGeneration: sameSince, Sealed: regional("s"),
	}
}

func putNotes(u Upstream) *PutUpstream {
	u.Name = "notes"
	u.URL = "https://notes.example"
	return &PutUpstream{Upstream: u}
}

func putNotesKey(generation, sameSince uint64) *PutUpstream {
	c := putNotes(Upstream{Grant: GrantStatic})
	c.Credential = notesKey(SubjectGateway, generation, sameSince)
	return c
}

func foundedAt(t *testing.T, level uint16) *replica {
	r := newReplica(t)
	first := founding()
	first.Node.Level = level
	r.must(first, NewRaiseLevel(1, level))
	return r
}

func (r *replica) notesAfter(mark AccountMark) AccountChange {
	u, _ := r.Read().Upstream("notes")
	return r.Read().AccountAfter(mark, u, "")
}

func TestAccountAfterFollowsASharedKeyBeforeAndAfterTheUpgrade(t *testing.T) {
	revoke := &Revoke{Revocation: Revocation{ID: "r", Kind: RevokeCredential, Subject: "notes:gateway"}}
	for name, test := range map[string]struct {
		commands []Command
		want     AccountChange
	}{
		"the same key":           {[]Command{putNotesKey(2, 1), putNotesKey(3, 1)}, AccountKept},
		"another key":            {[]Command{putNotesKey(2, 0)}, AccountReplaced},
		"another key, then edit": {[]Command{putNotesKey(2, 0), putNotesKey(3, 2)}, AccountReplaced},
		"no key":                 {[]Command{putNotes(Upstream{Grant: GrantNone})}, AccountReplaced},
		"revoked":                {[]Command{revoke, putNotesKey(3, 0)}, AccountWithdrawn},
		"created again":          {[]Command{&DeleteUpstream{Name: "notes"}, putNotesKey(1, 0)}, AccountWithdrawn},
	} {
		// After the upgrade, the index alone must do, because the session ids of 0.7.0 have no generation.
		for level, generation := range map[uint16]uint64{FeatureSessionsFollowKeys.Level() - 1: 1, FeatureSessionsFollowKeys.Level(): 0} {
			r := foundedAt(t, level)
			r.must(putNotesKey(1, 0))
			mark := AccountMark{r.Read().Index(), generation}
			r.must(test.commands...)
			if got := r.notesAfter(mark); got != test.want {
				t.Errorf("%s at level %d: AccountAfter = %d, want %d", name, level, got, test.want)
			}
			if c, _ := r.Read().Credential("notes:gateway"); c.AccountIndex != 0 && !r.Read().Has(FeatureSessionsFollowKeys) {
				t.Errorf("%s at level %d: AccountIndex = %d, which older nodes cannot read", name, level, c.AccountIndex)
			}
		}
	}
}

func TestNodeThatLagsKeepsTheSessionOfANewerKey(t *testing.T) {
	r := foundedAt(t, Level)
	r.must(putNotesKey(1, 0))
	if got := r.notesAfter(AccountMark{r.Read().Index() + 1, 2}); got != AccountKept {
		t.Errorf("AccountAfter = %d, want AccountKept", got)
	}
}

func TestRestoreReplacesAKeyOnlyIfItBringsBackAnother(t *testing.T) {
	for sameSince, want := range map[uint64]AccountChange{0: AccountReplaced, 1: AccountKept} {
		r := foundedAt(t, Level)
		r.must(putNotesKey(1, 0))
		archive := snapshotOf(t, r.State)
		r.must(putNotesKey(2, sameSince))
		mark := AccountMark{r.Read().Index(), 2}
		if got := restore(t, r, archive, true).notesAfter(mark); got != want {
			t.Errorf("AccountAfter = %d, want %d", got, want)
		}
	}
}
