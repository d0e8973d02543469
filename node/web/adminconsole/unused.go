package adminconsole

import "github.com/sallyport-gateway/sallyport/api/wire"

// unusedRow holds the parts of one upstream that have had no allowed call.
type unusedRow struct {
	Upstream string
	// Whole is nil if the upstream has had a call, or if the query asks only about tools.
	Whole *wire.Unused
	Tools []wire.Unused
}

// groupUnused returns a row for each upstream. It keeps the API's order, in which the upstreams without any call come first.
func groupUnused(all []wire.Unused) (rows []*unusedRow) {
	byUpstream := map[string]*unusedRow{}
	for _, u := range all {
		row := byUpstream[u.Upstream]
		if row == nil {
			row = &unusedRow{Upstream: u.Upstream}
			byUpstream[u.Upstream] = row
			rows = append(rows, row)
		}
		if u.Tool == "" {
			row.Whole = &u
		} else {
			row.Tools = append(row.Tools, u)
		}
	}
	return rows
}

func unusedPage(q *request) error {
	query, err := q.usageQuery("30d")
	if err != nil {
		return err
	}
	query.Unused = true
	query.Limit = 0 // a limit would make the rows' counts too low
	u, err := q.api.Usage(q.ctx, query)
	if err != nil {
		q.report(err)
	}
	q.reportUnknownNames(u.UnknownNames)
	rows, next := pageAfter(groupUnused(u.Unused), q.Value("after"), func(r *unusedRow) string { return r.Upstream })
	pager := q.Pager(next)
	q.Here = q.With("after", "") // another period has other rows, so its link leads to the first page
	return q.render("unused", "Unused servers and tools", data{"Usage": usageView{Usage: u, Query: query}, "Rows": rows, "Pager": pager})
}
