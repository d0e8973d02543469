package raftfsm

import "testing"

func TestRevocationCheckCoversPendingAndCommittedRevocations(t *testing.T) {
	for kind, id := range map[SubjectKind]string{
		RevokeToken: "t2", RevokeAgent: "FinanceAgent", RevokeCredential: "crm:gateway", RevokeUser: ann, RevokeSession: "corp#sid",
	} {
		t.Run(string(kind), func(t *testing.T) {
			r := signedIn(t)
			r.must(token("t2", "FinanceAgent", 2))
			granted := r.Applied()
			revoked := func(since uint64, e PendingSubjects) bool { return r.Read().With(&e).Revoked(kind, id, since) }
			if revoked(granted, nil) || revoked(Now, nil) || revoked(granted, PendingSubjects{{Kind: kind, ID: "another"}: {}}) {
				t.Error("Revoked is true without a revocation of the subject")
			}
			pending := PendingSubjects{{Kind: kind, ID: id}: {}}
			if !revoked(granted, pending) || !revoked(Now, pending) {
				t.Error("Revoked ignores a pending revocation")
			}
			r.must(&Revoke{Revocation: Revocation{ID: "r", Kind: kind, Subject: id}})
			if !revoked(granted, nil) || revoked(Now, nil) {
				t.Error("a committed revocation must cover earlier grants, and not the subject as it is now")
			}
			if revoked(r.Applied()+1, nil) {
				t.Error("the revocation covers a later grant")
			}
		})
	}
	if !signedIn(t).Read().Revoked(RevokeToken, "nobody's", 0) {
		t.Error("Revoked is false for an unknown token, want true")
	}
}
