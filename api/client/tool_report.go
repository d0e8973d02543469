package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// ToolReport reads what the gateway knows about one tool. p selects a page of those who may call it, and needs a Limit. IsNotFound holds
// for the error only if the node's release has no such reports.
func (c *Client) ToolReport(ctx context.Context, tool string, p Page) (wire.ToolReport, error) {
	query := queryOf(map[string]string{"tool": tool, "limit": strconv.Itoa(p.Limit), "after": p.After})
	report, err := get[wire.ToolReport](ctx, c, wire.PathToolReport, query)
	if IsNotFound(err) {
		err = &wire.Error{
			Status: http.StatusNotFound,
			Detail: "the tool's access, use and failures are not shown, because the node runs 0.6.0 or older: ask an upgraded voter",
		}
	}
	return report, err
}
