package adminconsole

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

func envelope(k manifest.Kind, name string) manifest.Envelope {
	return manifest.Envelope{APIVersion: manifest.APIVersion, Kind: k, Metadata: manifest.Metadata{Name: name}}
}

// PublicURL returns the cluster's public URL, or this node's URL if none is set.
func (q *request) PublicURL() string {
	list, err := client.ResourcePage[manifest.Cluster](q.ctx, q.api, manifest.KindCluster, client.Page{Limit: 1})
	if err != nil || len(list.Items) == 0 {
		return q.Node.URL
	}
	return cmp.Or(list.Items[0].Spec.PublicURL, q.Node.URL)
}

var requestID = regexp.MustCompile(`^([A-Z2-7]{26}|ad-[a-z2-7]{16})$`)

// findPage searches agents, users, groups, upstreams and tools at once. A request id leads directly to its audit record, and the
// id or email address of one user to that user's page.
func findPage(q *request) (err error) {
	d, p := data{}, client.Page{Limit: 10, Search: q.Value("q")}
	if requestID.MatchString(p.Search) {
		return q.done(link("audit/record", "id", p.Search), "")
	}
	if q.team == nil && strings.ContainsAny(p.Search, "@#") { // agents and upstreams have no such names
		if user, err := q.api.User(q.ctx, p.Search); err == nil {
			return q.done(link("users/show", "id", user.ID), "")
		}
	}
	for _, k := range []manifest.Kind{manifest.KindAgent, manifest.KindUpstream} {
		d[string(k)], err = client.ResourcePage[manifest.Envelope](q.ctx, q.api, k, p)
		if err != nil {
			return err
		}
	}
	d["Tools"], d["ToolSearch"], err = q.findTools(p)
	if err != nil {
		return err
	}
	if q.team == nil {
		d["Users"], err = q.api.UsersByName(q.ctx, p)
		if err != nil {
			return err
		}
		d["Groups"], err = q.api.GroupPage(q.ctx, p)
		if err != nil {
			return err
		}
	}
	return q.render("find", "Search results", d)
}

// findTools also accepts the name that people see in their apps, such as crm__refund. It returns the search that found the tools.
func (q *request) findTools(p client.Page) (wire.List[wire.Tool], string, error) {
	tools, err := q.api.ToolPage(q.ctx, client.ToolQuery{Schemas: true}, p)
	if canonical := toolname.Canonical(p.Search); err == nil && len(tools.Items) == 0 && canonical != p.Search {
		p.Search = canonical
		return q.findTools(p)
	}
	return tools, p.Search, err
}
