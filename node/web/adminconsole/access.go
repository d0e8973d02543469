package adminconsole

import (
	"cmp"
	"errors"
	"io"
	"net/url"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// addAccess adds what an agent or user may use, or who may use an upstream. A failure is shown in place of the answer, so that the rest of
// the page, such as revoking, still works.
func addAccess(q *request, d data, query client.AccessQuery) {
	const limit = 20
	if query.User != "" && q.WhyNotAllRecords() != "" { // asking would leave a denial in the audit log
		d["AccessProblem"] = errors.New("what users may use is shown only to the roles auditor, security and owner")
		return
	}
	d["Access"], d["AccessProblem"] = q.api.Access(q.ctx, query, client.Page{Limit: limit, After: q.Value("access")})
}

// matrixQuery returns the filters and the position of the page Access.
func (q *request) matrixQuery() url.Values {
	q.r.Form.Set("period", cmp.Or(q.Value("period"), "30d"))
	query := url.Values{}
	for _, name := range []string{"of", "search", "upstream", "period", "after", "afterUpstream"} {
		if value := q.Value(name); value != "" {
			query.Set(name, value)
		}
	}
	if q.Value("permits") == "unused" {
		query.Set("unused", "true")
	}
	return query
}

func exportMatrix(q *request) error {
	return q.downloadCSV("access-matrix.csv", func(w io.Writer) error {
		_, err := spreadsheet.Matrix(q.ctx, w, spreadsheet.WithNotes, q.api, q.matrixQuery())
		return err
	})
}

func matrixPage(q *request) error {
	query := q.matrixQuery()
	query.Set("columns", "7") // as many as fit a window of 1,280 pixels
	matrix, err := q.api.AccessMatrix(q.ctx, query)
	if err != nil {
		return err
	}
	// Other rows have other columns, so paging through rows starts at the first column again.
	here := q.Here
	q.Here = q.With("afterUpstream", "")
	rows := q.Pager(matrix.Next)
	q.Here = here
	return q.render("access", "Access", data{"Matrix": matrix, "Rows": rows})
}

// granteeLink returns the page of an agent or user, narrowed to one upstream unless that is empty.
func granteeLink(g wire.Grantee, upstream string) string {
	if g.User != "" {
		return link("users/show", "id", g.User, "only", upstream)
	}
	return link("agents/show", "name", g.Agent, "only", upstream)
}
