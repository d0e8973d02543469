package raftfsm

import "testing"

// A restore must mark the admin token itself as revoked. The revocation of its user is not enough, because the user may be readmitted, and
// old revocations are purged.
func TestRestoreKeepsARevokedUsersAdminTokensRevoked(t *testing.T) {
	leaves := &Revoke{Time: 70, Revocation: Revocation{ID: "left", Kind: RevokeUser, Subject: ann}}
	for name, since := range map[string][]Command{
		"left":           {leaves},
		"left long ago":  {leaves, &Purge{ExpiredBefore: 900, RecordedBefore: 900}},
		"signed in anew": {leaves, loginFlow("login2", "corp"), take("login2", "c2"), session("s2", 2, "login2", "c2")},
	} {
		for _, sameCluster := range []bool{true, false} {
			r := signedIn(t)
			for i, user := range []string{ann, bob} {
				token := AdminToken{ID: "of " + user, Role: "owner", Hash: hashOf(byte(70 + i)), User: user}
				r.must(&PutAdminToken{Token: token, CheckedIndex: r.Applied()})
			}
			archive := snapshotOf(t, r.State)
			// Restore into a new cluster, which will record ann's revocation without ever having seen her admin token.
			if !sameCluster {
				c := founding()
				c.Cluster.ID = "c2"
				r = newReplica(t)
				r.must(c, provider("corp", 0))
			}
			r.must(since...)
			for _, keep := range []bool{true, false} {
				v := restore(t, r, archive, keep).Read()
				if x, ok := v.AdminToken("of " + ann); ok && (x.RevokedIndex == 0 || !v.AdminTokenRevoked(x)) {
					t.Errorf("%s, same cluster %t, keep tokens %t: the revoked user's admin token is valid again: %+v", name, sameCluster, keep, x)
				}
				if x, ok := v.AdminToken("of " + bob); !ok || v.AdminTokenRevoked(x) == (keep || sameCluster) {
					t.Errorf("%s, same cluster %t, keep tokens %t: an active user's admin token = %+v, want it valid if either is true",
						name, sameCluster, keep, x)
				}
			}
		}
	}
}
