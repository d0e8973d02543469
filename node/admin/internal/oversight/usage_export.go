package oversight

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
)

type csvOutput struct {
	ContentType        string `header:"Content-Type"`
	ContentDisposition string `header:"Content-Disposition"`
	Body               []byte
}

func (a *API) registerUsageExport(routes route.Table) {
	export := route.Operation(route.Everyone.AndTeams().EvenIfStale(), http.MethodGet, wire.PathUsageExport, "exportUsage",
		"Export usage as a spreadsheet")
	export.Description += " The parameters and roles are those of getUsage. Without by, the file has the total, each interval and every" +
		" breakdown. Rows that begin with INCOMPLETE or note say what the file lacks."
	export.Responses = map[string]*huma.Response{
		"200": {Description: "A CSV file.", Content: map[string]*huma.MediaType{"text/csv": {Schema: &huma.Schema{Type: huma.TypeString}}}},
	}
	route.HandleRaw(routes, export, a.serveExportUsage)
}

func (a *API) serveExportUsage(ctx context.Context, in *usageInput) (*csvOutput, error) {
	var file bytes.Buffer
	report, err := spreadsheet.Usage(ctx, &file, spreadsheet.WithNotes, ownUsage{a}, wire.UsageQuery(*in))
	if errors.Is(err, spreadsheet.ErrUnknownName) {
		return nil, huma.Error404NotFound(strings.Join(report.Tables[0].UnknownNames, "; ") + ": correct the name, and repeat the export")
	}
	if err != nil {
		return nil, err
	}
	return &csvOutput{"text/csv; charset=utf-8", `attachment; filename="usage.csv"`, file.Bytes()}, nil
}

// ownUsage answers as a client of this API would be answered, so that the export has the same figures and refusals.
type ownUsage struct{ api *API }

func (o ownUsage) Usage(ctx context.Context, q wire.UsageQuery) (wire.Usage, error) {
	u, err := o.api.serveGetUsage(ctx, new(usageInput(q)))
	if err != nil {
		return wire.Usage{}, err
	}
	return *u, nil
}
