package adminconsole

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// permitPage lets the user choose among the known tools for an agent. No tool is chosen at first.
func permitPage(q *request) error {
	name := q.Value("name")
	if _, _, err := q.api.Get(q.ctx, manifest.KindAgent, name); err != nil {
		return err
	}
	page := q.page()
	if q.team != nil {
		page.Limit = 0 // a page could hold only the tools of other teams
	}
	tools, err := q.api.ToolPage(q.ctx, client.ToolQuery{Schemas: true}, page)
	if err != nil {
		return err
	}
	tools.Items = slices.DeleteFunc(tools.Items, func(t *wire.Tool) bool { return !q.isOwn(manifest.KindUpstream, t.Upstream) })
	q.Here = link("agents/permit", "name", name, "search", q.Value("search"), "after", q.Value("after"))
	return q.render("permit", "Permit tools for "+name, data{"Tools": tools, "Chosen": q.checkedTools()})
}

func (q *request) checkedTools() map[string]bool {
	checked := map[string]bool{}
	for _, tool := range q.r.Form["tool"] {
		checked[tool] = true
	}
	return checked
}

// chosenTools returns the checked tools, followed by the typed patterns. There is at least one.
func (q *request) chosenTools(patterns []string) ([]string, error) {
	tools := slices.Sorted(slices.Values(q.r.Form["tool"]))
	// An upstream chooses the names of its tools, and a rule would read a * in one as a pattern.
	if i := slices.IndexFunc(tools, func(tool string) bool { return strings.Contains(tool, "*") }); i >= 0 {
		return nil, invalid("The name %q would also match other tools. Permit it with a Cedar policy instead.", tools[i])
	}
	for _, pattern := range patterns {
		if pattern != "" && !slices.Contains(tools, pattern) {
			tools = append(tools, pattern)
		}
	}
	if len(tools) == 0 {
		return nil, invalid("Choose at least one tool.")
	}
	return tools, nil
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9]+`)

// newPolicyName makes a name from words. A digest of the policy's content keeps names unique despite sanitizing and truncation.
func (q *request) newPolicyName(words, content string) string {
	name := strings.Trim(notInName.ReplaceAllString(words, "-"), "-")
	return fmt.Sprintf("%.56s-%.3x", q.ownPolicyName(name), sha256.Sum256([]byte(content)))
}

// permit allows one agent to call the chosen tools. It creates a separate policy each time, so that it never overwrites one that is
// managed in files.
func permit(q *request) error {
	agent := q.Value("name")
	tools, err := q.chosenTools([]string{q.Value("pattern")})
	if err != nil {
		return err
	}
	name := q.newPolicyName(agent+"-"+tools[0], agent+" "+strings.Join(tools, " "))
	spec := manifest.PolicySpec{Allow: []manifest.Rule{{Agents: []string{agent}, Tools: tools}}}
	applied, err := q.api.Put(q.ctx, &manifest.Policy{Envelope: envelope(manifest.KindPolicy, name), Spec: spec},
		client.PutOptions{Create: true})
	if statusOf(err) == http.StatusPreconditionFailed {
		return invalid("Policy %s for these tools exists already. Edit it under Policies.", name)
	}
	if err != nil {
		return err
	}
	return q.done(q.agentLink(), fmt.Sprintf("Policy %s permits %s to call %s.", name, agent, strings.Join(tools, ", ")), applied.Warnings...)
}
