package raftfsm

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Purge deletes tokens, sessions and daily counts that expired before ExpiredBefore, and revocations recorded before RecordedBefore (Unix
// milliseconds).
type Purge struct {
	ExpiredBefore  int64 `cbor:"1,keyasint"`
	RecordedBefore int64 `cbor:"2,keyasint"`
	// Time is the current time. Flows are deleted a minute after they expire, because anonymous clients can create them. 0 keeps them all.
	// Accounts that are set aside lose their tokens at their deadline.
	Time int64 `cbor:"3,keyasint,omitempty"`
}

func (c *Purge) apply(tx *txn) (any, error) {
	gone := 0
	for _, drop := range []func() (int, error){
		func() (int, error) {
			return removeAll(tx, tableGatewayTokens, func(t *GatewayToken) bool { return t.ExpireTime != 0 && t.ExpireTime < c.ExpiredBefore })
		},
		func() (int, error) {
			return removeAll(tx, tableAdminTokens, func(t *AdminToken) bool { return t.ExpireTime != 0 && t.ExpireTime < c.ExpiredBefore })
		},
		func() (int, error) {
			return removeAll(tx, tableJoinTokens, func(t *JoinToken) bool { return t.ExpireTime < c.ExpiredBefore })
		},
		func() (int, error) {
			return removeAll(tx, tableRevocations, func(r *Revocation) bool { return r.CreateTime < c.RecordedBefore })
		},
	} {
		n, err := drop()
		if err != nil {
			return nil, err
		}
		gone += n
	}
	people, err := c.purgeSessionsAndFlows(tx)
	if err != nil {
		return nil, err
	}
	parts, err := dropExpiredParts(tx, c.Time)
	if err != nil {
		return nil, err
	}
	approvals, err := purgeApprovals(tx, c.Time)
	if err != nil {
		return nil, err
	}
	counts, err := removeAll(tx, tableDailyCounts, func(r *DailyCount) bool { return r.Day.End().UnixMilli() < c.ExpiredBefore })
	if err != nil {
		return nil, err
	}
	accounts, err := dropOverdueAccounts(tx, c.Time)
	if err != nil {
		return nil, err
	}
	blocks, err := purgeBlocksAside(tx, max(c.Time, c.ExpiredBefore)) // the regular purge has no Time
	if err != nil {
		return nil, err
	}
	access, err := c.purgeOAuthRecords(tx)
	return gone + people + parts + approvals + counts + accounts + blocks + access, err
}

// purgeOAuthRecords deletes expired signing keys, authorization codes, single-use values, authorizations and client registrations.
func (c *Purge) purgeOAuthRecords(tx *txn) (count int, err error) {
	dropped := []func() (int, error){
		func() (int, error) {
			return deleteSigningKeys(tx, func(k *SigningKey) bool { return k.ExpireTime < c.ExpiredBefore })
		},
		func() (int, error) {
			return removeAll(tx, tableCodes, func(r *Code) bool { return r.ExpireTime < c.Time-flowGrace })
		},
		func() (int, error) {
			return removeAll(tx, tableUsed, func(r *Used) bool { return r.ExpireTime < c.Time-flowGrace })
		},
		func() (int, error) {
			return removeAll(tx, tableAuthorized, func(r *Authorization) bool { return r.ExpireTime < c.ExpiredBefore })
		},
		func() (int, error) {
			return removeAll(tx, tableClients, func(r *Client) bool { return r.ExpireTime < c.ExpiredBefore })
		},
	}
	for _, drop := range dropped {
		n, err := drop()
		if err != nil {
			return 0, err
		}
		count += n
	}
	return count, nil
}

// removeAll deletes the records of a table that match.
func removeAll[T any](tx *txn, table store.Table[T], wanted func(*T) bool) (int, error) {
	found := matching(tx, table, wanted)
	for _, r := range found {
		if err := remove(tx, table, r); err != nil {
			return 0, err
		}
	}
	return len(found), nil
}

// purgeSessionsAndFlows deletes expired sessions and flows.
func (c *Purge) purgeSessionsAndFlows(tx *txn) (count int, err error) {
	sessions := matching(tx, tableSessions, func(s *Session) bool { return min(s.IdleTime, s.ExpireTime) < c.ExpiredBefore })
	flows := matching(tx, tableFlows, func(f *Flow) bool {
		if f.Kind == FlowConnect && f.Attempt != nil && !f.Done {
			return f.ExpireTime < c.ExpiredBefore // the tokens obtained with its code may still be delivered
		}
		return f.ExpireTime < c.Time-flowGrace
	})
	for _, s := range sessions {
		if err := s.delete(tx); err != nil {
			return 0, fmt.Errorf("end session %s: %w", s.ID, err)
		}
	}
	for _, f := range flows {
		if err := f.delete(tx); err != nil {
			return 0, fmt.Errorf("end flow %s: %w", f.ID, err)
		}
	}
	return len(sessions) + len(flows), nil
}
