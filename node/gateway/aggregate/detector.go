package aggregate

import (
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxCheckInterval is how soon a change of the user's groups is noticed.
const maxCheckInterval = time.Minute

// listMethods returns the methods whose results a list_changed notification of one kind refers to.
func listMethods(list string) []string {
	if list == "resources" {
		return []string{"resources/list", "resources/templates/list"}
	}
	return []string{list + "/list"}
}

// detector finds out when the lists that a listening client has differ from the present ones.
type detector struct {
	*subscription
	guard *access.Guard
	row   *catalog.RowCopy
	// offered is the result of hashOffered at the last check, for a client that lists at another node.
	offered    content.Digest
	accounts   *raftfsm.Watch
	resumption resumption

	checked catalog.Moment // when the last check began
	next    time.Time      // when to check again
	// isPostponed is set if the present check has left a fetch for later, because the node is busy or stale.
	isPostponed   bool
	postponements retry.Backoff
}

func (s *subscription) newDetector(guard *access.Guard, usable []*raftfsm.Upstream) *detector {
	return &detector{
		subscription: s, guard: guard, row: s.catalog.Clients.Copy(clientKeyOf(s.req), s.wake), offered: s.hashOffered(s.req, usable),
		checked: s.catalog.Changes.Now(), postponements: retry.Backoff{Min: time.Second, Max: maxCheckInterval / 2},
		resumption: s.newResumption(),
	}
}

// hashOffered returns the hash of a client's upstreams and tool set. If it changes, all of the client's lists count as changed.
func (a *Aggregate) hashOffered(req *pipeline.Request, usable []*raftfsm.Upstream) content.Digest {
	var text []byte
	for _, u := range usable {
		text = append(append(text, u.Name...), ' ')
	}
	return sha256.Sum256(append(text, selectionVersion(a.state.Read(), req)...))
}

// offeredCell returns the cell that records the result of hashOffered. Its slot has no upstream.
func offeredCell(method string, offered content.Digest) catalog.Cell {
	return catalog.Cell{Items: catalog.Items{Slot: catalog.Slot{Method: method}, Listing: offered, Certainty: catalog.Certain}}
}

// check returns the kinds of list that differ from the client's.
func (d *detector) check(ctx context.Context) (changed []string) {
	if d.admission.admitCheck(ctx) != nil {
		return nil
	}
	if d.awaitsFirstList() { // the client's request may have joined the queue during the wait above
		d.next = time.Now().Add(d.postponements.Next())
		return nil
	}
	// The comparison needs a deep stack, which the goroutine of every idle stream would otherwise keep.
	var comparing task.WaitGroup
	comparing.Go(func() {
		task.GrowStack()
		changed = d.compare(ctx)
	})
	comparing.Wait()
	return changed
}

// awaitsFirstList reports whether the client has never listed here, and its first list request may still be queued. A check before that
// request is served would find every cell outdated, and hold memory for each. The queue knows only callers, so the request may belong to
// another client of the same caller. The wait therefore ends after maxCheckInterval.
func (d *detector) awaitsFirstList() bool {
	if !d.row.IsEmpty() {
		return false
	}
	return time.Since(d.req.Began) < maxCheckInterval && d.admission.isWaiting(d.req.Caller.Party())
}

func (d *detector) compare(ctx context.Context) (changed []string) {
	began := d.catalog.Changes.Now()
	d.next, d.isPostponed = time.Now().Add(maxCheckInterval), false
	d.watchAccounts(ctx)
	r := d.newReader(d.req, d.guard)
	if end := r.req.Policies.NextEnd(r.req.Began); !end.IsZero() {
		d.checkAgainAt(end)
	}
	usable := d.Usable(r.req)
	d.adjust(ctx, r.req, usable)
	differs, pinned := d.compareOffered(d.hashOffered(r.req, usable)), d.pinnedTools(r.req)
	toolSlots := make([]catalog.Slot, 0, len(usable))
	var useReceipts, listReceipts []byte
	for _, u := range usable {
		t, isOpening := r.backgroundTarget(u), d.own[u.Name].isOpening()
		watched := d.watchers.find(r.watcherKey(t))
		showsTools := !usesSearch(r.req) || pinned.covers(u)
		for _, list := range d.lists {
			c := comparison{reader: r, detector: d, target: t, news: d.newsOf(t, watched, list), isOpening: isOpening}
			if isShown := list != "tools" || showsTools; isShown && c.differs(ctx, list) {
				differs[list] = true
			}
		}
		if showsTools {
			toolSlots = append(toolSlots, t.slot("tools/list"))
			listReceipts = d.appendReceipt(listReceipts, r, t)
		}
		useReceipts = d.appendUseReceipt(useReceipts, u)
	}
	if d.req.Client.SessionName != "" {
		d.resume(toolSlots, useReceipts, listReceipts, differs)
	}
	if d.isPostponed {
		d.checkAgainAt(time.Now().Add(d.postponements.Next()))
	} else {
		d.postponements.Reset()
	}
	d.checked = began
	return slices.DeleteFunc(slices.Clone(d.lists), func(list string) bool { return !differs[list] })
}

// compareOffered returns the kinds of list that the client got with other upstreams or another tool set.
func (d *detector) compareOffered(offered content.Digest) map[string]bool {
	differs := map[string]bool{}
	for _, list := range d.lists {
		cell := offeredCell(list+"/list", offered)
		earlier := d.row.Get(cell.Slot)
		isServedOtherwise := earlier.Certainty != catalog.Unknown && earlier.Listing != offered
		differs[list] = (isServedOtherwise && d.row.Replace(earlier, cell)) || offered != d.offered
	}
	d.offered = offered
	return differs
}

// newsOf returns what the client's streams have heard about a list. A watcher hears nothing about a client's own session.
func (d *detector) newsOf(t target, watched *heard, list string) news {
	own := d.own[t.Name]
	switch {
	case own == nil && !t.isLocal:
		return watched.last(list).merge(news{gap: d.sessionEnd(d.req, t.Upstream)})
	case own == nil:
		return watched.last(list)
	case t.isLocal && t.sharing == bySession:
		return own.heard.last(list)
	}
	return own.heard.last(list).merge(watched.last(list))
}

// watchAccounts wakes the detector when the user connects or loses an account, or signs in again.
func (d *detector) watchAccounts(ctx context.Context) {
	user := d.req.Caller.UserID()
	if user == "" || (d.accounts != nil && !d.accounts.Fired()) {
		return
	}
	watch := d.state.Read().WatchAccounts(user)
	d.accounts = &watch
	task.Go(func() {
		if watch.Wait(ctx) == nil {
			d.wakeDetector()
		}
	})
}

func (d *detector) checkAgainAt(t time.Time) {
	if t.Before(d.next) {
		d.next = t
	}
}

// Run wakes all detectors whenever the configuration or a shared account changes, until ctx ends.
func (a *Aggregate) Run(ctx context.Context) {
	var rules []raftfsm.Watch
	for ctx.Err() == nil {
		policies, view := a.filters.Policies.Decider.Current()
		earlier := rules
		rules = ruleWatches(view, policies.NamesTools(view))
		if earlier == nil || slices.ContainsFunc(earlier, raftfsm.Watch.Fired) {
			a.edits.Add(1)
		}
		a.watchers.wakeAll()
		changed, cancel := context.WithCancel(ctx)
		for _, w := range append([]raftfsm.Watch{view.WatchAgents(), view.WatchStops()}, rules...) {
			task.Go(func() {
				_ = w.Wait(changed)
				cancel()
			})
		}
		a.awaitOtherSharedAccounts(changed, view)
		cancel()
	}
}

// ruleWatches returns the watches on the records by which lists are filtered. hasReviews says whether a tool could wait for review.
func ruleWatches(view raftfsm.View, hasReviews bool) []raftfsm.Watch {
	watches := []raftfsm.Watch{
		view.WatchUpstreams(), view.WatchPolicies(), view.WatchRoles(), view.WatchToolsets(), view.WatchRedactions(), view.WatchChecks(),
	}
	for u := range view.Upstreams() {
		if u.Pin || hasReviews {
			return append(watches, view.WatchTools(), view.WatchPins())
		}
	}
	return watches
}
