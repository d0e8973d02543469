package wire

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
)

// AccessRules lists the enforced rules that concern one upstream. Unlike an AccessReport, its cost does not grow with the number of users.
type AccessRules struct {
	Items []*AccessRule `json:"items" nullable:"false" doc:"Forbids come first, and rules that have ended last."`
	// Roles is separate because many rules can name one role.
	Roles map[string]RoleMembers `json:"roles,omitempty" doc:"The members of the roles that the items name."`
	// FormerGroups is separate because both items and roles name groups.
	FormerGroups map[string]string `json:"formerGroups,omitempty" doc:"The named groups that were renamed or deleted, each with its fate."`

	Notes []string `json:"notes,omitempty" nullable:"false" doc:"What limits access besides the rules."`
}

// Groups returns the groups that the rules name, directly or through a role. A group can appear more than once.
func (a AccessRules) Groups() (ids []string) {
	for _, r := range a.Items {
		if kind, id := r.Principal(); kind == "group" {
			ids = append(ids, id)
		}
	}
	for _, role := range a.Roles {
		ids = append(ids, role.Groups...)
	}
	return ids
}

// AccessRule is a Cedar statement, or a rule as far as it concerns one principal and one upstream.
type AccessRule struct {
	Policy   string `json:"policy"`
	Effect   string `json:"effect" enum:"permit,forbid,approval"`
	Holder   string `json:"holder" doc:"The principal, such as group corp#sales, agent A, role finance, provider corp or every user."`
	UserName string `json:"userName,omitempty" doc:"The name of a holder who is a user. Teams do not get it."`
	Needs    string `json:"needs,omitempty" doc:"Who must approve calls."`
	Cedar    string `json:"cedar,omitempty" doc:"The statement, if the policy is written in Cedar."`

	HostedDomain string `json:"hostedDomain,omitempty" doc:"Limits a holder that is a provider."`
	Approver     string `json:"approver,omitempty" doc:"The role that must approve the calls of an allow rule, or user."`

	After *manifest.After `json:"after,omitempty" nullable:"false" doc:"The rule applies only for a time after one of these calls."`

	Claims       manifest.Claims `json:"claims,omitempty" doc:"The permit holds only for workloads with these claims."`
	UnlessClaims manifest.Claims `json:"unlessClaims,omitempty" doc:"The forbid spares the workloads with these claims."`

	Override *Override `json:"override,omitempty" nullable:"false" doc:"A wider permit defeats the rule's limits or its end."`

	Digest     string                       `json:"digest,omitempty" doc:"Identifies an allow rule within its policy."`
	Tools      []string                     `json:"tools,omitempty" nullable:"false" doc:"Names and patterns, without the upstream."`
	Prompts    []string                     `json:"prompts,omitempty" nullable:"false"`
	Resources  []string                     `json:"resources,omitempty" nullable:"false"`
	Arguments  map[string]manifest.Argument `json:"arguments,omitempty"`
	Exempt     map[string]manifest.Argument `json:"exempt,omitempty" doc:"Calls within these limits need no approval."`
	Unless     map[string]manifest.Argument `json:"unless,omitempty" doc:"The forbid spares the calls within these limits."`
	ByWildcard bool                         `json:"byWildcard,omitempty" doc:"A pattern covers this upstream together with others."`
	End        time.Time                    `json:"end,omitzero"`
	HasEnded   bool                         `json:"hasEnded,omitempty"`
	IsSwitch   bool                         `json:"isSwitch,omitempty" doc:"The rule was written by switching its tool off."`
}

// Principal splits the holder into agent, role, group, user or provider, and its name. Both are empty for one such as "every user".
func (r *AccessRule) Principal() (kind, name string) {
	if strings.HasPrefix(r.Holder, "every") {
		return "", ""
	}
	kind, name, _ = strings.Cut(r.Holder, " ")
	return kind, name
}

// DescribeAfter returns a phrase such as "within 1h after using hr/*". The rule must have After.
func (r *AccessRule) DescribeAfter() string { return policytext.DescribeAfter(r.After.Record()) }

// IsPermit reports whether the rule gives access, rather than restricting it.
func (r *AccessRule) IsPermit() bool { return r.Effect == policytext.EffectPermit }

// RoleMembers summarizes who has a role.
type RoleMembers struct {
	Groups []string `json:"groups,omitempty" nullable:"false"`
	Agents []string `json:"agents,omitempty" nullable:"false"`
	Users  int      `json:"users" doc:"How many users the role names directly."`
}

// Override says that a wider permit defeats the limits on arguments or claims, or the end date, of an allow rule for one of its callers.
type Override struct {
	Policy string `json:"policy"`
	Rule   int    `json:"rule" doc:"The position in spec.allow, from 0."`
	Field  string `json:"field" enum:"arguments,claims,until"`
	Holder string `json:"holder" doc:"The caller as the rule names it, such as group corp#sales."`

	IsPartial bool              `json:"isPartial,omitempty" doc:"The wider permit was found only for some members of the holder."`
	Tool      string            `json:"tool" doc:"The first such tool, as UPSTREAM/NAME."`
	Wider     policytext.Clause `json:"wider"`
}

// IsOfLimits reports whether a limit on arguments or claims is defeated, and not an end date.
func (o Override) IsOfLimits() bool { return o.Field != OverridesUntil }

// Describe returns a sentence without its full stop, such as "the limit does not hold for group corp#staff at desk/list, because ...".
func (o Override) Describe() string {
	term, who := "the limit on "+o.Field, o.Holder
	if !o.IsOfLimits() {
		term = "the end date"
	}
	if o.IsPartial {
		who = "some members of " + who
	}
	wider := strings.TrimSpace(o.Wider.Holder + " " + o.Wider.Terms())
	return fmt.Sprintf("%s does not hold for %s at %s, because policy %s has a wider permit (for %s)",
		term, who, o.Tool, o.Wider.Policy, wider)
}

// Note returns the field, the description and the remedy.
func (o Override) Note() string {
	remedy := "remove that permit"
	switch o.Field {
	case OverridesArguments:
		remedy += ", or write the limit as unless in a deny rule"
	case OverridesClaims:
		remedy += ", or write the limit as unlessClaims in a deny rule"
	}
	return manifest.Problem{Pointer: fmt.Sprint("/spec/allow/", o.Rule, "/", o.Field), Message: o.Describe() + ": " + remedy}.Error()
}

// The values of Override.Field.
const (
	OverridesArguments = "arguments"
	OverridesClaims    = "claims"
	OverridesUntil     = "until"
)

// Selection is a part of the items of a rule, such as "all tools", or "the prompt" with its name. The names are kept apart from the
// words, so that a page can mark them.
type Selection struct {
	Words string
	Names []string
}

// SelectionsOf puts the items of a rule at one upstream into words. The names lack their upstream.
func SelectionsOf(tools, prompts, resources []string) (parts []Selection) {
	if slices.Contains(tools, "*") && slices.Contains(prompts, "*") && slices.Contains(resources, "*") {
		return []Selection{{Words: "all tools, prompts and resources"}}
	}
	add := func(kind string, names []string) {
		switch {
		case len(names) == 0:
		case slices.Contains(names, "*"):
			parts = append(parts, Selection{Words: "all " + kind + "s"})
		case len(names) == 1 && !strings.Contains(names[0], "*"):
			parts = append(parts, Selection{"the " + kind, names})
		default:
			parts = append(parts, Selection{"the " + kind + "s", names})
		}
	}
	add("tool", tools)
	add("prompt", prompts)
	add("resource", resources)
	return parts
}

// DescribeItems returns SelectionsOf as plain text, such as "all tools; the prompt summary".
func DescribeItems(tools, prompts, resources []string) string {
	var parts []string
	for _, s := range SelectionsOf(tools, prompts, resources) {
		if len(s.Names) > 0 {
			s.Words += " " + SomeOf(s.Names, len(s.Names))
		}
		parts = append(parts, s.Words)
	}
	return strings.Join(parts, "; ")
}
