package raftfsm

import "testing"

func revocationAt(time int64, kind SubjectKind, subject string) *Revoke {
	return &Revoke{Time: time, Revocation: Revocation{ID: "of " + subject, Kind: kind, Subject: subject}}
}

func TestRevocationCommittedAfterARestoreOverridesAccessGrantedInTheBackup(t *testing.T) {
	const agent = "FinanceAgent"
	for name, c := range map[string]struct {
		subject       Subject
		then          []Command
		needsNewLevel bool
	}{
		"readmitted agent":    {Subject{RevokeAgent, agent}, []Command{&PutAgent{Agent: Agent{Name: agent}, Admit: true}}, false},
		"lifted stop":         {Subject{RevokeUpstream, "crm"}, []Command{&Admit{Kind: RevokeUpstream, Subject: "crm"}}, false},
		"new token":           {Subject{RevokeAgent, agent}, []Command{token("t2", agent, 2)}, true},
		"admitted user":       {Subject{RevokeUser, ann}, []Command{&PutAccess{User: ann}}, true},
		"reconnected account": {Subject{RevokeCredential, annLedger}, connectInNewFlow("again", ann, 3, "other"), true},
	} {
		t.Run(name, func(t *testing.T) {
			archive, r, bootstrap := connected(t), newReplica(t), founding()
			archive.must(revocationAt(90, c.subject.Kind, c.subject.ID))
			archive.must(c.then...)
			bootstrap.Cluster.ID = "new"
			r.must(bootstrap)
			if c.needsNewLevel {
				r.must(&RaiseLevel{Time: 1, Level: Level12})
			}
			delayed := Revocation{ID: "delayed", Kind: c.subject.Kind, Subject: c.subject.ID, OriginIndex: r.Applied()}
			r = restoredOver(r, archive)
			r.must(&Revoke{Time: 300, Revocation: delayed})
			if got, _ := r.Read().Revocation(delayed.ID); got.Superseded {
				t.Error("the revocation is superseded, want it in force")
			}
		})
	}
}

func TestNewerBackupRestoresAnEmergencyStopUnlessItWasLiftedSince(t *testing.T) {
	for liftTime, want := range map[int64]bool{80: true, 100: false} {
		archive, r := populated(t), newCluster(t)
		archive.must(revocationAt(90, RevokeEverything, Everything))
		r.must(revocationAt(70, RevokeEverything, Everything), &Admit{Time: liftTime, Kind: RevokeEverything, Subject: Everything})
		if _, got := restoredOver(r, archive).Read().Stopped("crm"); got != want {
			t.Errorf("imposed at 90 and lifted at %d, stopped: %v, want %v", liftTime, got, want)
		}
	}
}

func TestRestoreKeepsTheTimeAtWhichAnAgentWasRevoked(t *testing.T) {
	for _, name := range []string{"FinanceAgent", AgentInteractive} {
		r := populated(t)
		archive := snapshotOf(t, r.State)
		r.must(revocationAt(90, RevokeAgent, name))
		if a, ok := restore(t, r, archive, true).Read().Agent(name); !ok || a.RevokedTime != 90 {
			t.Errorf("agent %s is %+v, want it revoked at 90", name, a)
		}
	}
}

func TestOlderBackupDoesNotRestoreAnEmergencyStopThatANewerOneLifted(t *testing.T) {
	earlier, later := populated(t), populated(t)
	earlier.must(revocationAt(70, RevokeEverything, Everything))
	later.must(revocationAt(70, RevokeEverything, Everything), &Admit{Time: 80, Kind: RevokeEverything, Subject: Everything})
	if _, isStopped := restoredOver(restoredOver(newCluster(t), later), earlier).Read().Stopped("crm"); isStopped {
		t.Error("the stop is in effect again")
	}
}
