package adminconsole

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// shadowWindow is how many of the newest calls are searched for those that a shadow (trial) policy would decide differently.
const shadowWindow = 1000

func policiesPage(q *request) error { return showPolicies(q, data{}) }

func checkPolicy(q *request) error {
	upstream, tool, err := q.tool()
	if err != nil {
		return err
	}
	arguments, err := q.arguments()
	if err != nil {
		return err
	}
	agent := q.Value("agent")
	if agent == "" && q.Value("user") != "" {
		agent = wire.AgentInteractive
	}
	decision, err := q.api.CheckPolicy(q.ctx, wire.PolicyRequest{
		Agent: agent, User: q.Value("user"), ActualGroups: true, Upstream: upstream, Item: tool,
		Arguments: json.RawMessage(arguments),
	})
	if err != nil {
		return err
	}
	return showPolicies(q, data{"Decision": decision})
}

func showPolicies(q *request, d data) error {
	list, err := listResources[manifest.Policy](q, manifest.KindPolicy, "policies")
	if err != nil {
		return err
	}
	if err := q.suggestCalls(d); err != nil {
		return err
	}
	if q.WhyNotAllRecords() == "" && slices.ContainsFunc(list.Items, func(p *manifest.Policy) bool { return p.Spec.Shadow }) {
		found, err := q.api.SearchAudit(q.ctx, client.AuditQuery{Kind: "use", Limit: shadowWindow})
		differing := slices.DeleteFunc(found.Records, func(r wire.AuditRecord) bool { return r.Shadow == "" })
		slices.Reverse(differing)
		found.Records = differing[:min(len(differing), pageSize)]
		d["Audit"] = found
		d["AuditProblem"] = err
		d["Differing"] = len(differing)
		d["Window"] = shadowWindow
	}
	d["List"] = list
	return q.render("policies", "Policies", d)
}

// policyText is a policy as its author wrote it. Rest holds the lines of a long policy that are shown on request.
type policyText struct{ First, Rest string }

// authoredText returns a policy's rules as YAML, or else its Cedar text.
func authoredText(spec manifest.PolicySpec) (policyText, error) {
	const shownLines = 12
	var text strings.Builder
	if len(spec.Allow) == 0 {
		text.WriteString(spec.Cedar)
	} else if rules, err := json.Marshal(manifest.PolicySpec{Allow: spec.Allow}); err != nil {
		return policyText{}, err
	} else if err := yamltext.WriteDocument(&text, rules); err != nil {
		return policyText{}, err
	}
	lines := strings.Split(textfile.Visible(strings.TrimSpace(text.String())), "\n")
	n := min(len(lines), shownLines)
	return policyText{strings.Join(lines[:n], "\n"), strings.Join(lines[n:], "\n")}, nil
}
