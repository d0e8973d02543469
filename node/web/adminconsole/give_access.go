package adminconsole

import (
	"cmp"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// giveAccessPage asks who may use which tools of an upstream, and for how long.
func giveAccessPage(q *request) (err error) {
	name := q.Value("name")
	if _, _, err := q.api.Get(q.ctx, manifest.KindUpstream, name); err != nil {
		return err
	}
	d := data{"Chosen": q.checkedTools(), "Today": time.Now().UTC().Format(time.DateOnly)}
	d["Tools"], err = q.api.ToolPage(q.ctx, client.ToolQuery{Upstream: name, Schemas: true}, client.Page{})
	if err != nil {
		return err
	}
	providers, err := q.providerNames()
	if err != nil {
		return err
	}
	d["HasProviders"], d["Kind"] = len(providers) > 0, cmp.Or(q.Value("kind"), "group")
	if len(providers) == 0 {
		d["Kind"] = cmp.Or(q.Value("kind"), "agent")
	}
	d["Choosers"], err = q.choosers()
	if err != nil {
		return err
	}
	q.Here = link("upstreams/give", "name", name)
	return q.render("give_access", "Give access to "+name, d)
}

// giveAccess writes a policy of its own, so that it never changes one that is managed in files.
func giveAccess(q *request) error {
	upstream := q.Value("name")
	who, err := q.chosenRecipient()
	if err != nil {
		return err
	}
	tools, err := q.toolsToGive()
	if err != nil {
		return err
	}
	var others []string // prompts and resources
	if q.Value("others") != "" {
		others = []string{"*"}
	}
	rule, period := who.rule, "without an end date"
	rule.Until = q.Value("until")
	if rule.Until != "" {
		if !rule.End().After(time.Now()) {
			return invalid("The last day must be today or later, written like %s.", time.Now().UTC().Format(time.DateOnly))
		}
		period = "through " + rule.Until + " (UTC)"
	}
	name := q.newPolicyName(upstream+"-"+who.slug, fmt.Sprintf("%q", [][]string{{upstream, q.Value("kind"), who.id}, tools, others}))
	name, err = q.earlierPolicyName(name, upstream, who)
	if err != nil {
		return err
	}
	document := &manifest.Policy{Envelope: envelope(manifest.KindPolicy, name)}
	document.Spec.Allow = rulesFor(rule, withUpstream(upstream, tools), withUpstream(upstream, others))
	p := proposal{
		Resource: document, Title: "Give access to " + upstream,
		Summary: fmt.Sprintf("%s may use %s of %s, %s. %s", who.description, describeItems(tools, others, others), upstream, period, who.note),
		Next:    link("upstreams/show", "name", upstream), Notice: fmt.Sprintf("%s now has access, by policy %s.", who.description, name),
	}
	p.ETag, err = q.adoptEarlierPolicy(document)
	if err != nil {
		return err
	}
	if p.ETag != "" {
		p.Summary += " This access was given before, so only its end date is replaced."
	}
	return q.propose(p)
}

// toolsToGive returns names and patterns without their upstream.
func (q *request) toolsToGive() ([]string, error) {
	if q.Value("tools") == "all" {
		return []string{"*"}, nil
	}
	patterns := q.words("pattern")
	for i, pattern := range patterns {
		patterns[i] = strings.TrimPrefix(pattern, q.Value("name")+"/")
	}
	return q.chosenTools(patterns)
}

func withUpstream(upstream string, names []string) (ids []string) {
	for _, name := range names {
		ids = append(ids, upstream+"/"+name)
	}
	return ids
}

// rulesFor repeats a rule as often as the limit on its list of tools requires. others are its prompts and resources.
func rulesFor(rule manifest.Rule, tools, others []string) (rules []manifest.Rule) {
	const maxTools = 64
	for part := range slices.Chunk(tools, maxTools) {
		rule.Tools = part
		rules = append(rules, rule)
	}
	rules[0].Prompts, rules[0].Resources = others, others
	return rules
}

// earlierPolicyName returns the name under which the same access was given before, or else name. The two differ after a group is renamed,
// but end with the same digest. A second policy could not shorten the access that the first one gives.
func (q *request) earlierPolicyName(name, upstream string, who recipient) (string, error) {
	rules, err := q.api.AccessRules(q.ctx, upstream)
	digest := name[strings.LastIndex(name, "-"):]
	for _, r := range rules.Items {
		if _, id := r.Principal(); id == who.id && strings.HasSuffix(r.Policy, digest) && q.isOwn(manifest.KindPolicy, r.Policy) {
			return r.Policy, nil
		}
	}
	return name, err
}

// adoptEarlierPolicy turns next into an edit of the policy that gave the same access with any end date, and returns that policy's ETag.
// It returns "" if there is none.
func (q *request) adoptEarlierPolicy(next *manifest.Policy) (etag string, err error) {
	stored, etag, err := q.api.Get(q.ctx, manifest.KindPolicy, next.Metadata.Name)
	if statusOf(err) == http.StatusNotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	earlier := manifest.Declared(stored).(*manifest.Policy)
	for i := range earlier.Spec.Allow {
		earlier.Spec.Allow[i].Until = next.Spec.Allow[0].Until
	}
	if !reflect.DeepEqual(earlier.Spec, next.Spec) {
		return "", invalid("Policy %s gave this access, and has been edited since. Change it under Policies.", next.Metadata.Name)
	}
	next.Metadata = earlier.Metadata
	return etag, nil
}
