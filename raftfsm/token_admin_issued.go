package raftfsm

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// issuerRetention is how long an expired admin token is kept while a valid token derives from it. Without a limit, issuing each token with
// its predecessor would leave an ever longer chain. The value is the longest lifetime of an admin token, so a token that links two valid
// ones is never purged.
const issuerRetention = 365 * 24 * time.Hour

// AdminTokensIssuedWith lists the admin tokens that were issued with a token, directly or through others. An issuer precedes its tokens.
func (v View) AdminTokensIssuedWith(id string) (issued []*AdminToken) {
	for issuers := []string{id}; len(issuers) > 0; issuers = issuers[1:] {
		for t := range store.Lookup(v.db, adminTokensByIssuer, issuers[0]) {
			if t.ID != id { // commands do not rule out a cycle
				issued = append(issued, t)
				issuers = append(issuers, t.ID)
			}
		}
	}
	return issued
}

// purgeAdminTokens deletes expired admin tokens, but keeps those from which a valid token derives for issuerRetention. Otherwise a thief
// could use a stolen token to issue a short-lived one, and that to issue a third. Once the middle one was purged, AdminTokensIssuedWith
// could no longer trace the third to the stolen token.
func purgeAdminTokens(tx *txn, expiredBefore int64) int {
	isIssuer := map[string]bool{}
	if tx.view().Has(FeatureAdminTokenTracing) {
		for t := range tx.view().AdminTokens() {
			isValid := t.RevokedIndex == 0 && !t.hasExpiredBefore(expiredBefore)
			for ok := isValid; ok && !isIssuer[t.IssuedBy]; t, ok = tx.view().AdminToken(t.IssuedBy) {
				isIssuer[t.IssuedBy] = true
			}
		}
	}
	return removeAll(tx, tableAdminTokens, func(t *AdminToken) bool {
		if isIssuer[t.ID] {
			return t.hasExpiredBefore(expiredBefore - issuerRetention.Milliseconds())
		}
		return t.hasExpiredBefore(expiredBefore)
	})
}

func (t *AdminToken) hasExpiredBefore(limit int64) bool {
	return t.ExpireTime != 0 && t.ExpireTime < limit
}
