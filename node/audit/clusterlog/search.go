package clusterlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/copier"
)

const (
	// searchTimeout limits the search of one node.
	searchTimeout = 30 * time.Second
	// headerTimeout is how long a node may take to accept a search before its copy is searched instead.
	headerTimeout = 2 * time.Second
)

// peersFor returns the other members that match f, apart from those that have stopped, which are in down.
func (l *Log) peersFor(f audit.Filter) (ids []string, down []copier.Absence) {
	for _, m := range l.cluster.Members() {
		switch id := m.Record.ID; {
		case id == l.node || (f.Node != "" && f.Node != id):
		case m.Health == "left":
			down = append(down, copier.AbsenceOfDown(m))
		default:
			ids = append(ids, id)
		}
	}
	return ids, down
}

// removedFor returns the removed nodes that may have had matching records after since.
func (l *Log) removedFor(f audit.Filter, since time.Time) []copier.Absence {
	return slices.DeleteFunc(copier.RemovedBetween(l.cluster.Read(), since, f.Until), func(a copier.Absence) bool {
		return f.Node != "" && f.Node != a.Node
	})
}

// Search yields the matching records of all nodes. Each node's records come from one source: the node itself, or else this node's copy.
// If some nodes' records are unavailable or incomplete, it yields the rest and then returns an audit.MissingError.
func (l *Log) Search(ctx context.Context, f audit.Filter, yield func(audit.Record) bool) error {
	// The members are listed first, so a node that is removed meanwhile is in both lists instead of neither.
	ids, down := l.peersFor(f)
	removed := slices.DeleteFunc(l.removedFor(f, f.Since), func(a copier.Absence) bool {
		return slices.Contains(ids, a.Node) || slices.ContainsFunc(down, func(d copier.Absence) bool { return d.Node == a.Node })
	})
	missing := audit.MissingError{}
	s := &search{Log: l, filter: f, yield: yield, missing: missing}
	var asked task.WaitGroup
	for _, id := range ids {
		asked.Go(func() { s.searchPeer(ctx, id) })
	}
	asked.Go(func() { // one after the other, because there can be thousands
		for _, a := range slices.Concat(down, removed) {
			s.searchCopy(ctx, a)
		}
	})
	err := l.own.Search(ctx, f, s.take)
	asked.Wait()
	if damaged, ok := errors.AsType[audit.DamagedError](err); ok {
		missing[l.node] = damaged
	} else if err != nil {
		return err
	}
	since := f.Since
	found := f.Page(s.found)
	if f.IsFull(found) {
		since = found[0].Time
	}
	for _, r := range found {
		if !yield(r) {
			break
		}
	}
	s.addGaps(since)
	if len(missing) > 0 {
		return missing
	}
	return nil
}

// search is one call of Log.Search.
type search struct {
	*Log
	filter audit.Filter
	yield  func(audit.Record) bool

	mu        sync.Mutex // protects the following
	found     []audit.Record
	isStopped bool // yield has returned false
	missing   audit.MissingError
	copied    []copier.Absence // the nodes whose records came from a copy
}

// take yields a record, or keeps it for sorting if the filter has a limit.
func (s *search) take(r audit.Record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filter.Limit == 0 {
		s.isStopped = s.isStopped || !s.yield(r)
		return !s.isStopped
	}
	s.found = append(s.found, r)
	return true
}

// searchPeer asks a node, and turns to the copy if the node fails before its first record. After that, records would come twice.
func (s *search) searchPeer(ctx context.Context, node string) {
	asking, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	asking, giveUp := context.WithCancelCause(asking)
	defer giveUp(nil)
	timeout := s.copier.Patience(node, headerTimeout)
	patience := task.AfterFunc(timeout, func() {
		if extent, _ := s.copier.Copies.Of(node).Extent(); !extent.Until.IsZero() { // without a copy, waiting is the best that is left
			giveUp(fmt.Errorf("no response within %s", timeout))
		}
	})
	defer patience.Stop()
	hasYielded := false
	err := s.read(asking, node, readRequest{Filter: s.filter}, func() { patience.Stop() }, func(r audit.Record) bool {
		hasYielded = true
		return s.take(r)
	})
	_, isDamaged := errors.AsType[audit.DamagedError](err)
	switch {
	case err == nil:
		return
	case hasYielded || isDamaged:
		task.Locked(&s.mu, func() { s.missing[node] = err })
	default:
		s.searchCopy(ctx, copier.Absence{Node: node, Why: fmt.Errorf("the node did not answer: %w", cmp.Or(context.Cause(asking), err))})
	}
}

func (s *search) searchCopy(ctx context.Context, a copier.Absence) {
	f := s.filter
	task.Locked(&s.mu, func() {
		s.found = f.Page(s.found)
		if f.IsFull(s.found) { // older records would not be on the page
			f.Since = s.found[0].Time
		}
	})
	err := s.copier.Copies.Of(a.Node).Search(ctx, f, s.take)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copied = append(s.copied, a)
	if err != nil {
		s.missing[a.Node] = err
	}
}

// addGaps adds to missing the nodes that may have had records after since which their source lacks.
func (s *search) addGaps(since time.Time) {
	view := s.cluster.Read()
	isCopied := map[string]bool{}
	for _, a := range s.copied {
		isCopied[a.Node] = true
		if m, ok := view.Node(a.Node); ok && m.Removed() && !since.Before(time.UnixMilli(m.ModifyTime)) {
			continue
		}
		if gap := s.copier.Gap(a, since, s.filter.Until); gap != nil && s.missing[a.Node] == nil {
			s.missing[a.Node] = gap
		}
	}
	for h := range view.AuditHeads() {
		isSearched := h.FormerCluster == "" && !isCopied[h.Node] && (s.filter.Node == "" || s.filter.Node == h.Node)
		if began := time.UnixMilli(h.StartTime).UTC(); isSearched && h.StartTime != 0 && since.Before(began) && s.missing[h.Node] == nil {
			s.missing[h.Node] = fmt.Errorf("records from before %s were deleted after the retention period", began.Format(time.RFC3339))
		}
	}
}
