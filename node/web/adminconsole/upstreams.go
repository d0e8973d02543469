package adminconsole

import (
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
)

// upstreamRoutes returns the routes of the pages about upstreams, their tools and who may use them.
func upstreamRoutes() map[string]route {
	return map[string]route{
		"GET upstreams": {handle: upstreamsPage, tab: tabServers, teams: anyTeam},
		"POST upstreams/discover": {
			handle: discover, again: upstreamsPage, operation: "discover", repeatable: true, tab: tabServers, teams: anyTeam, takesFile: true,
		},
		"POST upstreams": {
			handle: addUpstream, again: discover, operation: "putUpstream", tab: tabServers, teams: anyTeam, takesFile: true,
		},
		"GET upstreams/show": {handle: orAbsent("Upstream", "name", upstreamPage), tab: tabServers, teams: anyTeam},
		"POST upstreams/test": {
			handle: testUpstream, again: upstreamPage, operation: "askTools", repeatable: true, tab: tabServers, teams: namesOwnUpstream,
		},
		"GET upstreams/grantees": {handle: granteesPage, tab: tabServers, teams: anyTeam},
		"GET upstreams/give":     {handle: giveAccessPage, tab: tabServers, teams: (*request).canGiveAccess},
		"POST upstreams/give": {
			handle: giveAccess, again: giveAccessPage, operation: "grantAccess", tab: tabServers, teams: (*request).canGiveAccess,
		},
		// Recording needs the same role as a check, which also gets the content of calls.
		"POST upstreams/record": {handle: switchRecording, operation: "putCheck", tab: tabServers},

		"GET upstreams/key": {handle: replaceKeyPage, tab: tabServers, teams: changesUpstream},
		"POST upstreams/key": {
			handle: replaceKey, again: replaceKeyPage, operation: "putUpstream", tab: tabServers, teams: changesUpstream,
		},
		"GET tools":          {handle: toolsPage, tab: tabTools, teams: anyTeam},
		"GET tools/show":     {handle: toolPage, tab: tabTools, teams: anyTeam},
		"POST tools/approve": {handle: approveTool, operation: "approveTools", tab: tabTools},
		"POST tools/close":   {handle: closePin, operation: "approveTools", tab: tabTools},
		"GET tools/switch":   {handle: switchToolPage, operation: "switchTool", tab: tabTools},
		"POST tools/switch":  {handle: switchTool, again: switchToolPage, operation: "switchTool", tab: tabTools},
		"GET access":         {handle: matrixPage, tab: tabAccess, teams: anyTeam},

		// Like giving access, removing it leads back to the server's page.
		"GET access/withdraw": {handle: removeAccessPage, operation: "withdrawAccess", tab: tabServers, teams: (*request).canRemoveAccess},
		"POST access/withdraw": {
			handle: removeAccess, again: removeAccessPage, operation: "withdrawAccess", tab: tabServers, teams: (*request).canRemoveAccess,
		},
	}
}

func upstreamsPage(q *request) (err error) {
	d := data{}
	d["List"], err = listResources[manifest.Upstream](q, manifest.KindUpstream, "upstreams")
	if err != nil {
		return err
	}
	d["Overview"], err = q.api.Overview(q.ctx)
	if err != nil {
		return err
	}
	d["Use"], d["UseProblem"] = q.readRecentUse()
	return q.render("upstreams", "Servers", d)
}

func upstreamPage(q *request) error { return showUpstream(q, data{}) }

func testUpstream(q *request) error {
	began := time.Now()
	tools, err := q.api.FetchTools(q.ctx, q.Value("name"))
	if client.LacksOwnAccount(err) {
		return showUpstream(q, data{"LacksAccount": true})
	}
	if err != nil {
		return err
	}
	q.Notice = fmt.Sprintf("The server responded in %s ms. Tools found: %d.", millis(manifest.Duration(time.Since(began))), len(tools))
	if u, _, err := q.api.Get(q.ctx, manifest.KindUpstream, q.Value("name")); err == nil && u.(*manifest.Upstream).Spec.OpenAPI != nil {
		q.Notice = fmt.Sprintf("Tools in the description: %d. The API was not contacted: only Try a tool shows whether it works.", len(tools))
	}
	return showUpstream(q, data{"Listed": tools})
}

func showUpstream(q *request, d data) error {
	name := q.Value("name")
	u, _, err := q.api.Get(q.ctx, manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	d["Tools"], err = q.api.ToolPage(q.ctx, client.ToolQuery{Upstream: name, Schemas: true}, q.page())
	if err != nil {
		return err
	}
	d["Overview"], err = q.api.Overview(q.ctx)
	if err != nil {
		return err
	}
	d["YAML"], err = yamlOf(u)
	if err != nil {
		return err
	}
	q.kind = manifest.KindUpstream
	d["Connector"] = q.nameOfConnector(u.(*manifest.Upstream))
	d["Keys"] = client.SharedKeys(u.(*manifest.Upstream))
	record := u.(*manifest.Upstream).Record()
	d["PerUser"] = record.PerUser()
	d["Upstream"], q.Here = u, link("upstreams/show", "name", name, "after", q.Value("after"))
	d["Rules"] = ruleTable{}
	if !q.isLiveUpdate() { // a live update uses only the tools, and must not count the groups every few seconds
		d["Rules"], d["RulesProblem"] = q.rulesAt(name) // after a failure, the rest of the page must still work
		d["Guards"], d["GuardsProblem"] = q.guardsAt(name)
		d["Toolsets"], d["ToolsetsProblem"] = q.toolsetsAt(u.(*manifest.Upstream))
	}
	return q.render("upstream", "Server "+name, d)
}

// nameOfConnector returns the name of the person who connected an upstream's shared account, or "" if that cannot be read.
func (q *request) nameOfConnector(u *manifest.Upstream) string {
	id := u.Status.SharedAccount.ConnectedBy
	if id == "" {
		return ""
	}
	user, err := q.api.RuleUser(q.ctx, id)
	if err != nil || user.ID != id {
		return ""
	}
	return user.Name
}

func (q *request) toolsetsAt(u *manifest.Upstream) ([]string, error) {
	sets, err := client.ResourcePage[manifest.Toolset](q.ctx, q.api, manifest.KindToolset, client.Page{})
	return references.ToolsetsAt(u, sets.Items), err
}

func toolsPage(q *request) error {
	list, err := q.api.ToolPage(q.ctx, client.ToolQuery{Changed: q.Value("state") == "changed", Schemas: true}, q.page())
	if err != nil {
		return err
	}
	return q.render("tools", "Tools", data{"Tools": list})
}

func approveTool(q *request) error {
	shown := wire.ApproveTools{Upstream: q.Value("upstream"), Names: []string{q.r.Form.Get("id")}, Digests: []string{q.Value("digest")}}
	if _, err := q.api.ApproveTools(q.ctx, shown); err != nil {
		return err
	}
	return q.done(q.Back(), "The definition is accepted.")
}

func closePin(q *request) error {
	name := q.Value("upstream")
	if _, err := q.api.ApproveTools(q.ctx, wire.ApproveTools{Upstream: name, CloseOnly: true}); err != nil {
		return err
	}
	u, _, err := q.api.Get(q.ctx, manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	if u.(*manifest.Upstream).Status.Pin.State != manifest.PinClosed {
		return q.done(q.Back(), "New tools are still served: the review of tools must be on, and the upgrade must be finished on every node.")
	}
	return q.done(q.Back(), "New tools are refused until you accept them.")
}
