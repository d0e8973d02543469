package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestFormerLeaderStopsIfItsBackupRestoreWasNeverCommitted_Long(t *testing.T) {
	for name, c := range map[string]struct {
		level uint16
		want  error
	}{
		"with a mark":       {raftfsm.Level, errRestoreNotCommitted},
		"during an upgrade": {raftfsm.OldestLevel, errLeaderLacksWrites},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.level = c.level
				s.form(3, 1)
				former := s.leader()
				former.dieInRestore(former)
				s.mustPut("after")
				former.doomed = true
				former.start()
				if isMarked := !former.mayCampaign(); isMarked != (c.level == raftfsm.Level) {
					t.Errorf("the data directory is marked at level %d: %v", c.level, isMarked)
				}
				former.stopsWith(c.want)
				s.converge()
			})
		})
	}
}

func TestClusterNeedsRecoveryIfTheLeaderCrashesInARestoreWhileAnotherVoterIsDown(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		former := s.leader()
		except(voters, former)[0].crash()
		former.dieInRestore(former)
		former.start()
		s.remains("there is no leader", 15*time.Second, func() bool { return s.currentLeader() == nil })
		if problems := strings.Join(former.Problems(), "; "); !strings.Contains(problems, "interrupted during a restore") ||
			!strings.Contains(former.leadership.diagnosis.noLeader().Error(), "node recover") {
			t.Errorf("the node says %q, want the interrupted restore and `node recover` as the remedy", problems)
		}
		crashAll(voters...)
		former.recoverAlone()
		if !former.mayCampaign() {
			t.Error("the recovery has left the mark")
		}
	})
}

func TestNodeThatCrashedInARestoreCanLeadAgainIfAMajorityHasTheRestoredState(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		former := s.leader()
		others := except(voters, former)
		others[0].crash()
		former.dieInRestore(others[1])
		former.start() // The former leader has the longest log, so only it can be elected.
		s.converge()
		if !former.mayCampaign() || former.record().Incarnation != 1 {
			t.Errorf("mark %v in incarnation %d, want none in 1", former.data.HistoryMark(), former.record().Incarnation)
		}
	})
}

func TestNodeThatCrashedInARestoreCanLeadAgainIfTheRestoredStateWasNeverStored(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		former, archive := s.leader(), s.saveBackup()
		s.wires.isolate(former.id)
		ended := former.beginRestore(archive)
		s.until("the leader is marked", time.Second, func() bool { return !former.mayCampaign() })
		crashAll(voters...)
		<-ended
		former.start()
		s.until("the mark is removed", 5*time.Second, former.mayCampaign)
	})
}

func TestNodeWithAnInterruptedRestoreDoesNotServeStaleState(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		hour := func(raftfsm.View) time.Duration { return time.Hour }
		s.change = func(c *Config) { c.LongestAllowance, c.ReadyAllowance = hour, hour }
		voters, _ := s.form(3, 0)
		former := s.leader()
		former.dieInRestore(former)
		crashAll(voters...)
		former.start()
		if _, err := former.Freshness().Within(time.Hour); err == nil {
			t.Error("the node serves a restored state that the cluster has not committed")
		}
		former.stop()
		other := except(voters, former)[0]
		other.start()
		if _, err := other.Freshness().Within(time.Hour); err != nil {
			t.Errorf("a voter without a mark does not serve either: %v", err)
		}
	})
}
