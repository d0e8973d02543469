package raftfsm

import (
	"iter"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Policy is a named Cedar policy text.
type Policy struct {
	Meta   `cbor:"1,keyasint" team:"free"`
	Name   string            `cbor:"2,keyasint" team:"own:policy"`
	Labels map[string]string `cbor:"3,keyasint,omitempty" team:"label"`
	Cedar  string            `cbor:"4,keyasint" team:"free"`
	// Rules is set if the Cedar text was generated from rules.
	Rules []PolicyRule `cbor:"5,keyasint,omitempty" team:"fields"`
	// Shadow means that the policy is evaluated and reported, but not enforced.
	Shadow bool `cbor:"6,keyasint,omitempty" team:"free"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty" team:"free"`
}

// PolicyRule permits or forbids the listed callers to use the listed tools, prompts and resources. See manifest.Rule.
type PolicyRule struct {
	Agents    []string         `cbor:"1,keyasint,omitempty" team:"caller:agent"`
	Roles     []string         `cbor:"2,keyasint,omitempty" team:"caller:role"`
	Groups    []string         `cbor:"3,keyasint,omitempty" team:"caller:group"`
	Users     []string         `cbor:"4,keyasint,omitempty" team:"caller:user"`
	Tools     []string         `cbor:"5,keyasint,omitempty" team:"own:upstream"`
	Prompts   []string         `cbor:"6,keyasint,omitempty" team:"own:upstream"`
	Resources []string         `cbor:"7,keyasint,omitempty" team:"own:upstream"`
	Arguments []PolicyArgument `cbor:"8,keyasint,omitempty" team:"free"`
	Approval  *PolicyApproval  `cbor:"9,keyasint,omitempty" team:"fields"`
	// Until is the end date as its author wrote it.
	Until string `cbor:"10,keyasint,omitempty" team:"free" since:"12"`
	// Deny makes the rule forbid what it lists. It is set in all rules of a policy, or in none.
	Deny         bool     `cbor:"11,keyasint,omitempty" since:"13"`
	EveryoneAt   []string `cbor:"12,keyasint,omitempty" team:"everyone" since:"13"`
	HostedDomain string   `cbor:"13,keyasint,omitempty" team:"free" since:"13"`
	// Everyone makes a rule with Deny apply to all agents and users.
	Everyone bool `cbor:"14,keyasint,omitempty" since:"14"`
	// After makes a rule with Deny apply only for a time after an earlier call.
	After *PolicyAfter `cbor:"15,keyasint,omitempty" since:"15"`
	// Unless makes a rule with Deny spare the calls whose arguments are within all of these limits.
	Unless []PolicyArgument `cbor:"16,keyasint,omitempty" since:"16"`
	// Claims limits a permit to the workloads that have all of these values. UnlessClaims makes a rule with Deny spare them.
	Claims       map[string]string `cbor:"17,keyasint,omitempty" team:"free" since:"16"`
	UnlessClaims map[string]string `cbor:"18,keyasint,omitempty" since:"16"`
}

// IsConditional reports whether a rule with Deny spares some calls of its callers and items.
func (r PolicyRule) IsConditional() bool {
	return r.After != nil || len(r.Unless)+len(r.UnlessClaims) > 0
}

// PolicyAfter names the items whose use sets off a rule. See manifest.After.
type PolicyAfter struct {
	Tools        []string `cbor:"1,keyasint,omitempty"`
	Prompts      []string `cbor:"2,keyasint,omitempty"`
	Resources    []string `cbor:"3,keyasint,omitempty"`
	WithinMillis int64    `cbor:"4,keyasint"`
}

// Within returns how long the rule applies after such a use.
func (a *PolicyAfter) Within() time.Duration { return time.Duration(a.WithinMillis) * time.Millisecond }

// Items returns the tools, prompts and resources.
func (a *PolicyAfter) Items() []string { return slices.Concat(a.Tools, a.Prompts, a.Resources) }

// HasAfter reports whether a rule of the policy remembers earlier calls.
func (p *Policy) HasAfter() bool {
	return slices.ContainsFunc(p.Rules, func(r PolicyRule) bool { return r.After != nil })
}

// HasDenyRules reports whether the policy's Cedar text was generated from rules that forbid.
func (p *Policy) HasDenyRules() bool { return len(p.Rules) > 0 && p.Rules[0].Deny }

// End returns the first second, in UTC, in which the rule no longer applies. A date lasts through that day in UTC. The time is zero if
// Until is empty or invalid.
func (r PolicyRule) End() (time.Time, error) {
	if r.Until == "" {
		return time.Time{}, nil
	}
	if day, err := time.Parse(time.DateOnly, r.Until); err == nil {
		return day.AddDate(0, 0, 1), nil
	}
	end, err := time.Parse(time.RFC3339, r.Until)
	return end.UTC().Truncate(time.Second), err
}

// PolicyApproval makes the tool calls of a rule wait for an approval, unless their arguments are within all limits in Unless.
type PolicyApproval struct {
	By     string           `cbor:"1,keyasint" team:"approver"` // a role, or "user" for the caller's own user
	Unless []PolicyArgument `cbor:"2,keyasint,omitempty" team:"free"`
}

// PolicyArgument constrains one argument of the rule's tools.
type PolicyArgument struct {
	Name  string   `cbor:"1,keyasint"`
	Min   *int64   `cbor:"2,keyasint,omitempty"`
	Max   *int64   `cbor:"3,keyasint,omitempty"`
	OneOf []string `cbor:"4,keyasint,omitempty"`
	Like  string   `cbor:"5,keyasint,omitempty"`
	// MinDecimal and MaxDecimal replace Min and Max for bounds with a decimal point, such as 99.50.
	MinDecimal string `cbor:"6,keyasint,omitempty"`
	MaxDecimal string `cbor:"7,keyasint,omitempty"`
	// MinEmpty and MaxEmpty record that a bound was written without a value, so that the warning about it lasts.
	MinEmpty bool `cbor:"8,keyasint,omitempty"`
	MaxEmpty bool `cbor:"9,keyasint,omitempty"`
	// Claim names the claim of the calling workload that the argument must equal.
	Claim string `cbor:"10,keyasint,omitempty" since:"16"`
}

// PutPolicy creates or replaces a policy.
type PutPolicy struct {
	Time   int64  `cbor:"1,keyasint"`
	Policy Policy `cbor:"2,keyasint"`
	Expect Expect `cbor:"3,keyasint,omitempty"`
}

// DeletePolicy removes a policy.
type DeletePolicy struct {
	Name string `cbor:"1,keyasint"`
}

func (c *PutPolicy) apply(tx *txn) (any, error) {
	return nil, replace(tx, tablePolicies, c.Policy.Name, &c.Policy, func(p *Policy) *Meta { return &p.Meta }, c.Time, c.Expect)
}

func (c *DeletePolicy) apply(tx *txn) (any, error) {
	return nil, removeNamed(tx, tablePolicies, c.Name)
}

// Policy finds a policy by name.
func (v View) Policy(name string) (*Policy, bool) {
	return store.Get(v.db, tablePolicies, name)
}

// Policies lists all policies by name.
func (v View) Policies() iter.Seq[*Policy] { return store.All(v.db, tablePolicies) }

// WatchPolicies fires when any policy changes.
func (v View) WatchPolicies() Watch { return watchTable(v, tablePolicies) }

func (m *merge) policies() error { return restoreAll[Policy](m) }
