package adminconsole

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

// Describe says in sentences what a resource does. It returns none for Cedar text, and for the kinds that have a page of their own.
func (d *directory) Describe(resource manifest.Resource) []phrase {
	var p phrase
	switch r := resource.(type) {
	case *manifest.Policy:
		return d.describePolicy(r.Spec, 8)
	case *manifest.Redaction:
		p = d.describeRedaction(r.Spec)
	case *manifest.Check:
		p = d.describeCheck(r.Spec)
	case *manifest.Role:
		p = d.describeRole(r.Spec)
	case *manifest.Team:
		p = d.describeTeam(r.Spec)
	case *manifest.Toolset:
		p = describeToolset(r)
	default:
		return nil
	}
	return []phrase{p.sentence()}
}

// DescribeStored is Describe for a list that has read only the resources' names.
func (d *directory) DescribeStored(k manifest.Kind, name string) []phrase {
	r, _, err := d.q.api.Get(d.q.ctx, k, name)
	if err != nil {
		return []phrase{say("This is not known: " + err.Error())}
	}
	return d.Describe(r)
}

// describeInFull is Describe for the resource's own page.
func (d *directory) describeInFull(resource manifest.Resource) []phrase {
	if r, isPolicy := resource.(*manifest.Policy); isPolicy {
		return d.describePolicy(r.Spec, len(r.Spec.Rules()))
	}
	return d.Describe(resource)
}

func (d *directory) describePolicy(spec manifest.PolicySpec, most int) (sentences []phrase) {
	for i, r := range spec.Rules() {
		if i == most {
			return append(sentences, say(fmt.Sprintf("Open the policy for all of its %d rules.", len(spec.Rules()))))
		}
		opening := d.callers(r).then(" may use ")
		switch {
		case r.After != nil && r.Approval != nil:
			opening = afterPhrase(r.After).then(", ", d.callers(r)).then(" may use ")
		case r.After != nil:
			opening = afterPhrase(r.After).then(", access is denied to ", d.callers(r)).then(" for ")
		case len(spec.Deny) > 0: // "may not use all tools" would suggest that some remain
			opening = say("access is denied").then(" to ", d.callers(r)).then(" for ")
		}
		sentences = append(sentences, slices.Concat(opening, itemsPhrase(r), termsPhrase(r)).sentence())
	}
	return sentences
}

// afterPhrase returns a phrase such as "for 1h after using the tool salary of hr".
func afterPhrase(a *manifest.After) phrase {
	earlier := itemsPhrase(manifest.Rule{Tools: a.Tools, Prompts: a.Prompts, Resources: a.Resources})
	return say("for "+timetext.FormatDuration(time.Duration(a.Within))).then(" after using ", earlier)
}

func (d *directory) callers(r manifest.Rule) phrase {
	if r.Everyone {
		return say("all people and agents")
	}
	var everyone phrase
	if len(r.EveryoneAt) > 0 {
		everyone = say("everyone").then(" at ", allOf(r.EveryoneAt, named))
	}
	if r.HostedDomain != "" {
		everyone = everyone.then(" in the domain ", named(r.HostedDomain))
	}
	return series("and", allOf(r.Users, d.User), everyone, withNoun("group", r.Groups, d.group), withNoun("role", r.Roles, named),
		withNoun("agent", r.Agents, agentPhrase))
}

// upstreamsOfRule returns the names and patterns of the upstreams that a rule covers, in order.
func upstreamsOfRule(r manifest.Rule) (patterns []string) {
	for _, item := range r.Items() {
		pattern, _, _ := strings.Cut(toolname.Canonical(item), "/")
		patterns = append(patterns, pattern)
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// itemsPhrase returns a phrase such as "all tools of crm and wiki, and the tool refund of desk".
func itemsPhrase(r manifest.Rule) (p phrase) {
	var selections []phrase
	upstreams := map[int][]string{} // by index in selections
	for _, upstream := range upstreamsOfRule(r) {
		selection := selectionAt(upstream, r)
		i := slices.IndexFunc(selections, func(other phrase) bool { return slices.Equal(other, selection) })
		if i < 0 {
			i = len(selections)
			selections = append(selections, selection)
		}
		upstreams[i] = append(upstreams[i], upstream)
	}
	for i, selection := range selections {
		if i > 0 {
			p = p.then(", and ")
		}
		p = append(p, selection.then(" of ", allOf(upstreams[i], upstreamPhrase))...)
	}
	return p
}

// selectionAt describes the items that a rule names at one upstream.
func selectionAt(upstream string, r manifest.Rule) phrase {
	namesThere := func(items []string) (names []string) {
		for _, item := range items {
			if name, isThere := strings.CutPrefix(toolname.Canonical(item), upstream+"/"); isThere {
				names = append(names, name)
			}
		}
		return names
	}
	var parts []phrase
	for _, s := range wire.SelectionsOf(namesThere(r.Tools), namesThere(r.Prompts), namesThere(r.Resources)) {
		part := say(s.Words)
		if len(s.Names) > 0 {
			part = part.then(" ", allOf(s.Names, named))
		}
		parts = append(parts, part)
	}
	return series("and", parts...)
}

// termsPhrase describes a rule's conditions, approval and end. Each begins with a comma.
func termsPhrase(r manifest.Rule) (p phrase) {
	if len(r.Claims)+len(r.Arguments) > 0 {
		p = p.then(", if ", series("and", claimsPhrase(r.Claims), argumentsPhrase(r.Arguments)))
	}
	if len(r.UnlessClaims)+len(r.Unless) > 0 {
		p = p.then(", unless ", series("and", claimsPhrase(r.UnlessClaims), argumentsPhrase(r.Unless)))
	}
	if a := r.Approval; a != nil {
		if r.After != nil { // such a rule permits nothing by itself
			p = p.then(" only with ", approvalPhrase(a.By))
		} else {
			p = p.then(", with ", approvalPhrase(a.By))
		}
		if len(a.Unless) > 0 {
			p = p.then(" unless ", argumentsPhrase(a.Unless))
		}
	}
	if r.Until != "" {
		p = p.then(", until " + r.Until)
		if r.End().Before(time.Now()) {
			p = p.then(". This rule has ended")
		}
	}
	return p
}

func approvalPhrase(by string) phrase {
	if by == "user" {
		return say("the user's confirmation")
	}
	return say("approval").then(" by the role ", named(by))
}

func claimsPhrase(claims manifest.Claims) phrase {
	return allOf(slices.Sorted(maps.Keys(claims)), func(name string) phrase {
		return slices.Concat(say("the workload's "), named(name)).then(" is ", named(claims[name]))
	})
}

func argumentsPhrase(arguments map[string]manifest.Argument) phrase {
	bound := func(comparison string, b manifest.Bound) phrase {
		if b.String() == "" {
			return nil
		}
		return say(comparison + b.String())
	}
	return allOf(slices.Sorted(maps.Keys(arguments)), func(name string) phrase {
		a := arguments[name]
		limits := []phrase{bound("at least ", a.Min), bound("at most ", a.Max), series("or", firstFew(a.In, named)...)}
		if a.Like != "" {
			limits = append(limits, slices.Concat(say("like "), named(a.Like)))
		}
		if a.Claim != "" {
			limits = append(limits, slices.Concat(say("the workload's "), named(a.Claim)))
		}
		return named(name).then(" is ", series("and", limits...))
	})
}

// guardScope describes the calls to which a redaction or a check applies, as in "the tool find of crm, for everyone".
func (d *directory) guardScope(agents, groups, upstreams, tools []string) phrase {
	p := allOf(upstreams, upstreamPhrase)
	switch {
	case len(tools)+len(upstreams) == 0:
		p = upstreamPhrase("*")
	case len(upstreams) == 0:
		p = withNoun("tool", tools, named)
	case len(tools) > 0:
		p = withNoun("tool", tools, named).then(" of ", p)
	}
	if len(agents)+len(groups) == 0 {
		return p.then(", for everyone")
	}
	return p.then(", for ", d.callers(manifest.Rule{Agents: agents, Groups: groups}))
}

func (d *directory) describeRedaction(s manifest.RedactionSpec) phrase {
	hidden := slices.Concat(s.Classes, s.Fields)
	for _, pattern := range s.Patterns {
		hidden = append(hidden, pattern.Name)
	}
	verb := map[string]string{"hash": "hashes", "remove": "removes", "refuse": "refuses"}[string(s.Action)]
	return say(cmp.Or(verb, "masks")).then(" ", allOf(hidden, named)).
		then(" in the "+cmp.Or(string(s.Of), "results")+" of ", d.guardScope(s.Agents, s.Groups, s.Upstreams, s.Tools))
}

func (d *directory) describeCheck(s manifest.CheckSpec) phrase {
	p := say("a service examines the "+cmp.Or(string(s.Of), "arguments")).then(" of ", d.guardScope(s.Agents, s.Groups, s.Upstreams, s.Tools))
	switch {
	case s.Shadow:
		return p.then(". It only reports")
	case s.Approver != "":
		return p.then(". It can deny a call, or ask for ", approvalPhrase(s.Approver))
	}
	return p.then(". It can deny a call")
}

func (d *directory) describeRole(s manifest.RoleSpec) phrase {
	p := say("given only to agents that list it")
	if members := d.callers(manifest.Rule{Agents: s.Agents, Groups: s.Groups, Users: s.Users}); len(members) > 0 {
		p = say("given").then(" to ", members)
	}
	if s.Protected {
		p = p.then(". It is protected")
	}
	return p
}

func (d *directory) describeTeam(s manifest.TeamSpec) phrase {
	p := say("owns").then(" ", allOf(s.Owns, named))
	if len(s.Admins) > 0 {
		p = p.then(", and is run by ", allOf(s.Admins, d.admin))
	}
	return p
}

// describeLimits returns a text such as "60 calls a minute on each node", or "" if there is no limit.
func describeLimits(l manifest.Limits) string {
	var parts []string
	add := func(calls uint32, period string) {
		switch {
		case calls == 1:
			parts = append(parts, "1 call "+period)
		case calls > 1:
			parts = append(parts, number(uint64(calls))+" calls "+period)
		}
	}
	if l.ClusterWide {
		add(l.PerMinute, "a minute on all nodes together")
	} else {
		add(l.PerMinute, "a minute on each node")
	}
	add(l.AtOnce, "at once on each node")
	add(l.PerDay, "a day")
	return strings.Join(parts, ", ")
}

func describeToolset(set *manifest.Toolset) phrase {
	const most = 4
	entries := toolsetEntries(set.Spec)
	if len(entries) > most {
		entries = append(entries[:most], say(fmt.Sprint(len(entries)-most, " more")))
	}
	return say("served").then(" at ", named("/mcp/sets/"+set.Metadata.Name)).then(", with ", series("and", entries...))
}

// toolsetEntries returns a phrase for each entry of a tool set.
func toolsetEntries(spec manifest.ToolsetSpec) (entries []phrase) {
	for _, c := range spec.Include {
		p := series("and", withNoun("tool", c.Tools, named), withNoun("prompt", c.Prompts, named), withNoun("resource", c.Resources, named))
		if selectsEverything(c) {
			p = say("all")
		}
		var labels []string
		for key, value := range c.Labels {
			labels = append(labels, key+"="+value)
		}
		slices.Sort(labels)
		if len(labels) > 0 {
			p = p.then(" of ", upstreamPhrase(cmp.Or(c.Upstream, "*"))).then(" with ", withNoun("label", labels, named))
		} else if c.Upstream != "" {
			p = p.then(" of ", upstreamPhrase(c.Upstream))
		}
		entries = append(entries, p)
	}
	for _, item := range spec.Items {
		switch {
		case item.Prompt != "":
			entries = append(entries, withNoun("prompt", []string{item.Prompt}, named))
		case item.Resource != "":
			entries = append(entries, withNoun("resource", []string{item.Resource}, named))
		default:
			entries = append(entries, named(item.Tool))
		}
	}
	return entries
}
