package adminconsole

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// teamRule reports whether the signed-in team can use a route with these parameters. It only hides controls: the API enforces access.
type teamRule func(q *request, parameters url.Values) bool

// teamRules returns the rules of the routes that are open to teams. All other routes are closed.
func teamRules() map[string]teamRule {
	always := func(*request, url.Values) bool { return true }
	namesOwnCalls := func(q *request, p url.Values) bool {
		return q.team.Owns(manifest.KindAgent, p.Get("agent")) || q.team.Owns(manifest.KindUpstream, p.Get("upstream"))
	}
	callsAsOwnAgent := func(q *request, p url.Values) bool { return q.canChange(manifest.KindAgent, p.Get("agent")) }
	changesAgent := func(q *request, p url.Values) bool { return q.canChange(manifest.KindAgent, p.Get("name")) }
	changesUpstream := func(q *request, p url.Values) bool { return q.canChange(manifest.KindUpstream, p.Get("name")) }
	rules := map[string]teamRule{
		"GET audit": namesOwnCalls, "GET audit/record": namesOwnCalls, "GET audit/export": namesOwnCalls,
		"GET try": callsAsOwnAgent, "POST agents/roles": changesAgent, "POST agents/token": changesAgent,
		"GET access/withdraw": (*request).canRemoveAccess, "POST access/withdraw": (*request).canRemoveAccess,
		"GET upstreams/give": (*request).canGiveAccess, "POST upstreams/give": (*request).canGiveAccess,
		"GET upstreams/key": changesUpstream, "POST upstreams/key": changesUpstream,
		"POST upstreams/test":      func(q *request, p url.Values) bool { return q.team.Owns(manifest.KindUpstream, p.Get("name")) },
		"POST credentials/refresh": func(q *request, p url.Values) bool { return q.ownsCredential(p.Get("id")) },
		"POST revoke":              (*request).canRevoke,
		"POST tokens/rotate":       changesAgent,
	}
	for _, key := range []string{
		"POST signout", "GET ", "GET find", "GET usage", "GET approvals", "GET credentials", "GET revocation", "GET agents", "POST agents",
		"GET agents/show", "GET upstreams", "POST upstreams/discover", "POST upstreams", "GET upstreams/show", "GET tools", "GET review",
		"GET access", "GET history", "GET history/show", "GET history/rollback", "POST history/rollback", "GET policies", "POST try",
		"POST try/json", "GET settings", "GET upstreams/grantees", "GET agents/permit",
	} {
		rules[key] = always
	}
	for _, k := range manifest.Kinds() {
		path := editor{k}.Path()
		changes := func(q *request, p url.Values) bool { return q.canChange(k, cmp.Or(p.Get("name"), p.Get("id"))) }
		rules["GET "+path], rules["GET "+path+"/edit"] = always, changes
		rules["POST "+path+"/check"] = changes
		rules["POST "+path+"/edit"] = changes
		rules["POST "+path+"/delete"] = changes
	}
	return rules
}

// loadTeam reads the Team of a member's token.
func (q *request) loadTeam() error {
	teams, err := client.ResourcePage[manifest.Team](q.ctx, q.api, manifest.KindTeam, client.Page{})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(teams.Items, func(t *manifest.Team) bool { return t.Metadata.Name == q.Self.Team })
	if i < 0 {
		return invalid("The team %s has been deleted.", q.Self.Team)
	}
	q.team = teams.Items[i].Among(teams.Items)
	return nil
}

// teamCan reports whether a route with these parameters is of use to the signed-in team. It is true for all other roles.
func (q *request) teamCan(key string, parameters url.Values) bool {
	rule := q.console.routes[key].teams
	return q.team == nil || (rule != nil && rule(q, parameters))
}

// Offered returns a link to a page of the console, or "" if the reader may not open it, or is a team that has no use for it.
func (q *request) Offered(path string, pairs ...string) string {
	if q.Why("GET "+path) != "" || !q.teamCan("GET "+path, queryOf(pairs)) {
		return ""
	}
	return link(path, pairs...)
}

// canChange reports whether the team may change a stored resource, or create one of the kind if name is empty.
func (q *request) canChange(k manifest.Kind, name string) bool {
	if name == "" {
		return slices.Contains(manifest.TeamKinds(), k)
	}
	if !q.team.Owns(k, name) {
		return false
	}
	stored, _, err := q.api.Get(q.ctx, k, name)
	return err == nil && q.team.MayChange(stored)
}

func (q *request) canRevoke(p url.Values) bool {
	switch p.Get("kind") {
	case "agent":
		return q.team.Owns(manifest.KindAgent, p.Get("id"))
	case "token":
		return q.team.Owns(manifest.KindAgent, p.Get("agent"))
	case "upstream":
		return q.team.Owns(manifest.KindUpstream, p.Get("id"))
	case "credential":
		return q.ownsCredential(p.Get("id"))
	}
	return false
}

func (q *request) ownsCredential(id string) bool {
	upstream, _, _ := strings.Cut(id, ":")
	return q.team.Owns(manifest.KindUpstream, upstream)
}

// OwningTeam returns the team that owns a name, or "" if none is known to.
func (q *request) OwningTeam(k manifest.Kind, name string) string {
	teams, _ := client.ResourcePage[manifest.Team](q.ctx, q.api, manifest.KindTeam, client.Page{})
	return manifest.OwningTeam(teams.Items, k, name)
}

// isOwn reports whether a name is the signed-in team's. It is true for all other roles.
func (q *request) isOwn(k manifest.Kind, name string) bool {
	return q.team == nil || q.team.Owns(k, name)
}

func (q *request) canGiveAccess(p url.Values) bool {
	upstream, agent := p.Get("name"), p.Get("agent")
	policy := upstream + "-access"
	policy = permissions.TeamPrefix(new(q.team.Record()), manifest.KindPolicy, policy) + policy
	return (upstream == "" || q.team.Owns(manifest.KindUpstream, upstream)) && (agent == "" || q.mayNameAgent(agent)) &&
		q.team.Owns(manifest.KindPolicy, policy)
}

func (q *request) canRemoveAccess(p url.Values) bool {
	return q.team.Owns(manifest.KindUpstream, p.Get("upstream")) && q.canChange(manifest.KindPolicy, p.Get("policy"))
}

// ownResources returns the first resources of a kind. A team gets only its own.
func (q *request) ownResources(k manifest.Kind, limit int) (names []string, err error) {
	page := client.Page{Limit: limit}
	if q.team != nil {
		page.Limit = 0
	}
	list, err := client.ResourcePage[manifest.Envelope](q.ctx, q.api, k, page)
	for _, r := range list.Items {
		if len(names) < limit && q.isOwn(k, r.Metadata.Name) {
			names = append(names, r.Metadata.Name)
		}
	}
	return names, err
}

// offeredRevision is a revision with the link that rolls it back, which is empty if there is nothing that the caller could roll back.
type offeredRevision struct {
	wire.Revision
	Rollback string
}

// WithRollback adds to a revision the link that rolls it back.
func (q *request) WithRollback(r wire.Revision) offeredRevision {
	if len(r.Changes) == 0 || slices.ContainsFunc(r.Changes, func(c wire.ChangedResource) bool { return !q.isOwn(c.Kind, c.Name) }) {
		return offeredRevision{Revision: r}
	}
	return offeredRevision{r, q.OfferedForm("history/rollback", "id", r.ID)}
}

// WhyNotAllRecords returns the reason that the signed-in user cannot read the whole audit log, or "" if they can.
func (q *request) WhyNotAllRecords() string {
	if q.team != nil {
		return "needs one of your team's agents or servers"
	}
	return q.Why("GET audit")
}
