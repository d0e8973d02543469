//go:build faults

package faults

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Call is one tool call. Its arguments carry a unique name, which the upstream records.
type Call struct {
	ID    string
	Token string // Token is the id of the gateway token that the call uses.
	Node  int
	Start time.Duration
	// RepeatOf is the ID of the call that this one repeats, if any.
	RepeatOf string
}

// Revocation is what the revoking client knows about a token's revocation. A zero time means that the event did not happen.
type Revocation struct {
	Token string
	// Confirmed is when `revoke --wait` had exited with success: every node refuses the token from then on.
	Confirmed time.Duration
	// Refusing maps each node to the time at which the revoke command first reported that the node refuses the token. That can be before the
	// revocation is committed.
	Refusing map[int]time.Duration
	// Stops is when the nodes that have missed the revocation must stop serving calls, according to the revoke command's output.
	Stops time.Duration
	// Committed is when the test learned that the revocation was committed. No node may accept the token more than --max-staleness later.
	Committed time.Duration
	Wall      time.Time // Wall is the same moment as the field Committed, as a wall-clock time for comparison with audit records.
}

// Use is a call that a node has forwarded, according to its audit log.
type Use struct {
	Node  int
	Token string
	ID    string // ID identifies the audit record.
	// Time is when the audit record was written. Staleness is the age of the node's replicated state just before it forwarded the call.
	Time      time.Time
	Staleness time.Duration
}

// Oracle checks that revoked tokens are refused, and that calls run at most once. It relies on what reached the upstream.
type Oracle struct {
	mu       sync.Mutex
	calls    map[string]Call
	arrivals map[string]time.Duration
	streamed map[string]time.Duration // streamed has, for each call, the sending time of the last event that the caller received.
	endings  map[string]*Revocation

	runs         map[string]int
	safeToRepeat map[string]string // safeToRepeat has the failed calls whose error did not warn that the call may have run.
	warned       int               // warned counts the failed calls whose error warned that the call may have run.
}

// NewOracle returns an empty Oracle.
func NewOracle() *Oracle {
	return &Oracle{
		calls: map[string]Call{}, arrivals: map[string]time.Duration{}, streamed: map[string]time.Duration{}, endings: map[string]*Revocation{},
		runs: map[string]int{}, safeToRepeat: map[string]string{},
	}
}

// Called records a tool call just before the client sends it.
func (o *Oracle) Called(c Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.calls[c.ID] = c
}

// Arrived notes that a call reached the upstream.
func (o *Oracle) Arrived(id string, at time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runs[id]++
	if o.runs[id] == 1 {
		o.arrivals[id] = at
	}
}

// Received records that a call's client received a streamed event. The parameter sent is when the upstream sent that event.
func (o *Oracle) Received(id string, sent time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.streamed[id] = max(o.streamed[id], sent)
}

// UpdateRevocation passes the record of a token's revocation to the function note, which may change it. It creates the record if necessary.
func (o *Oracle) UpdateRevocation(token string, note func(*Revocation)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.endings[token] == nil {
		o.endings[token] = &Revocation{Token: token, Refusing: map[int]time.Duration{}}
	}
	note(o.endings[token])
}

// Revocations lists the known revocations of tokens.
func (o *Oracle) Revocations() []Revocation {
	o.mu.Lock()
	defer o.mu.Unlock()
	var all []Revocation
	for _, e := range o.endings {
		all = append(all, *e)
	}
	slices.SortFunc(all, func(a, b Revocation) int { return cmp.Compare(a.Token, b.Token) })
	return all
}

// Counts returns how many calls were made, and how many of them reached the upstream.
func (o *Oracle) Counts() (calls, arrived int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.calls), len(o.arrivals)
}

// streamGrace is the tolerance for open streams: a client may still receive events that the upstream sent up to this long after the
// revocation of its token was confirmed.
const streamGrace = time.Second

// Violations lists the calls and streams that were served although their token was revoked. A call counts only if it started after the
// revocation had to be in effect, because an earlier call may have been authorized in time.
func (o *Oracle) Violations(maxStaleness time.Duration) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	var wrong []string
	for id, c := range o.calls {
		e := o.endings[c.Token]
		if e == nil {
			continue
		}
		if sent, ok := o.streamed[id]; ok && e.Confirmed > 0 && sent > e.Confirmed+streamGrace {
			wrong = append(wrong, fmt.Sprintf("stream %s with token %s through node %d: "+
				"it received what was sent at %.3fs, the revocation was confirmed at %.3fs", id, c.Token, c.Node, sent.Seconds(),
				e.Confirmed.Seconds()))
		}
		at, arrived := o.arrivals[id]
		if !arrived {
			continue
		}
		what := fmt.Sprintf(
			"call %s with token %s through node %d began at %.3fs and reached the upstream at %.3fs", id, c.Token, c.Node, c.Start.Seconds(),
			at.Seconds(),
		)
		refusing, ok := e.Refusing[c.Node]
		switch {
		case e.Confirmed > 0 && c.Start > e.Confirmed:
			wrong = append(wrong, fmt.Sprintf("%s: the revocation was confirmed at %.3fs", what, e.Confirmed.Seconds()))
		case ok && c.Start > refusing:
			wrong = append(wrong, fmt.Sprintf("%s: that node was said at %.3fs to refuse it from then on", what, refusing.Seconds()))
		case e.Stops > 0 && c.Start > e.Stops:
			wrong = append(wrong, fmt.Sprintf("%s: all nodes were said to stop by %.3fs", what, e.Stops.Seconds()))
		case e.Committed > 0 && c.Start > e.Committed+maxStaleness:
			wrong = append(
				wrong, fmt.Sprintf("%s: the revocation was committed by %.3fs, more than %s earlier", what, e.Committed.Seconds(), maxStaleness),
			)
		}
	}
	slices.Sort(wrong)
	return wrong
}

// AuditViolations lists the calls that a node forwarded but should have refused, judging by its audit log. A node must refuse a call if its
// state is older than maxStaleness, or is recent enough to contain the token's revocation. The second check allows one millisecond, because
// the log truncates the state's age.
func (o *Oracle) AuditViolations(uses []Use, maxStaleness time.Duration) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	var wrong []string
	for _, u := range uses {
		what := fmt.Sprintf(
			"use %s of token %s by node %d at %s, checked with a staleness of %s", u.ID, u.Token, u.Node, u.Time.Format("15:04:05.000"), u.Staleness,
		)
		if u.Staleness > maxStaleness {
			wrong = append(wrong, fmt.Sprintf("%s: allowed are %s", what, maxStaleness))
		}
		if e := o.endings[u.Token]; e != nil && !e.Wall.IsZero() && u.Time.Add(-u.Staleness-time.Millisecond).After(e.Wall) {
			wrong = append(wrong, fmt.Sprintf("%s: the revocation was committed by %s", what, e.Wall.Format("15:04:05.000")))
		}
	}
	return wrong
}
