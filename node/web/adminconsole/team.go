package adminconsole

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// teamRule reports whether the signed-in team can use a route with these parameters. It only hides controls: the API enforces access.
type teamRule func(q *request, parameters url.Values) bool

func anyTeam(*request, url.Values) bool { return true }

func namesOwnCalls(q *request, p url.Values) bool {
	return q.team.Owns(manifest.KindAgent, p.Get("agent")) || q.team.Owns(manifest.KindUpstream, p.Get("upstream"))
}

func namesOwnUpstream(q *request, p url.Values) bool {
	return q.team.Owns(manifest.KindUpstream, p.Get("name"))
}

func namesOwnCredential(q *request, p url.Values) bool {
	return q.ownsCredential(p.Get("id"))
}

func callsAsOwnAgent(q *request, p url.Values) bool {
	return q.canChange(manifest.KindAgent, p.Get("agent"))
}

func changesAgent(q *request, p url.Values) bool {
	return q.canChange(manifest.KindAgent, p.Get("name"))
}

func changesUpstream(q *request, p url.Values) bool {
	return q.canChange(manifest.KindUpstream, p.Get("name"))
}

func changesResource(k manifest.Kind) teamRule {
	return func(q *request, p url.Values) bool { return q.canChange(k, cmp.Or(p.Get("name"), p.Get("id"))) }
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
		return p.Get("suspend") == "" && q.team.Owns(manifest.KindAgent, p.Get("id"))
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
	policy = manifest.TeamPrefix(new(q.team.Record()), manifest.KindPolicy, policy) + policy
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
