package cluster

import "math/rand/v2"

// A node takes a snapshot after each interval of the log, whose length is a share of the state. So snapshots cost a fixed multiple of the
// writes, and a restart replays at most one interval.
//
// The node then keeps the log back to its previous snapshot. Another node may have begun to install that one a moment ago, and has a
// whole interval's time before the entries that follow it are deleted.

// logSpan is the size of a run of log entries.
type logSpan struct{ entries, bytes int64 }

// trimPolicy decides when a snapshot is due, and how much of the log stays.
type trimPolicy struct {
	// share is the interval's length as a part of the newest snapshot's size.
	share float64
	// least is the shortest interval, which applies to a small state. Reaching either its entries or its bytes is enough.
	least logSpan
}

// newTrimPolicy returns a policy with a share of about a quarter. The share varies, so that the nodes do not all write their snapshots at
// the same time.
func newTrimPolicy() trimPolicy {
	return trimPolicy{share: 0.225 + 0.05*rand.Float64(), least: logSpan{entries: 8192, bytes: 16 << 20}}
}

// isDue reports whether the entries applied since a snapshot of stateBytes call for the next one.
func (p trimPolicy) isDue(applied logSpan, stateBytes int64) bool {
	return applied.bytes >= p.shareOf(stateBytes) && (applied.bytes >= p.least.bytes || applied.entries >= p.least.entries)
}

// maxKept returns how many bytes of the entries since the previous snapshot may stay after the next. That is all of them, unless the next
// snapshot is long overdue, or the log must reuse its space because the disk is nearly full.
func (p trimPolicy) maxKept(stateBytes int64, isDiskLow bool) int64 {
	interval := max(p.least.bytes, p.shareOf(stateBytes))
	if isDiskLow {
		return interval / 4
	}
	return interval + interval/4
}

func (p trimPolicy) shareOf(stateBytes int64) int64 { return int64(p.share * float64(stateBytes)) }
