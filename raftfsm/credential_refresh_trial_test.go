package raftfsm

import (
	"errors"
	"strings"
	"testing"
)

// newCluster returns the state of an empty cluster with a new id, as an operator would bootstrap it after losing all nodes.
func newCluster(t testing.TB) *replica {
	r, bootstrap := newReplica(t), founding()
	bootstrap.Cluster.ID = "new"
	r.must(bootstrap, &RaiseLevel{Time: 1, Level: Level12})
	return r
}

// wouldSendToken reports whether a refresh that began now would be allowed to send the credential's single-use refresh token.
func wouldSendToken(v View, id string) bool {
	c, ok := v.Credential(id)
	if !ok || len(c.RefreshHash) == 0 || !c.mayBegin(&BeginRefresh{}) {
		return false
	}
	begun := *c
	begun.Attempt = &Attempt{BeginIndex: v.index + 1}
	return v.MaySendSingleUse(&begun)
}

func ownersChoice(v View) *TryRefreshTokens {
	c, _ := v.Cluster()
	return &TryRefreshTokens{Time: 300, Incarnation: c.Incarnation, RecoveredIndex: c.RecoveredIndex}
}

func TestPossiblySpentRefreshTokenIsSentOnlyWithAnOwnersConsent(t *testing.T) {
	for steps, want := range map[string]bool{
		"restore":                                        true,
		"begin restore":                                  false,
		"begin restore renewed":                          true,
		"begin uncertain restore":                        false,
		"begin uncertain restore choose":                 false,
		"begin save renewed restore":                     true,
		"lose restore":                                   false,
		"lose restore restore":                           false,
		"lose choose restore":                            false,
		"begin save lose restore renewed":                false,
		"lose restore choose":                            true,
		"lose restore begin uncertain choose":            true,
		"lose restore begin choose uncertain":            true,
		"lose restore choose begin kept":                 true,
		"lose restore choose begin uncertain":            false,
		"lose restore choose begin uncertain choose":     false,
		"lose restore choose restore":                    false,
		"lose restore choose recover":                    false,
		"lose restore choose rollback":                   false,
		"lose restore choose save lose restore":          false,
		"lose restore choose begin renewed restore":      true,
		"lose restore choose begin restore renewed":      true,
		"lose restore choose begin renewed recover":      false,
		"lose restore choose begin ended restore choose": false,
		"rollback":                          false,
		"rollback restore":                  false,
		"rollback choose":                   true,
		"begin rollback renewed":            false,
		"begin renewed save rewind restore": false,
		"recover":                           false,
		"recover restore":                   false,
		"recover choose":                    true,
		"recover choose recover":            false,
		"recover choose recover choose":     true,
		"begin recover renewed":             false,
		"begin recover renewed choose":      true,
	} {
		t.Run(steps, func(t *testing.T) {
			r := connected(t)
			r.must(&RaiseLevel{Time: 1, Level: Level12})
			archive := snapshotOf(t, r.State)
			first := archive
			for step := range strings.FieldsSeq(steps) {
				switch step {
				case "save":
					archive = snapshotOf(t, r.State)
				case "lose":
					r = newCluster(t)
				case "rewind":
					// Go back to an earlier snapshot without recording a recovery, as if the nodes were started from old disks.
					r = restored(t, first)
				case "restore":
					r = restore(t, r, archive, true)
				case "rollback":
					r = rolledBack(r)
				case "recover":
					r.must(&Barrier{Recovered: r.Applied()})
				case "choose":
					r.must(ownersChoice(r.Read()))
				case "begin":
					r.must(begin("a1"))
				default:
					if err := r.do(complete("a1", RefreshOutcome(step))); err != nil && !errors.Is(err, ErrConflict) {
						t.Fatal(err)
					}
				}
			}
			if got := wouldSendToken(r.Read(), annLedger); got != want {
				t.Errorf("the token of %q may be sent: %v, want %v", summaryOf(r.Read(), annLedger), got, want)
			}
		})
	}
}

func rolledBack(r *replica) *replica {
	r.t.Helper()
	s, err := MergeRolledBack(r.State, true, 1000)
	if err != nil {
		r.t.Fatal(err)
	}
	return restored(r.t, written(r.t, s))
}

func TestRefreshTokenFromABackupIsTriedOnlyOnce(t *testing.T) {
	r := restoredOver(newCluster(t), connected(t))
	r.must(ownersChoice(r.Read()))
	if c, _ := r.Read().Credential(annLedger); c.RefreshTime != c.ExpireTime {
		t.Errorf("the trial is due at %d, want the expiry, %d", c.RefreshTime, c.ExpireTime)
	}
	r.must(begin("a1"), complete("a1", RefreshUncertain), again("a2"))
	if c, _ := r.Read().Credential(annLedger); r.Read().MaySendSingleUse(c) {
		t.Error("the token may be sent again after its trial")
	}
}

func TestConsentToSendPossiblyUsedRefreshTokensIsRefusedIfItPredatesARecovery(t *testing.T) {
	r := connected(t)
	choice := ownersChoice(r.Read())
	rolledBack(r).refuses(ErrConflict, choice)
	r.must(&Barrier{Recovered: r.Applied()})
	r.refuses(ErrConflict, choice)
}

func TestRefreshTokenFromANodesDiskCountsAsPossiblyUsedAfterAClusterRecovery(t *testing.T) {
	r := connected(t)
	steps := connectInNewFlow("late", bob, 1, "bob's")
	r.must(&RaiseLevel{Time: 1, Level: Level12}, steps[0], steps[1])
	r.must(&Barrier{Recovered: r.Applied()}, steps[2])
	if wouldSendToken(r.Read(), bobLedger) {
		t.Error("a token that the lost voters may have received can be sent")
	}
}
