package usage

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// downLifetime is how long the totals of a member that is down are kept after the last query for them.
const downLifetime = 10 * time.Minute

// Absent holds the totals of the nodes that cannot report their own. It counts this voter's copies of their logs.
//
// All removed nodes share one state, which is saved, because an autoscaler can remove thousands. A member that is down will report for
// itself when it returns, so it gets a state of its own, only in memory and only while queries ask for it.
type Absent struct {
	copies       *audit.Copies
	removedSince func(time.Time) []string
	groupsOf     GroupsOf
	logger       *slog.Logger
	wake         chan chan struct{} // see Totals.wake

	mu      sync.RWMutex // protects the following, and the states, which only Run changes
	removed *copyTotals
	down    map[string]*copyTotals
}

// copyTotals counts one or more copies.
type copyTotals struct {
	*state
	counted   map[string]uint64 // the version up to which each node's copy is counted
	isUnsaved bool
	lastAsked time.Time
}

func newCopyTotals(s *state) *copyTotals {
	if s.Copied == nil {
		s.Copied = map[string]audit.Progress{}
	}
	return &copyTotals{state: s, counted: map[string]uint64{}}
}

// NewAbsent returns totals that are empty until Run has loaded them. removedSince lists the nodes that were removed after a time.
func NewAbsent(copies *audit.Copies, removedSince func(time.Time) []string, groupsOf GroupsOf, logger *slog.Logger) *Absent {
	return &Absent{
		copies: copies, removedSince: removedSince, groupsOf: groupsOf, logger: logger, wake: make(chan chan struct{}),
		removed: newCopyTotals(newState(audit.Position{})), down: map[string]*copyTotals{},
	}
}

// Run loads the totals, and keeps them up to date until ctx ends.
func (a *Absent) Run(ctx context.Context) {
	a.load()
	health.ReportJob(ctx, nil)
	keepCounting(ctx, a.wake, a.catchUp, a.save)
}

func (a *Absent) path() string { return filepath.Join(a.copies.Dir(), fileName) }

func (a *Absent) load() {
	s, err := readFile(a.path())
	if err == nil && s.People == nil {
		err = errors.New("the file has no counts per user")
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			a.logger.Warn("the usage totals of removed nodes are counted again from the copies of their audit logs", "reason", err)
		}
		s = newState(audit.Position{})
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.removed = newCopyTotals(s)
}

// forgetOldNodes drops the progress of the nodes that were removed too long ago to be counted again.
func (a *Absent) forgetOldNodes() {
	isRecent := map[string]bool{}
	all := a.removedSince(time.Time{}) // first, so that a node that is removed meanwhile does not pass for an old one
	for _, node := range a.removedSince(Periods()[2].Start(time.Now())) {
		isRecent[node] = true
	}
	for _, node := range all {
		if !isRecent[node] {
			delete(a.removed.Copied, node)
		}
	}
}

func (a *Absent) save() error {
	a.forgetOldNodes()
	task.Locked(&a.mu, func() { a.removed.isUnsaved = a.removed.People.prune(time.Now()) || a.removed.isUnsaved })
	if !a.removed.isUnsaved || !a.copies.HasRoom() {
		return nil
	}
	if err := writeFile(a.path(), a.removed.state); err != nil {
		return err
	}
	a.removed.isUnsaved = false
	return nil
}

func (a *Absent) catchUp(ctx context.Context) (err error) {
	now := time.Now()
	var down map[string]*copyTotals
	task.Locked(&a.mu, func() {
		maps.DeleteFunc(a.down, func(_ string, t *copyTotals) bool { return now.Sub(t.lastAsked) > downLifetime })
		down = maps.Clone(a.down)
	})
	since := Periods()[2].Start(now)
	removed := a.removedSince(since)
	for _, node := range removed {
		err = errors.Join(err, a.count(ctx, a.removed, node, since))
	}
	for node, t := range down {
		err = errors.Join(err, a.count(ctx, t, node, since))
	}
	return err
}

// count adds the new records of one copy to t.
func (a *Absent) count(ctx context.Context, t *copyTotals, node string, since time.Time) error {
	log := a.copies.Of(node)
	version := log.Version()
	if counted, ok := t.counted[node]; ok && counted == version {
		return nil
	}
	progress := t.Copied[node]
	if progress == nil {
		progress = audit.Progress{}
	}
	var e entry
	now := time.Now()
	err := log.ReadNew(ctx, progress, since, func(line []byte) {
		if e.parse(line) {
			a.mu.Lock()
			defer a.mu.Unlock()
			t.count(&e, now)
			t.isUnsaved = true
		}
	})
	if len(progress) > 0 {
		t.Copied[node] = progress
	}
	if err != nil && !audit.IsCorrupt(err) {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	t.counted[node] = version
	if err != nil {
		t.Gap = err.Error()
		t.GapTime = now.Unix()
	}
	return nil
}

// absentReport is the figures of one or more absent nodes.
type absentReport struct {
	Report
	nodes []string // those to which Report.Problem applies
}

// report returns the figures of the removed nodes, and those of the given members. removed lists the nodes that were removed in the period.
func (a *Absent) report(ctx context.Context, q Query, p Period, removed, down []string) []absentReport {
	versions := map[string]uint64{}
	for _, node := range slices.Concat(removed, down) {
		versions[node] = a.copies.Of(node).Version()
	}
	ofDown := make([]*copyTotals, len(down))
	task.Locked(&a.mu, func() {
		for i, node := range down {
			if a.down[node] == nil {
				a.down[node] = newCopyTotals(newState(audit.Position{}))
			}
			ofDown[i] = a.down[node]
			ofDown[i].lastAsked = time.Now()
		}
	})
	if len(versions) > 0 {
		awaitCount(ctx, a.wake)
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	reportOf := func(t *copyTotals, nodes []string) absentReport {
		uncounted := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
			counted, ok := t.counted[node]
			return ok && counted >= versions[node]
		})
		r := absentReport{t.report(q, p, a.groupsOf), nodes}
		if len(uncounted) > 0 {
			r.Problem = "the copy of the node's audit records is still being counted"
			r.nodes = uncounted
		}
		return r
	}
	reports := []absentReport{reportOf(a.removed, removed)}
	for i, node := range down {
		reports = append(reports, reportOf(ofDown[i], []string{node}))
	}
	return reports
}
