package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Policy defines the calls that agents and users may make, as simple allow rules or as Cedar text.
type Policy struct {
	Envelope
	Spec PolicySpec `json:"spec"`
}

// PolicySpec holds a policy's allow rules or its Cedar text.
type PolicySpec struct {
	// Allow are permit rules, which the node translates to Cedar.
	Allow []Rule `json:"allow,omitempty" maxItems:"64" nullable:"false" advice:"split it into several policies"`
	// Cedar is one or more Cedar policies. With `allow`, it holds the translation.
	Cedar string `json:"cedar,omitempty" maxLength:"65536" advice:"split it into several policies"`
	// Shadow reports the policy's effect in the audit log without enforcing it.
	Shadow bool `json:"shadow,omitempty"`
}

// Rule permits each listed agent, role, group and user to use each listed tool, prompt and resource.
type Rule struct {
	// Agents are the permitted agents.
	Agents []string `json:"agents,omitempty" maxItems:"64" nullable:"false" advice:"use a role, or several rules"`
	// Roles are the permitted roles.
	Roles []string `json:"roles,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Groups are the permitted groups, as IDP#NAME.
	Groups []string `json:"groups,omitempty" maxItems:"64" nullable:"false" advice:"use a role, or several rules"`
	// Users are the permitted users, as IDP#SUB.
	Users []string `json:"users,omitempty" maxItems:"64" nullable:"false" advice:"use a role, or several rules"`
	// Tools are the tools, as UPSTREAM/NAME, where `*` matches anything.
	Tools []string `json:"tools,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Prompts are the prompts, in the same form.
	Prompts []string `json:"prompts,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Resources are the resources, in the same form.
	Resources []string `json:"resources,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Arguments constrains tool arguments by name. Each named argument must be present. A call is refused if it spells such a name in
	// another case, or if the argument has a list of more than 1,000 items.
	Arguments map[string]Argument `json:"arguments,omitempty" maxProperties:"32"`
	// Approval makes the tool calls that the rule permits wait for a person.
	Approval *Approval `json:"approval,omitempty" nullable:"false"`
	// Until ends the rule: after a day in UTC, such as 2027-03-31, or at a time with its zone, such as 2027-03-31T18:00:00+02:00.
	Until string `json:"until,omitempty"`
}

// Approval says who must approve the calls of a rule, and which calls are exempt.
type Approval struct {
	// By is the role of which another member must approve, or `user` for a confirmation by the user for whom the agent acts.
	By string `json:"by"`
	// Unless exempts the calls whose arguments are all present and within these limits. Fractions are compared too.
	Unless map[string]Argument `json:"unless,omitempty" maxProperties:"32"`
}

// Argument constrains the value of one tool argument.
type Argument struct {
	// Min is the lowest permitted value.
	Min Bound `json:"min,omitzero"`
	// Max is the highest permitted value. Fractions are permitted only if `min` or `max` has a decimal point, as in 99.50.
	// A limit can have four decimal places.
	Max Bound `json:"max,omitzero"`
	// In are the permitted strings.
	In []string `json:"in,omitempty" maxItems:"4096" nullable:"false"`
	// Like is a pattern that the string must match, where `*` matches anything.
	Like string `json:"like,omitempty"`
}

func (*Policy) secrets() map[string]value { return nil }

// Validate implements Resource. It does not parse the Cedar text: the policy engine does that.
func (c *Policy) Validate() Problems {
	var p Problems
	c.validate(KindPolicy, c.Spec, &p)
	if strings.TrimSpace(c.Spec.Cedar) == "" && len(c.Spec.Allow) == 0 {
		p.add("/spec", "is empty: give rules (allow) or Cedar text (cedar), such as permit (principal, action, resource);")
	}
	for i, r := range c.Spec.Allow {
		r.validate(fmt.Sprintf("/spec/allow/%d", i), &p)
	}
	return p
}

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
	if len(r.Agents)+len(r.Roles)+len(r.Groups)+len(r.Users) == 0 {
		p.add(at, "names no caller: give agents, roles, groups or users")
	}
	if len(r.Tools)+len(r.Prompts)+len(r.Resources) == 0 {
		p.add(at, "permits nothing: give tools, prompts or resources, such as crm/get_customer or crm/*")
	}
	for _, list := range []struct {
		name  string
		items []string
	}{{"tools", r.Tools}, {"prompts", r.Prompts}, {"resources", r.Resources}} {
		checkNames(at+"/"+list.name, list.items, p, func(item string) string {
			if itemIDProblem(item) != "" {
				return "does not name an upstream: write UPSTREAM/NAME, such as crm/get_customer or crm/*"
			}
			return ""
		})
	}
	if len(r.Arguments) > 0 && len(r.Tools) == 0 {
		p.add(at+"/arguments", "apply only to tools: give tools, or remove arguments")
	}
	validateArguments(at+"/arguments", r.Arguments, p)
	r.validateEnd(at+"/until", p)
	if r.Approval == nil {
		return
	}
	if len(r.Prompts)+len(r.Resources) > 0 {
		p.add(at+"/approval", "applies only to tools: move prompts and resources to another rule")
	}
	validateApprover(at+"/approval/by", r.Approval.By, p)
	validateArguments(at+"/approval/unless", r.Approval.Unless, p)
	for _, name := range slices.Sorted(maps.Keys(r.Approval.Unless)) {
		if a := r.Approval.Unless[name]; a.Min.empty || a.Max.empty {
			p.add(at+"/approval/unless/"+name, "has an empty bound, which would exempt too many calls: give a value, or remove the field")
		}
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
		if name == "" || a.Min.text+a.Max.text+a.Like == "" && len(a.In) == 0 {
			p.add(at+"/"+name, "has no constraint: give min, max, in or like")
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
	for _, r := range c.Spec.Allow {
		rule := raftfsm.PolicyRule{
			Agents: r.Agents, Roles: r.Roles, Groups: r.Groups, Users: r.Users, Tools: r.Tools, Prompts: r.Prompts, Resources: r.Resources,
			Arguments: argumentRecords(r.Arguments), Until: r.Until,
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
		a := arguments[name]
		stored := raftfsm.PolicyArgument{Name: name, OneOf: a.In, Like: a.Like, MinEmpty: a.Min.empty, MaxEmpty: a.Max.empty}
		stored.Min, stored.MinDecimal = a.Min.record()
		stored.Max, stored.MaxDecimal = a.Max.record()
		records = append(records, stored)
	}
	return records
}

func argumentsOf(records []raftfsm.PolicyArgument) (arguments map[string]Argument) {
	for _, a := range records {
		if arguments == nil {
			arguments = map[string]Argument{}
		}
		arguments[a.Name] = Argument{
			Min: boundOf(a.Min, a.MinDecimal, a.MinEmpty), Max: boundOf(a.Max, a.MaxDecimal, a.MaxEmpty), In: a.OneOf, Like: a.Like,
		}
	}
	return arguments
}

// PolicyOf converts a stored policy to a document.
func PolicyOf(r *raftfsm.Policy) *Policy {
	spec := PolicySpec{Cedar: r.Cedar, Shadow: r.Shadow}
	for _, rule := range r.Rules {
		allow := Rule{
			Agents: rule.Agents, Roles: rule.Roles, Groups: rule.Groups, Users: rule.Users, Tools: rule.Tools, Prompts: rule.Prompts,
			Resources: rule.Resources, Arguments: argumentsOf(rule.Arguments), Until: rule.Until,
		}
		if a := rule.Approval; a != nil {
			allow.Approval = &Approval{By: a.By, Unless: argumentsOf(a.Unless)}
		}
		spec.Allow = append(spec.Allow, allow)
	}
	return &Policy{Envelope: envelope(KindPolicy, r.Name, r.Description, r.Labels, r.Meta), Spec: spec}
}
