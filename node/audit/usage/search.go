package usage

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	searchTimeout = 10 * time.Second
	searchPage    = 5000
	// A search for rare calls may read much of the log before it fills a page. It therefore covers a day first, and then longer spans, so
	// that it has a result when its time is up.
	firstSearchSpan  = 24 * time.Hour
	searchSpanGrowth = 6
)

// Search yields the matching audit records of all nodes, the oldest first.
type Search func(context.Context, audit.Filter, func(audit.Record) bool) error

// NeedsSearch reports whether the query combines people with tools, which the totals count apart.
func (q *Query) NeedsSearch() bool { return q.UsesPeople() && q.UsesTools() }

// AuditFilter returns the filter for the audit records with these names. Records have no group.
func (n Names) AuditFilter() audit.Filter {
	f := audit.Filter{Agent: n.Agent, User: n.User, Upstream: n.Upstream, Item: n.Tool}
	if n.hasPattern() {
		f.Pattern = cmp.Or(n.Upstream, "*") + "/" + cmp.Or(n.Tool, "*")
		f.Item = ""
	}
	if toolname.IsPattern(n.Upstream) {
		f.Upstream = ""
	}
	return f
}

// CountRecords answers a query that NeedsSearch, and that has no groups of users. It counts the newest records first, and sets
// Merged.CountedSince if it runs out of time.
func CountRecords(ctx context.Context, search Search, q Query) (Merged, error) {
	p, err := PeriodNamed(q.Period)
	if err != nil {
		return Merged{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	c := recordCount{Merged: newMerged(p), query: q, groups: groupSet{}, open: openCalls{}}
	f := q.Filter.AuditFilter()
	f.Only = audit.OnlyActivity
	f.Limit = searchPage
	f.ContentLimit = audit.PageContent
	start := p.Start(q.Now)
	for reached, span := q.Now, firstSearchSpan; ; {
		f.Since = reached.Add(-min(span, reached.Sub(start)))
		page, err := c.readPage(ctx, search, f)
		if errors.Is(err, context.DeadlineExceeded) {
			c.CountedSince = reached
			break
		}
		if err != nil {
			return Merged{}, err
		}
		for _, r := range slices.Backward(page) {
			c.count(r)
		}
		if f.IsFull(page) {
			reached = page[0].Time
			f.Before = audit.CursorOf(page[0])
			f.Until = reached.Add(time.Nanosecond) // older nodes skip newer blocks by this time, and not by the cursor
			continue
		}
		if !f.Since.After(start) {
			break
		}
		reached = f.Since
		f.Until = reached
		span *= searchSpanGrowth
	}
	c.Groups = c.groups.sorted()
	return c.Merged, nil
}

// recordCount is the unfinished result of CountRecords.
type recordCount struct {
	Merged
	query  Query
	groups groupSet
	open   openCalls
}

// readPage runs one search, and notes the nodes whose records it lacks.
func (c *recordCount) readPage(ctx context.Context, search Search, f audit.Filter) (page []audit.Record, _ error) {
	err := search(ctx, f, func(r audit.Record) bool {
		page = append(page, r)
		return true
	})
	missing, isPartial := errors.AsType[audit.MissingError](err)
	if ctx.Err() != nil || !isPartial {
		return page, cmp.Or(ctx.Err(), err)
	}
	for node, why := range missing {
		c.addMissing(node, why)
	}
	return page, nil
}

// count adds one record, by the same rules as the totals.
func (c *recordCount) count(r audit.Record) {
	if r.Method != "tools/call" {
		r.Item = ""
	}
	i := c.Period.number(r.Time) - c.Period.number(c.Period.Start(c.query.Now))
	if r.User == "" || !selects(c.query.Filter.Tool, r.Item) || i < 0 || i >= int64(len(c.Series)) {
		return
	}
	add, _ := c.open.figuresOf(&entry{
		id: []byte(r.ID), kind: []byte(r.Kind), method: []byte(r.Method), decision: []byte(r.Decision), reason: []byte(r.Reason),
		status: []byte(r.Status),
	})
	if !add.isEmpty() {
		c.Series[i].Add(&add)
		c.groups.addOfUser(&c.Report, &c.query, Names{Agent: r.Agent, Upstream: r.Upstream, Tool: r.Item, User: r.User}, &add)
	}
}
