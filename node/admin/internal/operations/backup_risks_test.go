package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDoctorReportsMissingBackups(t *testing.T) {
	const never = -1000 * day
	// In each case, time starts when a user connects an upstream account. `level` is the time of the cluster's upgrade, `saved` is the time
	// of the backup, and `now` is the time of the check.
	for name, c := range map[string]struct {
		noAccount         bool
		level, saved, now time.Duration
		want              string
	}{
		"never saved":     {saved: never, now: 3 * day, want: "no backup is recorded"},
		"an old backup":   {saved: day, now: 3*day + time.Hour, want: "the last backup was saved at"},
		"a recent backup": {saved: day, now: 3*day - time.Hour},
		"a wrong clock":   {saved: 30 * day, now: 5 * day, want: "the last backup was saved at"},
		"no account":      {noAccount: true, saved: never, now: 30 * day},
		"a new account":   {level: -30 * day, saved: never, now: day},
		"just upgraded":   {level: 29 * day, saved: never, now: 30 * day},
		"not upgraded":    {level: never, saved: never, now: 30 * day},
	} {
		t.Run(name, func(t *testing.T) {
			s := newState(t, raftfsm.OldestLevel)
			if !c.noAccount {
				s.connect()
			}
			start := s.now
			for account := range s.Read().CredentialsAt("u") {
				start = time.UnixMilli(account.CreateTime)
			}
			if c.level != never {
				s.Must(&raftfsm.RaiseLevel{Time: start.Add(c.level).UnixMilli(), Level: raftfsm.Level12})
			}
			if c.saved != never {
				s.Must(&raftfsm.RecordBackup{Time: start.Add(c.saved).UnixMilli()})
			}
			wantRisk(t, backupRisks(s.Read(), start.Add(c.now)), c.want)
		})
	}
}

func TestDoctorsAdviceAfterDisasterRecoveryDependsOnWhetherTheUpgradeIsFinished(t *testing.T) {
	s := newState(t, raftfsm.OldestLevel)
	s.connect()
	s.Must(&raftfsm.Barrier{Recovered: s.Read().Index()})
	for _, want := range []string{"needs the upgrade", "or have an owner try"} {
		if risks := disasterRisks(s.Read(), s.now); len(risks) != 1 || !strings.Contains(risks[0].Remedy, want) {
			t.Errorf("risks = %+v, want the remedy %q", risks, want)
		}
		s.Must(&raftfsm.RaiseLevel{Time: s.now.UnixMilli(), Level: raftfsm.Level12})
	}
}

func wantRisk(t *testing.T, risks []wire.Risk, want string) {
	t.Helper()
	if (want == "" && len(risks) > 0) || (want != "" && (len(risks) != 1 || !strings.Contains(risks[0].Message, want))) {
		t.Errorf("risks = %+v, want %q", risks, want)
	}
}

func TestDoctorWarnsForAWeekThatARemovedNodesKeyCannotDecryptNewBackups(t *testing.T) {
	s := newState(t, raftfsm.Level)
	s.Must(&raftfsm.PutBackupKey{Key: raftfsm.BackupKey{Node: "n1", KEK: "1f", PublicKey: []byte("public"), Proof: []byte("proof")}})
	s.Must(&raftfsm.RemoveNode{Time: s.now.UnixMilli(), ID: "n1"})
	// No risk is expected yet, because the cluster has never been backed up and has no data that needs a backup.
	wantRisk(t, backupRisks(s.Read(), s.now), "")
	s.Must(&raftfsm.RecordBackup{Time: s.now.UnixMilli()})
	wantRisk(t, backupRisks(s.Read(), s.now.Add(6*day)), "1f of node n1 opens no new backup")
	wantRisk(t, backupRisks(s.Read(), s.now.Add(8*day)), "")
}
