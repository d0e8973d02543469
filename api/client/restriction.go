package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

// Restriction is a rule that remembers earlier calls or limits arguments, as the command line and the console take it.
type Restriction struct {
	// Name is the name of the policy. By default it is derived from the holder, the targets and the names of the limited arguments.
	Name string
	// Holder is zero for everyone.
	Holder wire.Holder
	// After and Guarded each list whole servers, and tools as SERVER/TOOL. Without After, the rule always applies.
	After, Guarded []string
	Within         time.Duration
	// Unless spares the calls whose arguments are within these limits.
	Unless map[string]manifest.Argument
	// UnlessClaims spares the workloads with these claims.
	UnlessClaims manifest.Claims
	// Approver is a role or "user". Without one, the calls are refused.
	Approver string
	Shadow   bool
}

// DraftRestriction returns the policy for a restriction, and sentences that say what it does. Repeating a restriction changes the terms of
// the policy with the derived name. A policy with a chosen name must be new.
func (c *Client) DraftRestriction(ctx context.Context, r Restriction) (_ *Draft, summary string, _ error) {
	rule, err := c.ruleFor(ctx, r.Holder)
	if err != nil {
		return nil, "", err
	}
	if len(r.After) > 0 {
		rule.After = &manifest.After{Within: manifest.Duration(r.Within)}
		rule.After.Tools, rule.After.Prompts, rule.After.Resources = itemsOfTargets(r.After)
	}
	rule.Tools, rule.Prompts, rule.Resources = itemsOfTargets(r.Guarded)
	rule.Unless = r.Unless
	rule.UnlessClaims = r.UnlessClaims
	name := cmp.Or(r.Name, nameOfRestriction(rule))
	draft, err := c.OpenDraft(ctx, manifest.KindPolicy, name)
	if IsNotFound(err) {
		draft, err = NewDraft(manifest.KindPolicy, name), nil
	}
	if err != nil {
		return nil, "", err
	}
	spec := &draft.Resource.(*manifest.Policy).Spec
	var replaced string
	switch {
	case draft.Stored == nil:
	case r.Name != "":
		return nil, "", &wire.Error{Status: http.StatusConflict, Detail: "policy " + name + " exists already: edit it, or choose another name"}
	case !differsOnlyInScopeAndTerms(*spec, rule):
		return nil, "", &wire.Error{Status: http.StatusConflict, Detail: "policy " + name + " has this restriction, with an end date, limits " +
			"or rules that were added since and would be lost: edit that policy instead"}
	case r.Shadow && !spec.Shadow && len(r.Unless)+len(r.UnlessClaims) > 0:
		return nil, "", &wire.Error{
			Status: http.StatusConflict,
			Detail: "policy " + name + " enforces a limit on these arguments or claims, which " +
				"--shadow would lift: give --name to try another limit beside it",
		}
	default:
		replaced = fmt.Sprintf(" This replaces the terms of policy %s (%s).", name, describeTerms(*spec))
		rule.Unless = withOtherBounds(rule.Unless, limitsOf(spec.Deny[0]))
		if kept := widen(&rule, spec.Deny); len(kept) > 0 {
			replaced += " The new terms also apply to what was added to that policy: " + wire.ShortList(kept) + "."
		}
	}
	*spec = manifest.PolicySpec{Deny: withApprover(rule, r.Approver), Shadow: r.Shadow}
	return draft, r.describe(*spec) + replaced, c.CheckDraft(ctx, draft)
}

// withApprover makes a rule ask, unless approver is empty. Only tool calls can wait for an approval, so a second rule keeps refusing the
// prompts and resources, whose arguments and URIs can carry data out as well.
func withApprover(rule manifest.Rule, approver string) []manifest.Rule {
	if approver == "" {
		return []manifest.Rule{rule}
	}
	approval := &manifest.Approval{By: approver, Unless: rule.Unless}
	rule.Unless = nil
	asks, refuses := rule, rule
	asks.Approval, asks.Prompts, asks.Resources = approval, nil, nil
	refuses.Tools = nil
	if len(refuses.Items()) == 0 {
		return []manifest.Rule{asks}
	}
	return []manifest.Rule{asks, refuses}
}

// differsOnlyInScopeAndTerms reports whether a stored policy has the shape that withApprover gives to a rule, apart from the lists that
// widen keeps. Replacing any other policy could lose a rule, an end date or a limit.
func differsOnlyInScopeAndTerms(stored manifest.PolicySpec, rule manifest.Rule) bool {
	rules := stored.Deny
	hasShape := len(rules) == 1 || (len(rules) == 2 && len(rules[1].Tools) == 0 && reflect.DeepEqual(rules[0].After, rules[1].After))
	if !hasShape || slices.ContainsFunc(rules, func(r manifest.Rule) bool { return r.Until != "" }) {
		return false
	}
	limitsSameArguments := slices.Equal(slices.Sorted(maps.Keys(limitsOf(rules[0]))), slices.Sorted(maps.Keys(rule.Unless)))
	limitsSameClaims := !slices.ContainsFunc(rules, func(r manifest.Rule) bool {
		return !slices.Equal(slices.Sorted(maps.Keys(r.UnlessClaims)), slices.Sorted(maps.Keys(rule.UnlessClaims)))
	})
	return limitsSameArguments && limitsSameClaims && (rules[0].After == nil) == (rule.After == nil)
}

// limitsOf returns the limits within which a deny rule spares a call.
func limitsOf(r manifest.Rule) map[string]manifest.Argument {
	if r.Approval != nil {
		return r.Approval.Unless
	}
	return r.Unless
}

// withOtherBounds completes limits with the stored bounds that they do not set, so that adding a minimum does not lift the maximum.
func withOtherBounds(limits, stored map[string]manifest.Argument) map[string]manifest.Argument {
	limits = maps.Clone(limits)
	for name, a := range limits {
		old := stored[name]
		a.Min = cmp.Or(a.Min, old.Min)
		a.Max = cmp.Or(a.Max, old.Max)
		a.Like = cmp.Or(a.Like, old.Like)
		a.Claim = cmp.Or(a.Claim, old.Claim)
		if len(a.In) == 0 {
			a.In = old.In
		}
		limits[name] = a
	}
	return limits
}

// widen adds the callers and items of stored rules to a rule, and returns those that the rule lacked.
func widen(rule *manifest.Rule, stored []manifest.Rule) (added []string) {
	add := func(list *[]string, names []string) {
		for _, name := range names {
			if !slices.Contains(*list, name) {
				*list = append(*list, name)
				added = append(added, name)
			}
		}
	}
	if !rule.Everyone && slices.ContainsFunc(stored, func(r manifest.Rule) bool { return r.Everyone }) {
		rule.Agents, rule.Roles, rule.Groups, rule.Users, rule.EveryoneAt = nil, nil, nil, nil, nil
		rule.Everyone = true
		added = append(added, "all people and agents")
	}
	for _, r := range stored {
		if !rule.Everyone {
			add(&rule.Agents, r.Agents)
			add(&rule.Roles, r.Roles)
			add(&rule.Groups, r.Groups)
			add(&rule.Users, r.Users)
			add(&rule.EveryoneAt, r.EveryoneAt)
		}
		add(&rule.Tools, r.Tools)
		add(&rule.Prompts, r.Prompts)
		add(&rule.Resources, r.Resources)
		if r.After != nil {
			add(&rule.After.Tools, r.After.Tools)
			add(&rule.After.Prompts, r.After.Prompts)
			add(&rule.After.Resources, r.After.Resources)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(added)))
}

// describe says what the restriction does with the terms of its policy.
func (r Restriction) describe(spec manifest.PolicySpec) string {
	opening := "Calls"
	if len(r.After) > 0 {
		opening = fmt.Sprintf("For %s after using %s, calls", timetext.FormatDuration(r.Within), strings.Join(r.After, " or "))
	}
	sentence := fmt.Sprintf("%s to %s %s.", opening, strings.Join(r.Guarded, " and "), describeEffect(spec))
	if _, prompts, _ := itemsOfTargets(r.Guarded); r.Approver != "" && len(prompts) > 0 && !spec.Shadow {
		sentence += " Prompts and resources cannot wait for a person, and are refused."
	}
	return sentence
}

// describeTerms returns a phrase such as "for 1h, calls are refused".
func describeTerms(spec manifest.PolicySpec) string {
	if after := spec.Deny[0].After; after != nil {
		return "for " + timetext.FormatDuration(time.Duration(after.Within)) + ", calls " + describeEffect(spec)
	}
	return "calls " + describeEffect(spec)
}

// describeEffect returns a phrase such as "are refused unless limit.max=100".
func describeEffect(spec manifest.PolicySpec) string {
	rule := spec.Deny[0]
	effect := "are refused"
	switch {
	case spec.Shadow:
		effect = "are not restricted, but only reported in the audit log"
	case rule.Approval != nil:
		effect = "need " + policytext.DescribeApprovers([]string{rule.Approval.By})
	}
	var bounds []string
	limits := limitsOf(rule)
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		a := limits[name]
		for _, bound := range [][2]string{
			{"min", a.Min.String()}, {"max", a.Max.String()}, {"in", strings.Join(a.In, ",")}, {"like", a.Like}, {"claim", a.Claim},
		} {
			if bound[1] != "" {
				bounds = append(bounds, name+"."+bound[0]+"="+bound[1])
			}
		}
	}
	var exemptions []string
	if len(rule.UnlessClaims) > 0 {
		exemptions = append(exemptions, "come from a workload with "+strings.Join(rule.UnlessClaims.List(), " and "))
	}
	if len(bounds) > 0 {
		exemptions = append(exemptions, "meet "+strings.Join(bounds, " and "))
	}
	if len(exemptions) == 0 {
		return effect
	}
	return effect + " unless they " + strings.Join(exemptions, ", and ")
}

// ruleFor returns a rule with only its callers. A person or a group must be known, because a rule for a mistyped name restricts nobody.
func (c *Client) ruleFor(ctx context.Context, h wire.Holder) (manifest.Rule, error) {
	if h == (wire.Holder{}) {
		return manifest.Rule{Everyone: true}, nil
	}
	switch kind, name := h.Principal(); kind {
	case "agent":
		return manifest.Rule{Agents: []string{name}}, nil
	case "role":
		return manifest.Rule{Roles: []string{name}}, nil
	case "provider":
		return manifest.Rule{EveryoneAt: []string{name}}, nil
	case "user":
		user, err := c.RuleUser(ctx, name)
		return manifest.Rule{Users: []string{user.ID}}, err
	case "group":
		group, err := c.Group(ctx, name)
		return manifest.Rule{Groups: []string{group.ID}}, err
	}
	return manifest.Rule{}, &wire.Error{
		Status: http.StatusUnprocessableEntity, Detail: "name one group, person, agent, role or identity provider, or none for everyone",
	}
}

func itemsOfTargets(targets []string) (tools, prompts, resources []string) {
	for _, target := range targets {
		target = toolname.Canonical(target)
		if !strings.Contains(target, "/") {
			target += "/*"
			prompts = append(prompts, target)
			resources = append(resources, target)
		}
		tools = append(tools, target)
	}
	return tools, prompts, resources
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9]+`)

// nameOfRestriction returns a name such as restrict-mail-after-hr-1f3a9c. Its digest covers the callers and the items, but not the terms.
func nameOfRestriction(r manifest.Rule) string {
	firstServer := func(ids []string) string {
		server, _, _ := strings.Cut(strings.Join(ids, "/"), "/")
		return server
	}
	words := "limit-" + firstServer(r.Tools)
	lists := [][]string{r.Agents, r.Roles, r.Groups, r.Users, r.EveryoneAt, r.Tools, r.Prompts}
	if r.After != nil {
		words = "restrict-" + firstServer(r.Tools) + "-after-" + firstServer(r.After.Tools)
		lists = append(lists, r.After.Tools, r.After.Prompts)
	}
	if len(r.Unless) > 0 { // a limit on another argument must not replace this one
		lists = append(lists, slices.Sorted(maps.Keys(r.Unless)))
	}
	if len(r.UnlessClaims) > 0 {
		lists = append(lists, nil, slices.Sorted(maps.Keys(r.UnlessClaims))) // the empty list tells a claim from an argument
	}
	words = notInName.ReplaceAllString(words, "-")
	return fmt.Sprintf("%s-%.3x", strings.TrimRight(fmt.Sprintf("%.56s", words), "-"), sha256.Sum256(fmt.Appendf(nil, "%q", lists)))
}
