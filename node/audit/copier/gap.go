package copier

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// stopNoticeDelay is how long a node that has stopped may still pass for alive.
	stopNoticeDelay = 15 * time.Second
	// stoppedPatience is how long a request waits for such a node, which may have started again.
	stoppedPatience = 300 * time.Millisecond
	// lostEndLength is how far a destroyed node's copy may end before its last head.
	lostEndLength = 10 * time.Second
)

// Absence says why a node's records have to come from the copy.
type Absence struct {
	Node string
	Why  error
	// HasEnded is set if the node is known not to have served calls since it last stopped.
	HasEnded bool
}

// AbsenceOfRemoved returns the Absence of a removed node.
func AbsenceOfRemoved(node string) Absence {
	return Absence{Node: node, Why: errors.New("the node was removed from the cluster"), HasEnded: true}
}

// AbsenceOfDown returns the Absence of a member that is down.
func AbsenceOfDown(m cluster.Member) Absence {
	if m.Health == "left" {
		return Absence{Node: m.Record.ID, Why: errors.New("the node has stopped"), HasEnded: true}
	}
	return Absence{Node: m.Record.ID, Why: errors.New("the node is down")}
}

// RemovedBetween returns the removed nodes that were members at some time between since and until. A zero time sets no limit.
func RemovedBetween(view raftfsm.View, since, until time.Time) (absences []Absence) {
	for m := range view.Nodes() {
		if m.Removed() && since.Before(time.UnixMilli(m.ModifyTime)) && (until.IsZero() || time.UnixMilli(m.CreateTime).Before(until)) {
			absences = append(absences, AbsenceOfRemoved(m.ID))
		}
	}
	return absences
}

// Gap returns an error that says which of an absent node's records between two times this node's copy may lack. It returns nil if the
// copy has them all. A zero time sets no limit.
func (c *Copier) Gap(a Absence, since, until time.Time) error {
	extent, err := c.Copies.Of(a.Node).Extent()
	if err != nil {
		return fmt.Errorf("%w, and the copy of its audit log cannot be read: %w", a.Why, err)
	}
	if extent.Until.IsZero() {
		return c.markLostEnd(a.Node, extent, fmt.Errorf("%w, and node %s has no copy of its audit log", a.Why, c.Node))
	}
	var lacks []string
	lacksBeginning := since.Before(extent.Since)
	if lacksBeginning {
		lacks = append(lacks, "those before "+extent.Since.UTC().Format(time.RFC3339))
	}
	if !c.isLastWord(a, extent) && (until.IsZero() || until.After(extent.Until)) {
		lacks = append(lacks, "any after "+extent.Until.UTC().Format(time.RFC3339))
	}
	if len(lacks) == 0 {
		return nil
	}
	gap := fmt.Errorf("%w, and the copy of its audit records on node %s lacks %s", a.Why, c.Node, strings.Join(lacks, " and "))
	if lacksBeginning {
		return gap
	}
	return c.markLostEnd(a.Node, extent, gap)
}

// markLostEnd makes gap an audit.LostEndError if the node is removed, and the copy ends about where the node's reports do.
func (c *Copier) markLostEnd(node string, extent audit.Extent, gap error) error {
	view := c.Cluster.Read()
	m, isKnown := view.Node(node)
	head, hasHead := view.AuditHead(node)
	reachesHead := !hasHead || audit.Chain(head.Chain) == extent.Last || time.UnixMilli(head.Time).Sub(extent.Until) < lostEndLength
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pulls[node]
	hasAllOfVoters := p != nil && p.isDone && p.goal.isRemoved && !extent.Until.IsZero()
	if isKnown && m.Removed() && (reachesHead || hasAllOfVoters) {
		return audit.LostEndError{Err: gap}
	}
	return gap
}

// isLastWord reports whether a copy ends where its node has stopped for the last time. A later head shows that the node has run again.
// A node that does not answer may also have run again while cut off, so its stop counts only while it is recent.
func (c *Copier) isLastWord(a Absence, extent audit.Extent) bool {
	head, ok := c.Cluster.Read().AuditHead(a.Node)
	hasRunAgain := ok && audit.Chain(head.Chain) != extent.Last && time.UnixMilli(head.Time).After(extent.Until)
	isRecent := time.Since(extent.Until).Abs() < stopNoticeDelay
	return (a.HasEnded || isRecent) && extent.IsStopped && !hasRunAgain
}

// Patience returns how long to wait for a member's answer before its copy is used. That is usual, unless the member has just stopped.
func (c *Copier) Patience(node string, usual time.Duration) time.Duration {
	if extent, err := c.Copies.Of(node).Extent(); err == nil && c.isLastWord(Absence{Node: node}, extent) {
		return stoppedPatience
	}
	return usual
}
