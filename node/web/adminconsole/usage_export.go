package adminconsole

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// exportUsage downloads all rows of the page Usage, or of its list of what is unused.
func exportUsage(q *request) error {
	query, err := q.usageQuery("24h")
	if err != nil {
		return err
	}
	query.Unused, query.Limit = q.Value("unused") != "", 0
	return q.downloadCSV("usage.csv", func(w io.Writer) error {
		report, err := spreadsheet.Usage(q.ctx, w, spreadsheet.WithNotes, visibleUsage{q}, query)
		if errors.Is(err, spreadsheet.ErrUnknownName) {
			return invalid("%s", describeUnknownNames(report.Tables[0].UnknownNames))
		}
		return err
	})
}

// visibleUsage reads only the tables that the reader may see.
type visibleUsage struct{ q *request }

// Usage implements wire.UsageSource.
func (v visibleUsage) Usage(ctx context.Context, query wire.UsageQuery) (wire.Usage, error) {
	if why := v.q.whyNotUsage(query); why != "" {
		return wire.Usage{}, &wire.Error{Status: http.StatusForbidden, Detail: why}
	}
	return v.q.api.Usage(ctx, query)
}
