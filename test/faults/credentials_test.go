//go:build faults

package faults

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// credential is a credential as the admin API returns it.
type credential struct {
	ID, State   string
	Generation  uint64
	Expires     time.Time
	RefreshAt   time.Time
	Refreshable bool
	Problem     string
	Attempt     *struct{ ID, Node string }
}

// lostCredential records a credential that a node has reported as no longer active.
type lostCredential struct {
	at         time.Duration // The watcher first saw the loss at this time.
	told       time.Duration // The user was asked to reconnect at this time.
	credential credential
}

// tellEvery is how long the test waits before it asks a user again to reconnect a lost account. The delay is needed because a lagging node
// may still list the account as lost after the user has reconnected.
const tellEvery = 5 * time.Second

// watcher polls the list of credentials, through each node in turn.
type watcher struct {
	cluster *Cluster
	clock   clock
	want    int
	onLost  func(user string)

	mu      sync.Mutex // mu protects the fields below.
	lost    map[string]lostCredential
	samples []sample
}

// sample holds the numbers of credentials in each state, from one poll of /v1/credentials.
type sample struct {
	at     time.Duration
	active int // active counts the credentials that the gateway can refresh.
	usable int // usable counts the credentials whose access token has not expired.
	due    int // due counts the credentials whose refresh is due or in progress.
}

const (
	lookEvery = 250 * time.Millisecond
	lookTime  = 2 * time.Second
)

func newWatcher(c *Cluster, clk clock, want int, onLost func(user string)) *watcher {
	return &watcher{cluster: c, clock: clk, want: want, onLost: onLost, lost: map[string]lostCredential{}}
}

func (w *watcher) run(ctx context.Context) {
	for turn := 0; ctx.Err() == nil; turn++ {
		if list, err := w.list(ctx, turn%len(w.cluster.Nodes)); err == nil {
			w.recordSample(list)
		}
		wait(ctx, lookEvery)
	}
}

// list returns the users' credentials from a node's own replica, which can lag.
func (w *watcher) list(ctx context.Context, node int) ([]credential, error) {
	return w.fetch(ctx, node, "/v1/credentials?upstream="+ledger)
}

// listCurrent returns the users' credentials from a linearizable read. Use it after a write, because a follower can confirm a forwarded
// write before its own replica has applied it.
func (w *watcher) listCurrent(ctx context.Context) ([]credential, error) {
	return w.fetch(ctx, 0, "/v1/credentials"+linearizable+"&upstream="+ledger)
}

func (w *watcher) fetch(ctx context.Context, node int, path string) ([]credential, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	var list struct{ Items []credential }
	err := w.cluster.get(ctx, node, path, &list)
	// Only the users' credentials are counted. The gateway's own entry for this upstream has no token, and exists only to
	// report problems that affect all users.
	return slices.DeleteFunc(list.Items, func(c credential) bool { return c.ID == ledger+":gateway" }), err
}

// recordSample counts the listed credentials by state, and asks the users whose credentials are no longer active to reconnect.
func (w *watcher) recordSample(list []credential) {
	s := sample{at: w.clock.now()}
	var gone []string
	w.mu.Lock()
	for _, c := range list {
		if c.State == "active" {
			s.active++
			if c.Attempt != nil || time.Now().After(c.RefreshAt) {
				s.due++
			}
		} else if w.isLost(c, s.at) {
			gone = append(gone, userOf(c.ID))
		}
		if (c.State == "active" || c.State == "uncertain") && time.Now().Before(c.Expires) {
			s.usable++
		}
	}
	w.samples = append(w.samples, s)
	w.mu.Unlock()
	for _, user := range gone {
		w.onLost(user)
	}
}

// isLost records a credential that is not active, and reports whether its user must be asked to reconnect. The caller must hold w.mu.
func (w *watcher) isLost(c credential, now time.Duration) bool {
	key := c.ID + " " + c.State + " " + c.attempt()
	l, known := w.lost[key]
	if !known {
		l = lostCredential{at: now, credential: c}
	}
	tell := !known || now-l.told > tellEvery
	if tell {
		l.told = now
	}
	w.lost[key] = l
	return tell
}

// attempt returns the id of the credential's refresh attempt, or its generation number if there is no attempt. The value distinguishes two
// losses of the same credential.
func (c credential) attempt() string {
	if c.Attempt != nil {
		return c.Attempt.ID
	}
	return fmt.Sprint(c.Generation)
}

// isCalm reports whether the cluster is keeping up with refreshes: in a recent poll, nearly all credentials were active
// and few were due for a refresh.
func (w *watcher) isCalm() bool {
	// The poll must be less than a second old. At most 5% of the credentials may be inactive, and at most 5% due for a refresh.
	const lookedWithin, most = time.Second, 5
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.samples) == 0 {
		return false
	}
	s := w.samples[len(w.samples)-1]
	return w.clock.now()-s.at < lookedWithin && 100*(w.want-s.active) <= most*w.want && 100*s.due <= most*w.want
}

// losses returns an entry for each time that a credential was seen to have stopped being active.
func (w *watcher) losses() (all []lostCredential) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.lost {
		all = append(all, l)
	}
	return all
}

// shares returns the minimum and mean percentages of credentials that were active and usable.
func (w *watcher) shares() (active, usable struct{ least, mean float64 }, looks int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	active.least, usable.least = 100, 100
	for _, s := range w.samples {
		for _, one := range []struct {
			share *struct{ least, mean float64 }
			n     int
		}{{&active, s.active}, {&usable, s.usable}} {
			percent := 100 * float64(one.n) / float64(w.want)
			one.share.least = min(one.share.least, percent)
			one.share.mean += percent / float64(len(w.samples))
		}
	}
	return active, usable, len(w.samples)
}

// checkSettled checks that a node lists every credential as active, with no refresh in flight or due in the next 10 minutes.
func (w *watcher) checkSettled(ctx context.Context, node int) error {
	list, err := w.list(ctx, node)
	if err != nil {
		return err
	}
	w.recordSample(list)
	if len(list) != w.want {
		return fmt.Errorf("%s knows %d credentials, not %d", w.cluster.Nodes[node].ID, len(list), w.want)
	}
	for _, c := range list {
		switch {
		case c.State != "active" || !c.Refreshable:
			return fmt.Errorf("%s is %s on %s: %s", c.ID, c.State, w.cluster.Nodes[node].ID, c.Problem)
		case c.Attempt != nil:
			return fmt.Errorf("attempt %s of %s for %s is in flight on %s", c.Attempt.ID, c.Attempt.Node, c.ID, w.cluster.Nodes[node].ID)
		case time.Until(c.RefreshAt) < 10*time.Minute:
			return fmt.Errorf("%s is renewed soon once more, says %s", c.ID, w.cluster.Nodes[node].ID)
		}
	}
	return nil
}

// awaitSettled waits until all refreshes are over: every node lists all credentials as active, and has no uncommitted
// refresh result on disk.
func (w *watcher) awaitSettled(ctx context.Context) error {
	for i := range w.cluster.Nodes {
		if err := w.cluster.await(ctx, "every credential to have no refresh in flight",
			func(ctx context.Context) error { return w.checkSettled(ctx, i) }); err != nil {
			return err
		}
	}
	return w.cluster.await(ctx, "the outboxes to be empty", func(context.Context) error { return w.cluster.outboxesEmpty() })
}
