package adminconsole

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// maxServerChoices limits the list of servers. Each server's own page also leads to the form.
const maxServerChoices = 1000

// giveAccessPage asks who may use which tools of an upstream, and on what terms.
func giveAccessPage(q *request) (err error) {
	name := q.Value("name")
	if name == "" {
		names, err := q.ownResources(manifest.KindUpstream, maxServerChoices)
		if err != nil {
			return err
		}
		return q.render("give_where", "Give access", data{"Upstreams": names})
	}
	if _, _, err := q.api.Get(q.ctx, manifest.KindUpstream, name); err != nil {
		return err
	}
	chosen := map[string]bool{}
	for _, tool := range q.r.Form["tool"] {
		chosen[tool] = true
	}
	d := data{"Chosen": chosen, "Today": time.Now().UTC().Format(time.DateOnly)}
	d["Tools"], err = q.api.ToolPage(q.ctx, client.ToolQuery{Upstream: name, Schemas: true}, client.Page{})
	if err != nil {
		return err
	}
	d["Recipient"], err = q.recipientForm()
	if err != nil {
		return err
	}
	q.Here = link("upstreams/give", "name", name)
	return q.render("give_access", "Give access to "+name, d)
}

// giveToAgentPage serves the address at which earlier releases permitted tools.
func giveToAgentPage(q *request) error {
	http.Redirect(q.w, q.r, link("upstreams/give", "kind", "agent", "agent", q.Value("name")), http.StatusSeeOther)
	return nil
}

// giveLink opens the form for a grant to any holder but a role.
func giveLink(g *wire.Grant) string {
	kind, name := g.Principal()
	query := queryOf([]string{"name", g.Upstream, "kind", kind, kind, name, "tools", "chosen", "pattern", strings.Join(g.Tools, ", ")})
	if g.PromptsAndResources {
		query.Set("others", "on")
	}
	if g.LiftException {
		query.Set("lift", "on")
	}
	return link("upstreams/give") + "?" + query.Encode()
}

// giveAccess shows the preview of a grant, or makes it if the form has the digest of that preview.
func giveAccess(q *request) error {
	switch q.Value("step") {
	case "form":
		return giveAccessPage(q)
	case "lift":
		q.r.Form.Set("lift", "on")
		for _, name := range []string{"digest", "until", "approvers"} {
			q.r.Form.Del(name)
		}
	}
	if err := q.replaceDaysByDate(); err != nil {
		return err
	}
	g, err := q.enteredGrant()
	if err != nil {
		return err
	}
	terms := wire.AccessTerms{Digest: q.Value("digest"), Message: q.Value("message")}
	answer, err := q.api.GiveAccess(q.ctx, wire.GrantRequest{Grant: g, AccessTerms: terms}, terms.Digest == "")
	if err != nil {
		kind, _ := g.Principal()
		return q.blameCaller(err, kind)
	}
	if terms.Digest != "" {
		return q.accessChanged(link("upstreams/show", "name", g.Upstream), answer)
	}
	entered := maps.Clone(q.r.Form)
	for _, own := range []string{"csrf", "back", "name", "step", "message"} {
		entered.Del(own)
	}
	q.Here = link("upstreams/give", "name", g.Upstream)
	return q.render("give_preview", "Give access to "+g.Upstream, data{"Answer": &answer, "Entered": entered, "IsGrant": true})
}

// replaceDaysByDate edits the form, so that a preview which is confirmed after midnight keeps its last day.
func (q *request) replaceDaysByDate() error {
	days := q.Value("days")
	if days == "" {
		return nil
	}
	if q.Value("until") != "" {
		return invalidField("days", "give either a last day or a number of days.")
	}
	if n, err := strconv.ParseUint(days, 10, 16); err != nil || n == 0 {
		return invalidField("days", "give the days as a whole number, such as 14.")
	}
	q.r.Form.Set("until", client.ResolveUntil(days+"d", time.Now()))
	q.r.Form.Del("days")
	return nil
}

// accessChanged leads to the page that follows a change of access. It repeats the caveats, so that it never reports a bare success.
func (q *request) accessChanged(next string, answer wire.AccessAnswer) error {
	return q.done(next, answer.Preview.Summary+" You can undo this under History.", append(answer.Preview.Caveats, answer.AllWarnings()...)...)
}

func (q *request) enteredGrant() (wire.Grant, error) {
	holder, isChosen := q.chosenHolder()
	g := wire.Grant{
		Holder: holder, Upstream: q.Value("name"), Tools: []string{"*"}, Until: q.Value("until"), ApproverGroup: q.Value("approvers"),
		PromptsAndResources: q.Value("tools") == "everything", LiftException: q.Value("lift") != "",
		ReadOnly: q.Value("tools") == "read-only",
	}
	if !isChosen {
		return g, invalidField(cmp.Or(q.Value("kind"), "group"), "choose the group, person or agent who gets access.")
	}
	if holder.EveryoneAt != "" {
		g.HostedDomain = q.Value("domain")
	}
	if holder.Agent != "" {
		if err := cmp.Or(q.readPairs("claims", &g.Claims), q.readPairs("own", &g.Own)); err != nil {
			return g, err
		}
	}
	if g.PromptsAndResources || g.ReadOnly || q.Value("tools") == "all" {
		return g, nil
	}
	g.Tools, g.PromptsAndResources = slices.Clone(q.r.Form["tool"]), q.Value("others") != ""
	// An upstream chooses the names of its tools, and a rule would read a * in one as a pattern.
	if i := slices.IndexFunc(g.Tools, toolname.IsPattern); i >= 0 {
		return g, invalid("The name %q would also match other tools. Permit it with a Cedar policy instead.", g.Tools[i])
	}
	for _, pattern := range q.words("pattern") {
		g.Tools = append(g.Tools, strings.TrimPrefix(pattern, g.Upstream+"/"))
	}
	return g, nil
}

// readPairs reads a field with words of the form NAME=VALUE.
func (q *request) readPairs(field string, pairs *manifest.Claims) error {
	for _, word := range q.words(field) {
		if err := pairs.Add(word); err != nil {
			return invalidField(field, "%s.", err)
		}
	}
	return nil
}
