package copier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	// handOverWait is how long a voter holds a request to pathHandOver while it copies.
	handOverWait = time.Second
	handOverPoll = 10 * time.Millisecond
)

// handOverRequest asks a voter to copy the sender's log up to End. An error means that waiting is of no use.
type handOverRequest struct {
	End audit.Position `cbor:"end"`
	// WithCopies is set by a voter that leaves. The other voter must also take the copies that it cannot get from their nodes.
	WithCopies bool `cbor:"withCopies,omitempty"`
}

type handOverResponse struct {
	// Lack says what the voter is still copying, or is empty.
	Lack string `cbor:"lack,omitempty"`
	// Since is audit.Extent.Since of the finished copy in Unix nanoseconds, or 0. The voter may have deleted older records.
	Since int64 `cbor:"since,omitempty"`
}

// HasKeeper reports whether another node copies this node's log.
func (c *Copier) HasKeeper() bool { return len(c.otherKeepers(c.Cluster.Read())) > 0 }

// HandOver returns once another voter has every record that this node has written so far. If isLeaving, that voter must also have what
// this node's own copies hold. While a voter in this node's region is up, only such a voter counts, because the others may lack recorded
// content. HandOver fails when ctx ends, or as soon as no voter that counts is working on it.
func (c *Copier) HandOver(ctx context.Context, isLeaving bool) error {
	view := c.Cluster.Read()
	q := handOverRequest{End: c.Own.End(), WithCopies: isLeaving && c.keepsCopies(view, c.Node)}
	if _, err := c.Own.Head(); err != nil {
		return fmt.Errorf("sync the audit log: %w", err)
	}
	for {
		down := c.downMembers()
		voters := slices.DeleteFunc(c.otherKeepers(view), func(voter string) bool { return down[voter] })
		if len(voters) == 0 {
			return errors.New("no voter is up to copy the audit log")
		}
		responses, failures := c.askToCopy(ctx, voters, q)
		near, _ := splitByRegion(view, voters, c.Node)
		var problems []string
		var beginnings []int64
		isAnyWorking := false
		for i, voter := range voters {
			if len(near) > 0 && !slices.Contains(near, voter) {
				continue
			}
			if failures[i] != nil {
				problems = append(problems, fmt.Sprintf("%s: %v", voter, failures[i]))
				continue
			}
			if responses[i].Lack == "" {
				beginnings = append(beginnings, responses[i].Since)
				continue
			}
			problems = append(problems, voter+": "+responses[i].Lack)
			isAnyWorking = true
		}
		if len(beginnings) > 0 {
			c.handedOverSince.Store(slices.Min(beginnings))
			return nil
		}
		if deadline, ok := ctx.Deadline(); !isAnyWorking || (ok && time.Until(deadline) < 2*handOverWait) {
			return fmt.Errorf("no voter has a complete copy of the audit log (%s)", strings.Join(problems, "; "))
		}
	}
}

// FindUncopied says which of this node's records no voter had at the last HandOver, or returns nil if there are none.
func (c *Copier) FindUncopied() error {
	if !c.HasKeeper() {
		return errors.New("the node's audit records are only on its disk and in any exports, " +
			"because auditCopies is false or the upgrade is not finished")
	}
	since := c.handedOverSince.Load()
	if since == 0 {
		return nil
	}
	copiedSince := time.Unix(0, since).UTC()
	if oldest, err := c.Own.OldestTime(); err == nil && !oldest.Before(copiedSince) {
		return nil
	}
	return fmt.Errorf("the node's audit records from before %s are only on its disk and in any exports, "+
		"because the voters have deleted their copies", copiedSince.Format(time.RFC3339))
}

// askToCopy waits for all voters, although one would do, so that a search finds the records at each of them.
func (c *Copier) askToCopy(ctx context.Context, voters []string, q handOverRequest) (responses []handOverResponse, failures []error) {
	ctx, cancel := context.WithTimeout(ctx, silenceTimeout)
	defer cancel()
	responses, failures = make([]handOverResponse, len(voters)), make([]error, len(voters))
	var asking task.WaitGroup
	for i, voter := range voters {
		asking.Go(func() {
			responses[i], failures[i] = rpc.Ask[handOverResponse](ctx, c.Transport, protocol(), voter, pathHandOver, q)
		})
	}
	asking.Wait()
	return responses, failures
}

func (c *Copier) serveHandOver(ctx context.Context, from cluster.Peer, q handOverRequest) (r handOverResponse, err error) {
	if !c.keepsCopies(c.Cluster.Read(), c.Node) {
		return r, errors.New("the node keeps no copies")
	}
	c.hurry(from, q)
	ctx, cancel := context.WithTimeout(ctx, handOverWait)
	defer cancel()
	for range retry.Poll(ctx, handOverPoll) {
		r.Lack, err = c.findLack(from, q)
		if r.Lack == "" || err != nil {
			break
		}
	}
	if r.Lack != "" || err != nil {
		return r, err
	}
	extent, err := c.Copies.Of(from.ID).Extent()
	if !extent.Since.IsZero() {
		r.Since = extent.Since.UnixNano()
	}
	return r, err
}

// hurry starts the pulls that a node waits for. It needs no new head, so it also works without a leader.
func (c *Copier) hurry(from cluster.Peer, q handOverRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pullLocked(from.ID).requests++
	if q.WithCopies && from.IsVoter() {
		for _, p := range c.pulls {
			p.retryAt = time.Time{}
			p.leavingVoter = from.ID
		}
	}
	c.scanSoon()
}

// findLack says what a node that goes must still wait for, or returns "".
func (c *Copier) findLack(from cluster.Peer, q handOverRequest) (string, error) {
	own := c.Copies.Of(from.ID)
	ends := own.Unfinished()
	isComplete := len(ends) == 1 && !ends[0].Before(q.End)
	if !isComplete && !own.HasRoom() {
		return "", audit.ErrNoRoom
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch p := c.pullLocked(from.ID); {
	case !isComplete && !c.isRunning:
		return "", errors.New("the node is starting or stopping")
	case !isComplete && p.problem != nil:
		return "copying fails: " + p.problem.Error(), nil
	case !isComplete:
		return "still copying", nil
	case !q.WithCopies || !from.IsVoter():
		return "", nil
	}
	for m := range c.Cluster.Read().Nodes() {
		if m.ID == c.Node || m.ID == from.ID {
			continue
		}
		p := c.pullLocked(m.ID)
		isAtSource := !m.Removed() && p.hasContact // the node itself still has its records
		isSettled := p.isDone && p.goal.isRemoved
		if !isSettled && !isAtSource && !slices.Contains(p.drained, from.ID) {
			return "still copying the log of node " + m.ID, nil
		}
	}
	return "", nil
}
