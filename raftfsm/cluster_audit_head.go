package raftfsm

import (
	"cmp"
	"crypto/sha256"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// AuditHead is the latest position in a node's audit log that the node has reported to the cluster.
type AuditHead struct {
	Node string `cbor:"1,keyasint" json:"Node"`
	// Chain is the hash of the last record, which covers all earlier records.
	Chain []byte `cbor:"2,keyasint" json:"Chain"`
	Time  int64  `cbor:"3,keyasint" json:"Time"` // Unix milliseconds
	// Start is the hash of the last record that retention deleted, or empty if none was deleted. StartTime is the time from which records are
	// retained, in Unix milliseconds.
	Start     []byte `cbor:"4,keyasint,omitempty" json:"Start"`
	StartTime int64  `cbor:"5,keyasint,omitempty" json:"StartTime"`
	// Past holds earlier heads, oldest first. The audit log must contain them too, unless retention has deleted their records, since an
	// attacker who rewrites it can report a new head.
	Past []PastHead `cbor:"6,keyasint,omitempty" json:"Past"`
	// Youngest is the deletion that took the youngest records. Only the node knows its retention, so an auditor must judge it.
	Youngest AuditDeletion `cbor:"7,keyasint,omitzero" json:"-" since:"10"`
	// FormerCluster is the id of the node's cluster if the head came with the backup of another cluster. A node of this cluster may have
	// the same name, but has a log of its own.
	FormerCluster string `cbor:"8,keyasint,omitempty" json:"-" since:"12"`
}

func (h *AuditHead) id() string {
	if h.FormerCluster == "" {
		return h.Node
	}
	return h.Node + "/" + h.FormerCluster
}

// AuditDeletion says that, at the leader's Time, a node had deleted its audit records older than Before. Both are Unix milliseconds.
type AuditDeletion struct {
	Time   int64 `cbor:"1,keyasint"`
	Before int64 `cbor:"2,keyasint"`
}

// YoungestDeletion returns the deletion that took the youngest records, or zero if the node has reported none.
func (h *AuditHead) YoungestDeletion() AuditDeletion {
	if h.StartTime != 0 && (h.Youngest.Time == 0 || h.Time-h.StartTime < h.Youngest.Time-h.Youngest.Before) {
		return AuditDeletion{Time: h.Time, Before: h.StartTime}
	}
	return h.Youngest
}

// PastHead is the head of an audit log at an earlier time, in Unix milliseconds.
type PastHead struct {
	Chain []byte `cbor:"1,keyasint" json:"Chain"`
	Time  int64  `cbor:"2,keyasint" json:"Time"`
	// Broken is set if the node has reported that its log does not continue from this head.
	Broken bool `cbor:"3,keyasint,omitempty" json:"-" since:"10"`
}

// PutAuditHead records the current head of a node's audit log.
type PutAuditHead struct {
	Head AuditHead `cbor:"1,keyasint"`
	// Broken means that the audit log does not continue from the stored head. That head is then kept in Past.
	Broken bool `cbor:"2,keyasint,omitempty"`
	// KeepsPast selects keptHeads, which no report can shorten. Without it, the command has the effect that it had at level 9.
	KeepsPast bool `cbor:"3,keyasint,omitempty" since:"10"`
}

func (c *PutAuditHead) apply(tx *txn) (any, error) {
	if len(c.Head.Chain) != sha256.Size || (len(c.Head.Start) != 0 && len(c.Head.Start) != sha256.Size) || c.Head.FormerCluster != "" {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableNodes, c.Head.Node); !ok {
		return nil, ErrNotFound
	}
	c.Head.Past = nil
	if old, ok := store.Get(tx.db, tableAuditHeads, c.Head.Node); ok {
		if old.StartTime > c.Head.StartTime {
			c.Head.Start, c.Head.StartTime = old.Start, old.StartTime // the start never moves back: deleted records do not return
		}
		if c.KeepsPast {
			c.Head.Past = keptHeads(old, c.Head.Time, c.Broken)
			c.Head.Youngest = old.YoungestDeletion()
		} else {
			c.Head.Past = pastHeads(old, &c.Head, c.Broken)
		}
	}
	put(tx, tableAuditHeads, &c.Head)
	return nil, nil
}

const (
	pastHeadEvery = 24 * 60 * 60 * 1000 // milliseconds
	// pastHeadSlack allows for a head being reported shortly after its record was written: retention may already have deleted that record.
	pastHeadSlack = 60 * 1000
	maxPastHeads  = 4000
)

const (
	hourMillis = 60 * 60 * 1000
	// hourlyHeadsFor is how long the last head of each hour is kept. After that, only the last of each day (UTC) remains.
	hourlyHeadsFor = 7 * pastHeadEvery
	// maxBrokenHeads keeps a node from displacing other heads by reporting breaks. One is enough to make verification fail.
	maxBrokenHeads = 16
)

// keptHeads returns the earlier heads of a log whose head old is replaced at the time now. Which of them remain depends only on the
// leader's clock.
func keptHeads(old *AuditHead, now int64, broken bool) (kept []PastHead) {
	heads := append(slices.Clip(old.Past), PastHead{Chain: old.Chain, Time: old.Time, Broken: broken})
	breaks := 0
	for i, h := range heads {
		period := int64(hourMillis)
		replacedAt := now
		if now-h.Time > hourlyHeadsFor {
			period = pastHeadEvery
		}
		if i+1 < len(heads) {
			replacedAt = heads[i+1].Time
		}
		if h.Broken {
			breaks++
		}
		if i == 0 || h.Time/period != replacedAt/period || (h.Broken && breaks <= maxBrokenHeads) {
			kept = append(kept, h)
		}
	}
	return kept[max(0, len(kept)-maxPastHeads):]
}

// pastHeads is keptHeads at level 9: one head per day and one for each break, but none from before the start that the node claims.
func pastHeads(old, next *AuditHead, broken bool) []PastHead {
	past := slices.DeleteFunc(slices.Clone(old.Past), func(h PastHead) bool { return h.Time < next.StartTime+pastHeadSlack })
	if newest := len(past) - 1; broken || newest < 0 || old.Time-past[newest].Time >= pastHeadEvery {
		if old.Time >= next.StartTime+pastHeadSlack {
			past = append(past, PastHead{Chain: old.Chain, Time: old.Time})
		}
	}
	return past[max(0, len(past)-maxPastHeads):]
}

// AuditHead finds the head that a node of this cluster has reported.
func (v View) AuditHead(node string) (*AuditHead, bool) {
	return store.Get(v.db, tableAuditHeads, node)
}

// AuditHeads lists the reported audit heads, including those of former clusters, ordered by node.
func (v View) AuditHeads() iter.Seq[*AuditHead] { return store.All(v.db, tableAuditHeads) }

// WatchAuditHeads fires when a node reports a head.
func (v View) WatchAuditHeads() Watch { return watchTable(v, tableAuditHeads) }

// auditHeads merges the audit heads of both states, by cluster and node. The current state wins for this cluster's nodes, and the later
// report for others. Without FeatureAuditHeadsByCluster a head cannot name its cluster, so the archive's nodes count as this cluster's.
func (m *merge) auditHeads() error {
	here, _ := m.current.Cluster()
	there, _ := m.archive.Cluster()
	putAll(m.tx, tableAuditHeads, m.current.AuditHeads())
	for h := range m.archive.AuditHeads() {
		next := *h
		switch cluster := cmp.Or(h.FormerCluster, there.ID); {
		case cluster == here.ID:
			next.FormerCluster = ""
		case m.current.Has(FeatureAuditHeadsByCluster):
			next.FormerCluster = cluster
		}
		if known, ok := store.Get(m.tx.db, tableAuditHeads, next.id()); !ok || (next.FormerCluster != "" && next.Time > known.Time) {
			put(m.tx, tableAuditHeads, &next)
		}
	}
	return nil
}
