package adminconsole

import (
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

// toolPage shows the same report as `sallyport describe tool`.
func toolPage(q *request) error {
	const callersPerPage = 20
	name := q.r.Form.Get("tool") // not trimmed, because the server chooses the name
	if name == "" {
		http.Redirect(q.w, q.r, link("tools"), http.StatusSeeOther)
		return nil
	}
	r, err := q.api.ToolReport(q.ctx, name, client.Page{Limit: callersPerPage, After: q.Value("access")})
	if err != nil {
		return err
	}
	d := data{"Report": r, "Access": r.Access}
	if r.Usage != nil {
		d["Usage"] = usageView{Usage: *r.Usage, Query: wire.UsageQuery{Period: "30d", Upstream: r.Upstream, Tool: r.Name, By: "agent"}}
	}
	if r.Failures != nil {
		slices.Reverse(r.Failures.Records)
	}
	return q.render("tool", "Tool "+textfile.Visible(summary(r.ID())), d)
}

func toolLink(upstream, name string) string { return link("tools/show", "tool", upstream+"/"+name) }
