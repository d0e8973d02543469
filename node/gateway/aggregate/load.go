package aggregate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// minRefetch is how long search and policies wait before asking again after a failure, or for a tool that was not listed.
	minRefetch = 10 * time.Second
	// maxAttempts limits the shared fetches for one list. One may fail for another caller's reasons, or because the upstream is edited.
	maxAttempts = 2
)

// loaded is an upstream's list as one request gets it. If err is set, list is nil or the last good list.
type loaded struct {
	target
	list *content.List
	asOf catalog.Moment
	ttl  time.Duration
	err  error
}

// load returns a stored list that meets a demand. Otherwise it waits for a fetch until ctx ends.
func (r reader) load(ctx context.Context, d *demand) loaded {
	method := d.query.Key.Method
	for attempt := 0; attempt < maxAttempts && r.mayUseEntry(d.target, method); attempt++ {
		if got, ok := r.stored(d); ok {
			return got
		}
		fetch, isOwn := r.catalog.Entries.Fetch(ctx, d.query, r.fetcher(d.target, d.query, d.maxSessionAge()))
		select {
		case <-fetch.Done:
		case <-ctx.Done():
			return r.standIn(d, context.Cause(ctx))
		}
		switch {
		case fetch.Err == nil && (isOwn || r.isWhole(d.Upstream, method, fetch.List)):
			return r.found(d, fetch.List, fetch.Times)
		case fetch.Err == nil, errors.Is(fetch.Err, errReconfigured): // the fetch began under an earlier configuration
		case isOwn:
			return r.standIn(d, fetch.Err)
		case !pipeline.IsCallersFailure(fetch.Err):
			got := r.standIn(d, fetch.Err)
			got.err = d.othersFailure(got.err)
			return got
		}
		r = r.newReader(r.req, r.guard)
		if u, exists := r.view.Upstream(d.Name); exists {
			d.target = r.target(u)
			d.query.Key, d.query.Source = r.query(d.target, method).Key, d.source
		}
	}
	return r.loadAlone(ctx, d)
}

// loadAlone fetches a list for this request alone, bypassing the catalog's entry. If the caller has no access, the subrequest fails with
// the error that explains why.
func (r reader) loadAlone(ctx context.Context, d *demand) loaded {
	asOf := r.catalog.Changes.Now()
	list, ttl, err := r.fetcher(d.target, d.query, d.maxSessionAge()).Get(ctx)
	if err != nil {
		return r.standIn(d, cmp.Or(context.Cause(ctx), err))
	}
	return r.found(d, list, catalog.Times{AsOf: asOf, Expires: asOf.Add(ttl)})
}

// othersFailure returns the failure of another request's fetch without the upstream's text, which this caller's redactions have not seen.
func (t target) othersFailure(err error) error {
	if t.sharing == byAll && errors.As(err, new(*pipeline.ReplyError)) {
		return errors.New("server " + t.Name + " has answered with an error")
	}
	return err
}

// stored answers a demand without a fetch, if that is possible.
func (r reader) stored(d *demand) (loaded, bool) {
	method := d.query.Key.Method
	switch status := r.catalog.Entries.Status(d.query); {
	case status.State == catalog.Current && r.isWhole(d.Upstream, method, status.List):
		return r.found(d, status.List, status.Times), r.mayUseEntry(d.target, method)
	case status.State == catalog.Failed && d.acceptsFailure && r.catalog.Changes.Now().Sub(status.FailedAt) < minRefetch:
		return r.lastGood(d, status, d.othersFailure(status.Err)), r.mayUseEntry(d.target, method)
	}
	return loaded{}, false
}

func (r reader) mayUseEntry(t target, method string) bool {
	return r.authority.CheckStored(r.guard, r.req, t.Upstream, method) == nil
}

func (r reader) found(d *demand, list *content.List, times catalog.Times) loaded {
	return loaded{target: d.target, list: list, asOf: times.AsOf, ttl: max(times.Expires.Sub(r.catalog.Changes.Now()), 0)}
}

// standIn returns the last good list in place of one that is late or has failed with err, if that is allowed.
func (r reader) standIn(d *demand, err error) loaded {
	r = r.newReader(r.req, r.guard) // the account may have changed during the wait
	u, exists := r.view.Upstream(d.Name)
	if !exists || !r.source(u, d.sharing).Continues(d.source.Present) {
		return loaded{target: d.target, err: err}
	}
	d.query.Source = r.source(u, d.sharing)
	status := r.catalog.Entries.Status(d.query)
	if (!errors.Is(err, errSlow) && !pipeline.IsOutage(err)) || !r.mayUseEntry(d.target, d.query.Key.Method) {
		status.MayStandIn = false
	}
	return r.lastGood(d, status, err)
}

func (r reader) lastGood(d *demand, status catalog.Status, err error) loaded {
	got := loaded{target: d.target, asOf: status.AsOf, err: err}
	list := status.List
	if list == nil && r.isOfSameAccount(d.Upstream, d.served) {
		list, _ = r.catalog.Content.List(d.served.List)
	}
	if list != nil && status.MayStandIn && r.hasPresentRules(d.Upstream, d.query.Key.Method, list) {
		got.list = list
	}
	return got
}

// isOfSameAccount reports whether a cell comes from the present source, even if the client's own session has begun or ended since.
func (r reader) isOfSameAccount(u *raftfsm.Upstream, cell catalog.Cell) bool {
	return slices.ContainsFunc([]sharing{byAll, byCaller, bySession}, func(s sharing) bool { return r.source(u, s).Continues(cell.Source) })
}

// LearnTools implements proxy.Catalog.
func (a *Aggregate) LearnTools(ctx context.Context, req *pipeline.Request, guard *access.Guard, isKnown bool) error {
	r := a.newReader(req, guard)
	r.req.CallerCharged, r.req.UpstreamCharged = true, true
	if isKnown { // the known annotations remain in use if the upstream is slow or fails
		d := r.toolsForCall(req.Upstream, catalog.ShareTime)
		if _, ok := r.stored(d); !ok {
			r.loadInTime(ctx, d)
		}
		return nil
	}
	got := r.load(ctx, r.toolsForCall(req.Upstream, minRefetch))
	if got.err == nil && got.list.Filtered == nil && got.ModifyIndex == req.Upstream.ModifyIndex {
		for _, page := range got.list.Pages { // the tools of a stored list may have been evicted
			a.catalog.Tools.Learn(req, page, 0)
		}
	}
	return got.err
}

// ListToolsForCall implements proxy.Catalog.
func (a *Aggregate) ListToolsForCall(ctx context.Context, req *pipeline.Request, guard *access.Guard, mayFetch func() bool) (
	*content.List, error,
) {
	r := a.newReader(req, guard)
	r.req.CallerCharged, r.req.UpstreamCharged = true, true
	loadSince := func(since catalog.Moment) loaded {
		d := r.toolsForCall(req.Upstream, minRefetch)
		d.query.Changed = max(d.query.Changed, since) // whatever the list's ttlMs says
		return r.load(ctx, d)
	}
	began := a.catalog.Changes.Now()
	got := loadSince(began.Add(-minRefetch))
	if got.err == nil && got.asOf <= began && !got.list.HasTool(req.Message.Name) && mayFetch() {
		got = loadSince(began)
	}
	if got.err == nil && got.list.Filtered != nil {
		return nil, errors.New("the list of server " + got.Name + " may lack tools")
	}
	return got.list, got.err
}
