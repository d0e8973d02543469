package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	shortestRetry = time.Second
	longestRetry  = 30 * time.Second
	// excerptPause limits how fast one node can have its newest records written, to about 30 MiB a second.
	excerptPause = 30 * time.Millisecond
	// backlogPause is how long a pull waits before it asks again for a turn to copy old records.
	backlogPause = time.Second / backlogRate
	// backlogAge is the age from which records count as old.
	backlogAge = time.Minute
)

// goal is what a pull has to catch up with. Whenever it changes, the sources may have more lines.
type goal struct {
	head      audit.Chain // the last that the node has committed
	isRemoved bool
	voters    []string // the other voters
	requests  int      // see pull.requests
}

func (g goal) equal(other goal) bool {
	return g.head == other.head && g.isRemoved == other.isRemoved && g.requests == other.requests && slices.Equal(g.voters, other.voters)
}

// pull fills the copy of one node's log.
//
// A pull runs until it has all that the node had when the goal was set, or else all that the other voters have. It always takes the newest
// segment that may have more lines, and a new goal interrupts it, so new records overtake the backlog of older segments. They do wait for
// the earlier lines of their own segment. After a failure it starts again with backoff, or as soon as the goal changes.
type pull struct {
	copy *audit.Copy

	// Copier.mu protects these fields.
	goal       goal
	requests   int // counts the times that the node has asked for its log to be copied
	isRunning  bool
	isDone     bool     // the goal is reached
	drained    []string // the voters from which the pull has taken everything since the goal was set
	failures   int
	retryAt    time.Time
	lagsSince  time.Time // since when the copy is known to lack records, or zero
	hasContact bool      // the node itself has answered the last attempt
	problem    error     // why the last attempt failed, or nil
	// leavingVoter is the voter that has asked, since the goal was set, for its copies to be taken.
	leavingVoter string

	// Only the running pull uses these fields.
	listedBy string // the source whose newest segment the copy expects, or ""
	isOld    bool   // the last excerpt had old records, and more follow
}

// setGoal reports whether the pull must start, and if so marks it as running.
func (p *pull) setGoal(g goal, now time.Time) bool {
	if !p.goal.equal(g) {
		p.goal = g
		p.isDone = false
		p.drained = nil
		p.leavingVoter = ""
		p.retryAt = time.Time{}
	}
	if p.isRunning || p.isDone || now.Before(p.retryAt) {
		return false
	}
	p.isRunning = true
	p.lagsSince = cmp.Or(p.lagsSince, now)
	return true
}

var errNewGoal = errors.New("the goal has changed")

// runPull makes one attempt to reach the pull's goal.
func (c *Copier) runPull(ctx context.Context, p *pull) {
	var g goal
	task.Locked(&c.mu, func() { g = p.goal })
	err := task.Run(func() error { return c.reach(ctx, p, g) })
	lags := errors.Is(err, audit.ErrNoRoom) || (err != nil && !c.hasEverything(p, g))

	c.mu.Lock()
	defer c.mu.Unlock()
	p.isRunning = false
	if !lags {
		p.lagsSince = time.Time{}
	}
	p.hasContact = !g.isRemoved && (err == nil || errors.Is(err, errNewGoal))
	isOutdated := !p.goal.equal(g)
	if isOutdated {
		c.scanSoon()
	}
	switch {
	case errors.Is(err, errNewGoal):
		return
	case err == nil:
		p.isDone = !isOutdated
		p.failures = 0
	case !isOutdated:
		p.failures++
		p.retryAt = time.Now().Add(retry.Delay(shortestRetry, longestRetry, p.failures))
	}
	p.problem = err
}

// hasEverything reports whether a copy has all records that are known to exist, although its node cannot confirm that.
func (c *Copier) hasEverything(p *pull, g goal) bool {
	extent, err := p.copy.Extent()
	return err == nil && len(p.copy.Unfinished()) <= 1 && (extent.Last == g.head || extent.IsStopped || g.isRemoved)
}

func (c *Copier) reach(ctx context.Context, p *pull, g goal) error {
	if g.isRemoved {
		if err := c.drainVoters(ctx, p, g); err != nil {
			return err
		}
		return p.copy.Seal()
	}
	// Gossip is not asked whether the node is up: it says "left" while the node hands over its last records.
	err := c.drain(ctx, p, g, p.copy.Node())
	if err != nil && !errors.Is(err, errNewGoal) && !errors.Is(err, audit.ErrNoRoom) {
		_ = c.drainVoters(ctx, p, g) // the node's own failure says more
	}
	return err
}

// drainVoters takes what the other voters have of a log. It fails unless all of them have answered.
func (c *Copier) drainVoters(ctx context.Context, p *pull, g goal) (failure error) {
	select {
	case c.fallbacks <- struct{}{}:
		defer func() { <-c.fallbacks }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	var drained []string
	var leavingVoter string
	task.Locked(&c.mu, func() {
		drained = p.drained
		leavingVoter = p.leavingVoter
	})
	near, far := splitByRegion(c.Cluster.Read(), g.voters, p.copy.Node())
	// A distant voter's copy may lack content, and a line is never replaced. So a voter in the node's region waits for the node instead,
	// unless the node will not return, or the distant copy is about to go.
	if !g.isRemoved && c.sharesRegionWith(p.copy.Node()) {
		far = slices.DeleteFunc(far, func(voter string) bool { return voter != leavingVoter })
	}
	down := c.downMembers()
	for _, voter := range slices.Concat(near, far) {
		if voter == p.copy.Node() || slices.Contains(drained, voter) {
			continue
		}
		if down[voter] {
			failure = cmp.Or(failure, fmt.Errorf("voter %s is down", voter))
			continue
		}
		err := c.drain(ctx, p, g, voter)
		failure = cmp.Or(failure, err)
		task.Locked(&c.mu, func() {
			if err == nil && p.goal.equal(g) {
				p.drained = append(slices.Clip(p.drained), voter)
			}
		})
	}
	return failure
}

func (c *Copier) sharesRegionWith(node string) bool {
	view := c.Cluster.Read()
	return regionOf(view, c.Node) == regionOf(view, node)
}

// splitByRegion separates the voters in a node's region, from whose copies nothing is withheld, from the others.
func splitByRegion(view raftfsm.View, voters []string, node string) (near, far []string) {
	for _, voter := range voters {
		if regionOf(view, voter) == regionOf(view, node) {
			near = append(near, voter)
		} else {
			far = append(far, voter)
		}
	}
	return near, far
}

// drain copies lines from one source until it has no more.
func (c *Copier) drain(ctx context.Context, p *pull, g goal, source string) error {
	exhausted := map[string]bool{} // the unfinished segments of which the source has nothing more
	isFirst := true
	if len(p.copy.Unfinished()) == 0 { // retention has deleted the last segment of an idle node, which has begun another since
		p.listedBy = ""
	}
	for {
		if p.listedBy != source {
			if err := c.list(ctx, p, source); err != nil {
				return err
			}
		}
		ends := p.copy.Unfinished()
		i := slices.IndexFunc(ends, func(end audit.Position) bool { return !exhausted[end.Segment] })
		if i < 0 {
			return nil
		}
		if !isFirst {
			if err := c.awaitTurn(ctx, p, g, i > 0 || p.isOld); err != nil {
				return err
			}
		}
		isFirst = false
		e, err := c.copyExcerpt(ctx, p, source, ends[i])
		if err != nil {
			p.listedBy = "" // listing also repairs a copy whose files somebody has changed
			return err
		}
		exhausted[ends[i].Segment] = !e.HasMore
		p.isOld = e.HasMore && time.Since(e.LastTime()) > backlogAge
		if e.IsFinal && i == 0 {
			p.listedBy = ""
		}
	}
}

func (c *Copier) list(ctx context.Context, p *pull, source string) error {
	names, err := askSource[[]string](ctx, c, source, pathSegments, copyRequest{Node: p.copy.Node()})
	if err == nil {
		err = p.copy.Expect(names)
	}
	if err == nil && source == p.copy.Node() && len(p.copy.Unfinished()) == 0 {
		err = fmt.Errorf("node %s writes to an audit segment that the copy has finished or deleted", source)
	}
	if err == nil {
		p.listedBy = source
	}
	return err
}

func (c *Copier) copyExcerpt(ctx context.Context, p *pull, source string, from audit.Position) (audit.Excerpt, error) {
	if !p.copy.HasRoom() { // do not fetch lines only to drop them
		return audit.Excerpt{}, audit.ErrNoRoom
	}
	e, err := askSource[audit.Excerpt](ctx, c, source, pathExcerpt, copyRequest{Node: p.copy.Node(), From: from})
	if err != nil {
		return e, err
	}
	return e, p.copy.Append(from, e)
}

// awaitTurn paces the excerpts of a pull. It returns errNewGoal if the pull must start again at the newest segment.
func (c *Copier) awaitTurn(ctx context.Context, p *pull, g goal, isBacklog bool) error {
	for pause := excerptPause; ; pause = backlogPause {
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
		var isOutdated bool
		task.Locked(&c.mu, func() { isOutdated = !p.goal.equal(g) })
		if isOutdated {
			return errNewGoal
		}
		if !isBacklog || c.backlog.Allow() {
			return nil
		}
	}
}
