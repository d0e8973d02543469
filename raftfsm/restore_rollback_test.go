package raftfsm

import "testing"

func TestRecoveryFromOldDisksInvalidatesTokensUnlessAskedToKeepThem(t *testing.T) {
	const now = 1_000_000
	for _, keep := range []bool{false, true} {
		r := populated(t)
		r.must(token("t2", "FinanceAgent", 2))
		r.must(&PutAdminToken{Token: AdminToken{ID: "rolled", Role: "owner", Hash: [32]byte{77}}})
		r.must(&PutJoinToken{Token: JoinToken{ID: "rolled", Role: RoleEdge, PublicKey: make([]byte, 32), ExpireTime: 2 * now}})
		snap, err := MergeRolledBack(r.State, keep, now)
		if err != nil {
			t.Fatal(err)
		}
		v := restored(t, written(t, snap)).Read()
		admin, _ := v.AdminToken("rolled")
		_, joins := v.JoinToken("rolled")
		if usable(v, "t2") != keep || (admin.RevokedIndex == 0) != keep || joins != keep {
			t.Errorf("valid: gateway token %v, admin token %v, join token %v; want all %v", usable(v, "t2"), admin.RevokedIndex == 0, joins, keep)
		}
		if c, _ := v.Credential("crm:gateway"); c.State != CredentialActive || v.Index() <= r.Applied()+RollbackGap(now) {
			t.Errorf("the static credential is %s and the index %d, want it active and an index beyond the gap", c.State, v.Index())
		}
	}
}
