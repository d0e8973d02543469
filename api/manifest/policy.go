package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Policy defines the calls that agents and users may make, as simple rules or as Cedar text.
type Policy struct {
	Envelope
	Spec PolicySpec `json:"spec"`
}

// PolicySpec holds a policy's allow rules, its deny rules or its Cedar text.
type PolicySpec struct {
	// Allow are permit rules, which give access.
	Allow []Rule `json:"allow,omitempty" maxItems:"64" nullable:"false" advice:"split it into several policies"`
	// Deny are rules that override every permit. They cannot have `arguments` or `hostedDomain`. A policy has `allow` or `deny`, never both.
	Deny []Rule `json:"deny,omitempty" maxItems:"64" nullable:"false" advice:"split it into several policies"`
	// Cedar is one or more Cedar policies. If you write `allow` or `deny` rules, this field shows their Cedar translation.
	Cedar string `json:"cedar,omitempty" maxLength:"65536" advice:"split it into several policies"`
	// Shadow reports the policy's effect in the audit log without enforcing it.
	Shadow bool `json:"shadow,omitempty"`
}

// Rules returns the policy's deny rules, or else its allow rules. It is empty for a policy that is written in Cedar.
func (s PolicySpec) Rules() []Rule {
	if len(s.Deny) > 0 {
		return s.Deny
	}
	return s.Allow
}

// RulesPointer returns the JSON pointer of Rules.
func (s PolicySpec) RulesPointer() string {
	if len(s.Deny) > 0 {
		return "/spec/deny"
	}
	return "/spec/allow"
}

// Rule permits or forbids each listed caller to use each listed tool, prompt and resource.
type Rule struct {
	// Agents are the agents to which the rule applies.
	Agents []string `json:"agents,omitempty" maxItems:"64" nullable:"false" advice:"use a role, or several rules"`
	// Roles are the roles to which the rule applies.
	Roles []string `json:"roles,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Groups are the groups, as IDP#NAME.
	Groups []string `json:"groups,omitempty" maxItems:"64" nullable:"false" advice:"use a role, or several rules"`
	// Users are the users, as IDP#SUB.
	Users []string `json:"users,omitempty" maxItems:"64" nullable:"false" advice:"use a role, or several rules"`
	// Everyone makes a `deny` rule apply to all present and future agents and users. It is refused in `allow`.
	Everyone bool `json:"everyone,omitzero"`
	// EveryoneAt applies the rule to all users of these identity providers, including guests and self-registered users.
	EveryoneAt []string `json:"everyoneAt,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// HostedDomain limits `everyoneAt` to the users of one Google Workspace domain. It is required if the provider is Google.
	HostedDomain string `json:"hostedDomain,omitempty" maxLength:"253"`
	// Tools are the tools, as SERVER/NAME, where `*` matches anything.
	Tools []string `json:"tools,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Prompts are the prompts, as SERVER/NAME.
	Prompts []string `json:"prompts,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Resources are the resources, as SERVER/URI.
	Resources []string `json:"resources,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Arguments constrains tool arguments by name. Each named argument must be present. If you constrain `ids`, a call that spells it `IDs`
	// is refused. A constrained argument may hold at most 1,000 list items.
	Arguments map[string]Argument `json:"arguments,omitempty" maxProperties:"32"`
	// Unless makes a `deny` rule a limit: a tool call is denied unless every argument named here is present and within its limits,
	// whatever other rules permit.
	Unless map[string]Argument `json:"unless,omitempty" maxProperties:"32"`
	// Claims limits an `allow` rule to the workloads whose tokens have all of these values, such as `ref: refs/heads/main`.
	Claims Claims `json:"claims,omitempty" maxProperties:"16"`
	// UnlessClaims makes a `deny` rule spare the workloads whose tokens have all of these values. Its other callers are denied, whatever
	// other rules permit. With `unless`, a call must meet both.
	UnlessClaims Claims `json:"unlessClaims,omitempty" maxProperties:"16"`
	// After makes a `deny` rule apply only for a time after the caller has used one of these items.
	After *After `json:"after,omitempty" nullable:"false"`
	// Approval makes this rule's tool calls wait for a person's approval. In a `deny` rule it needs `after`, and asks instead of refusing.
	Approval *Approval `json:"approval,omitempty" nullable:"false"`
	// Until is when the rule expires: its last day in UTC, such as 2027-03-31, or a time with its zone, such as 2027-03-31T18:00:00+02:00.
	Until string `json:"until,omitempty"`
}

// Approval says who must approve the calls of a rule, and which calls are exempt.
type Approval struct {
	// By is the role whose members may approve, though never their own calls. The value `user` asks the agent's user to confirm instead.
	By string `json:"by"`
	// Unless skips approval if every argument named here is present and within its limits. For example, `max: 100` skips approval for 99 or
	// 99.5.
	Unless map[string]Argument `json:"unless,omitempty" maxProperties:"32"`
}

// Argument constrains the value of one tool argument.
type Argument struct {
	// Min is the lowest permitted value.
	Min Bound `json:"min,omitzero"`
	// Max is the highest permitted value. The argument must be a whole number unless `min` or `max` has a decimal point, as in 99.50. `min`
	// and `max` allow four decimal places.
	Max Bound `json:"max,omitzero"`
	// In are the permitted strings.
	In []string `json:"in,omitempty" maxItems:"4096" nullable:"false"`
	// Like is a pattern that the string must match, where `*` matches anything.
	Like string `json:"like,omitempty"`
	// Claim is a claim of the calling workload that the string must equal, such as `repository`.
	Claim string `json:"claim,omitempty" maxLength:"256"`
}

func (*Policy) secrets() map[string]value { return nil }

// Validate implements Resource. It does not parse the Cedar text: the policy engine does that.
func (c *Policy) Validate() Problems {
	var p Problems
	c.validate(KindPolicy, c.Spec, &p)
	if strings.TrimSpace(c.Spec.Cedar) == "" && len(c.Spec.Rules()) == 0 {
		p.add("/spec", "is empty: give rules (allow or deny) or Cedar text (cedar), such as permit (principal, action, resource);")
	}
	// A client of 0.5.0 does not know deny. Beside allow, its get and apply would drop the exception. Alone, it keeps the Cedar text.
	if len(c.Spec.Allow) > 0 && len(c.Spec.Deny) > 0 {
		p.add("/spec/deny", "cannot be in one policy with allow: move it to a policy of its own")
	}
	if _, isLeft := c.Metadata.Labels[claimsLabel]; isLeft {
		p.add("/metadata/labels/"+claimsLabel, "says that the policy has conditions on claims, but its rules have none: get it again with "+
			"a client of 0.9.0 or later, because older ones drop them. To remove them on purpose, remove this label too")
	}
	for i, r := range c.Spec.Rules() {
		at := fmt.Sprint(c.Spec.RulesPointer(), "/", i)
		r.validate(at, &p)
		if r.Everyone && len(c.Spec.Deny) == 0 {
			p.add(at+"/everyone", "applies only to deny rules: name the callers, or give everyoneAt for all users of an identity provider")
		}
		if r.After != nil && len(c.Spec.Deny) == 0 {
			p.add(at+"/after", "applies only to deny rules: keep this rule without it, and add a policy that denies")
		}
		if len(r.Unless) > 0 && len(c.Spec.Deny) == 0 {
			p.add(at+"/unless", "applies only to deny rules: write arguments instead, or move the limit to a policy that denies")
		}
		if len(c.Spec.Deny) > 0 && len(r.Arguments) > 0 {
			p.add(at+"/arguments", "apply only to allow rules: to deny the calls outside these limits, write unless instead")
		}
		r.validateClaims(at, len(c.Spec.Deny) > 0, &p)
		if len(c.Spec.Deny) > 0 && r.HostedDomain != "" {
			p.add(at+"/hostedDomain", "applies only to allow rules: remove it")
		}
		if len(c.Spec.Deny) > 0 && r.Approval != nil && r.After == nil {
			p.add(at+"/approval", "needs after in a deny rule: to ask about every call, put approval in an allow rule")
		}
	}
	return p
}

// HasCallers reports whether the rule applies to anybody.
func (r Rule) HasCallers() bool { return r.Everyone || r.hasNamedCallers() }

func (r Rule) hasNamedCallers() bool {
	return len(r.Agents)+len(r.Roles)+len(r.Groups)+len(r.Users)+len(r.EveryoneAt) > 0
}

// IsConditional reports whether a deny rule spares some calls of its callers and items.
func (r Rule) IsConditional() bool { return r.After != nil || len(r.Unless)+len(r.UnlessClaims) > 0 }

// Items returns the rule's tools, prompts and resources.
func (r Rule) Items() []string { return slices.Concat(r.Tools, r.Prompts, r.Resources) }

func (r Rule) validate(at string, p *Problems) {
	checkNames(at+"/agents", r.Agents, p, agentNameProblem)
	checkNames(at+"/roles", r.Roles, p, func(name string) string {
		if !agentName.MatchString(name) {
			return "is not a valid role name"
		}
		return ""
	})
	checkNames(at+"/groups", r.Groups, p, qualifiedNameProblem)
	checkNames(at+"/users", r.Users, p, qualifiedNameProblem)
	r.validateEveryone(at, p)
	if !r.HasCallers() {
		p.add(at, "names no caller: give agents, roles, groups, users or everyoneAt")
	}
	if len(r.Items()) == 0 {
		p.add(at, "covers nothing: give tools, prompts or resources, such as crm/get_customer or crm/*")
	}
	validateItems(at, r.Tools, r.Prompts, r.Resources, p)
	if r.After != nil {
		r.After.validate(at+"/after", p)
	}
	if len(r.Arguments) > 0 && len(r.Tools) == 0 {
		p.add(at+"/arguments", "apply only to tools: give tools, or remove arguments")
	}
	validateArguments(at+"/arguments", r.Arguments, p)
	r.validateUnless(at+"/unless", p)
	r.validateEnd(at+"/until", p)
	if r.Approval == nil {
		return
	}
	if len(r.Prompts)+len(r.Resources) > 0 {
		p.add(at+"/approval", "applies only to tools: move prompts and resources to another rule")
	}
	validateApprover(at+"/approval/by", r.Approval.By, p)
	validateExemption(at+"/approval/unless", r.Approval.Unless, p)
}

func (r Rule) validateUnless(at string, p *Problems) {
	if len(r.Unless) == 0 {
		return
	}
	if len(r.Prompts)+len(r.Resources) > 0 {
		p.add(at, "applies only to tools: move prompts and resources to another rule")
	}
	if r.Approval != nil {
		p.add(at, "cannot be in one rule with approval: to ask only about the calls outside these limits, write approval.unless")
	}
	validateExemption(at, r.Unless, p)
}

// validateExemption checks the limits within which a call escapes a denial or an approval.
func validateExemption(at string, arguments map[string]Argument, p *Problems) {
	validateArguments(at, arguments, p)
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		if a := arguments[name]; a.Min.empty || a.Max.empty {
			p.add(at+"/"+name, "has an empty bound, which would exempt too many calls: give a value, or remove the field")
		}
	}
}

func validateItems(at string, tools, prompts, resources []string, p *Problems) {
	for _, list := range []struct {
		name  string
		items []string
	}{{"tools", tools}, {"prompts", prompts}, {"resources", resources}} {
		checkNames(at+"/"+list.name, list.items, p, func(item string) string {
			if itemIDProblem(item) != "" {
				return "does not name a server: write SERVER/NAME, such as crm/get_customer or crm/*"
			}
			return ""
		})
	}
}

func (r Rule) validateEveryone(at string, p *Problems) {
	// A client of 0.6.0 does not know everyone. Beside other callers, its get and apply would narrow the rule. Alone, they fail.
	if r.Everyone && r.hasNamedCallers() {
		p.add(at+"/everyone", "covers all callers: remove it, or the rule's other callers")
	}
	checkNames(at+"/everyoneAt", r.EveryoneAt, p, func(name string) string {
		if !agentName.MatchString(name) {
			return "is not the name of an identity provider, such as corp"
		}
		return ""
	})
	switch {
	case r.HostedDomain == "":
	case len(r.EveryoneAt) == 0:
		p.add(at+"/hostedDomain", "applies only to everyoneAt: give that, or remove hostedDomain")
	case !dnsName.MatchString(r.HostedDomain) || r.HostedDomain != strings.ToLower(r.HostedDomain):
		p.add(at+"/hostedDomain", "is not a domain in lower case, such as example.com")
	}
}

func validateApprover(at, name string, p *Problems) {
	if !agentName.MatchString(name) {
		p.add(at, "%q names no approver: give the name of a role, or user for a confirmation by the user", name)
	}
}

func validateArguments(at string, arguments map[string]Argument, p *Problems) {
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		a := arguments[name]
		if name == "" || (a.Min.text+a.Max.text+a.Like+a.Claim == "" && len(a.In) == 0) {
			p.add(at+"/"+name, "has no constraint: give min, max, in, like or claim")
		}
		if (a.Min.isDecimal() || a.Max.isDecimal()) && !(a.Min.fitsDecimal() && a.Max.fitsDecimal()) {
			p.add(at+"/"+name, "has a bound with more than %d digits, which cannot be compared with fractions", maxDecimalDigits)
		}
	}
}

// Record converts the document to its stored form, without timestamps. The caller must still translate any rules to Cedar.
func (c *Policy) Record() raftfsm.Policy {
	out := raftfsm.Policy{
		Name: c.Metadata.Name, Labels: c.Metadata.Labels, Description: c.Metadata.Description, Cedar: c.Spec.Cedar, Shadow: c.Spec.Shadow,
	}
	for _, r := range c.Spec.Rules() {
		rule := raftfsm.PolicyRule{
			Agents: r.Agents, Roles: r.Roles, Groups: r.Groups, Users: r.Users, Tools: r.Tools, Prompts: r.Prompts, Resources: r.Resources,
			Arguments: argumentRecords(r.Arguments), Unless: argumentRecords(r.Unless), Until: timetext.WithT(r.Until), After: r.After.Record(),
			Everyone: r.Everyone, EveryoneAt: r.EveryoneAt, HostedDomain: r.HostedDomain, Deny: len(c.Spec.Deny) > 0,
			Claims: r.Claims, UnlessClaims: r.UnlessClaims,
		}
		if a := r.Approval; a != nil {
			rule.Approval = &raftfsm.PolicyApproval{By: a.By, Unless: argumentRecords(a.Unless)}
		}
		out.Rules = append(out.Rules, rule)
	}
	return out
}

func argumentRecords(arguments map[string]Argument) (records []raftfsm.PolicyArgument) {
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		records = append(records, arguments[name].Record(name))
	}
	return records
}

// Record converts the limits on the argument of that name to their stored form.
func (a Argument) Record(name string) raftfsm.PolicyArgument {
	stored := raftfsm.PolicyArgument{Name: name, OneOf: a.In, Like: a.Like, Claim: a.Claim, MinEmpty: a.Min.empty, MaxEmpty: a.Max.empty}
	stored.Min, stored.MinDecimal = a.Min.record()
	stored.Max, stored.MaxDecimal = a.Max.record()
	return stored
}

func argumentsOf(records []raftfsm.PolicyArgument) (arguments map[string]Argument) {
	for _, a := range records {
		if arguments == nil {
			arguments = map[string]Argument{}
		}
		arguments[a.Name] = Argument{
			Min: boundOf(a.Min, a.MinDecimal, a.MinEmpty), Max: boundOf(a.Max, a.MaxDecimal, a.MaxEmpty), In: a.OneOf, Like: a.Like,
			Claim: a.Claim,
		}
	}
	return arguments
}

// PolicyOf converts a stored policy to a document.
func PolicyOf(r *raftfsm.Policy) *Policy {
	spec := PolicySpec{Cedar: r.Cedar, Shadow: r.Shadow}
	for _, rule := range r.Rules {
		written := Rule{
			Agents: rule.Agents, Roles: rule.Roles, Groups: rule.Groups, Users: rule.Users, Tools: rule.Tools, Prompts: rule.Prompts,
			Resources: rule.Resources, Arguments: argumentsOf(rule.Arguments), Until: rule.Until, After: afterOf(rule.After),
			Everyone: rule.Everyone, EveryoneAt: rule.EveryoneAt, HostedDomain: rule.HostedDomain, Unless: argumentsOf(rule.Unless),
			Claims: rule.Claims, UnlessClaims: rule.UnlessClaims,
		}
		if a := rule.Approval; a != nil {
			written.Approval = &Approval{By: a.By, Unless: argumentsOf(a.Unless)}
		}
		if rule.Deny {
			spec.Deny = append(spec.Deny, written)
		} else {
			spec.Allow = append(spec.Allow, written)
		}
	}
	return &Policy{Envelope: envelope(KindPolicy, r.Name, r.Description, r.Labels, r.Meta), Spec: spec}
}
