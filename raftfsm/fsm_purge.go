package raftfsm

// Purge deletes tokens, sessions and daily counts that expired before ExpiredBefore, and revocations recorded before RecordedBefore (Unix
// milliseconds).
type Purge struct {
	ExpiredBefore  int64 `cbor:"1,keyasint"`
	RecordedBefore int64 `cbor:"2,keyasint"`
	// Time is the current time. Flows are deleted a minute after they expire, because anonymous clients can create them. 0 keeps them all.
	// Accounts that are set aside lose their tokens at their deadline. The admin tokens of workloads are deleted when they expire.
	Time int64 `cbor:"3,keyasint,omitempty"`
}

func (c *Purge) apply(tx *txn) (any, error) {
	gone := c.purgeTokens(tx)
	gone += removeAll(tx, tableRevocations, func(r *Revocation) bool { return r.CreateTime < c.RecordedBefore })
	gone += c.purgeSessionsAndFlows(tx)
	gone += dropExpiredParts(tx, c.Time)
	gone += purgeApprovals(tx, c.Time)
	gone += removeAll(tx, tableDailyCounts, func(r *DailyCount) bool { return r.Day.End().UnixMilli() < c.ExpiredBefore })
	accounts, err := dropOverdueAccounts(tx, c.Time)
	if err != nil {
		return nil, err
	}
	gone += accounts
	gone += purgeBlocksAside(tx, max(c.Time, c.ExpiredBefore)) // the regular purge has no Time
	gone += purgeDormant(tx, max(c.Time, c.ExpiredBefore))
	gone += purgeCallMarks(tx, max(c.Time, c.ExpiredBefore))
	gone += purgeServerSessions(tx, c.ExpiredBefore)
	gone += purgeSubmissions(tx, c.ExpiredBefore)
	gone += c.purgeOAuthRecords(tx)
	gone += purgeRetiredClients(tx)
	return gone, nil
}

// purgeTokens deletes expired gateway tokens, admin tokens and join tokens.
func (c *Purge) purgeTokens(tx *txn) (count int) {
	count += removeAll(tx, tableGatewayTokens, func(t *GatewayToken) bool { return t.ExpireTime != 0 && t.ExpireTime < c.ExpiredBefore })
	count += c.purgeSpentTokens(tx)
	count += purgeAdminTokens(tx, c.ExpiredBefore)
	count += removeAll(tx, tableJoinTokens, func(t *JoinToken) bool { return t.ExpireTime < c.ExpiredBefore })
	return count
}

// purgeSpentTokens deletes the expired admin tokens of workloads, with the records of their sign-outs. A job signs out after each command,
// so those records would otherwise pile up for a month.
func (c *Purge) purgeSpentTokens(tx *txn) int {
	signOuts := removeAll(tx, tableRevocations, func(r *Revocation) bool {
		t, ok := tx.view().AdminToken(r.Subject)
		return r.SignOut && ok && t.IsSpent(c.Time)
	})
	return signOuts + removeAll(tx, tableAdminTokens, func(t *AdminToken) bool { return t.IsSpent(c.Time) })
}

// purgeOAuthRecords deletes expired signing keys, authorization codes, single-use values, authorizations and client registrations.
func (c *Purge) purgeOAuthRecords(tx *txn) (count int) {
	count += deleteSigningKeys(tx, func(k *SigningKey) bool { return k.ExpireTime < c.ExpiredBefore })
	count += removeAll(tx, tableCodes, func(r *Code) bool { return r.ExpireTime < c.Time-flowGrace })
	count += removeAll(tx, tableUsed, func(r *Used) bool { return r.ExpireTime < c.Time-flowGrace })
	count += removeAll(tx, tableAuthorized, func(r *Authorization) bool { return r.ExpireTime < c.ExpiredBefore })
	count += removeAll(tx, tableClients, func(r *Client) bool { return r.ExpireTime < c.ExpiredBefore })
	return count
}

// purgeSessionsAndFlows deletes expired sessions and flows.
func (c *Purge) purgeSessionsAndFlows(tx *txn) int {
	sessions := matching(tx, tableSessions, func(s *Session) bool { return min(s.IdleTime, s.ExpireTime) < c.ExpiredBefore })
	flows := matching(tx, tableFlows, func(f *Flow) bool {
		if f.Kind == FlowConnect && f.Attempt != nil && !f.Done {
			return f.ExpireTime < c.ExpiredBefore // the tokens obtained with its code may still be delivered
		}
		return f.ExpireTime < c.Time-flowGrace
	})
	for _, s := range sessions {
		s.delete(tx)
	}
	for _, f := range flows {
		f.delete(tx)
	}
	return len(sessions) + len(flows)
}
