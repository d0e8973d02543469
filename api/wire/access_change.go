package wire

import (
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Holder is a caller as rules name it. Exactly one field is set.
type Holder struct {
	Grantee
	Group      string `json:"group,omitempty" maxLength:"320" doc:"IDP#NAME, or a name that only one identity provider has."`
	Role       string `json:"role,omitempty" maxLength:"63"`
	EveryoneAt string `json:"everyoneAt,omitempty" maxLength:"63" doc:"An identity provider, for all its users."`
}

// Principal returns the kind of the holder, in the words of policytext.Clause.Holder, and its name. Both are empty unless exactly one field
// is set.
func (h Holder) Principal() (kind, name string) {
	for k, n := range map[string]string{"agent": h.Agent, "user": h.User, "group": h.Group, "role": h.Role, "provider": h.EveryoneAt} {
		if n != "" && name != "" {
			return "", ""
		}
		if n != "" {
			kind, name = k, n
		}
	}
	return kind, name
}

// String returns the holder as policytext.Clause.Holder has it.
func (h Holder) String() string {
	kind, name := h.Principal()
	return kind + " " + name
}

// IsSingle reports whether the holder is one agent or one user.
func (h Holder) IsSingle() bool { return h.Grantee != Grantee{} }

// Grantee is an agent or a user.
type Grantee struct {
	Agent string `json:"agent,omitempty" maxLength:"63"`
	User  string `json:"user,omitempty" maxLength:"320"`
}

// String returns "agent NAME" or "user ID". Agents sort before users.
func (g Grantee) String() string {
	if g.User != "" {
		return "user " + g.User
	}
	return "agent " + g.Agent
}

// Grant gives a holder access to a part of an upstream.
type Grant struct {
	Holder
	HostedDomain        string   `json:"hostedDomain,omitempty" maxLength:"253" doc:"With everyoneAt: the Google Workspace domain."`
	Upstream            string   `json:"upstream" minLength:"1" maxLength:"31"`
	Tools               []string `json:"tools,omitempty" maxItems:"1024" nullable:"false" doc:"Names and patterns, without the upstream."`
	PromptsAndResources bool     `json:"promptsAndResources,omitempty" doc:"Also give all prompts and resources."`
	Until               string   `json:"until,omitempty" maxLength:"64" doc:"The last day in UTC, or a time with its zone."`
	ApproverGroup       string   `json:"approverGroup,omitempty" maxLength:"320" doc:"A group of which a member must approve each tool call."`
	ReadOnly            bool     `json:"readOnly,omitempty" doc:"Of these tools, give only those now marked read-only, by their names."`
	LiftException       bool     `json:"liftException,omitempty" doc:"Remove the exceptions for exactly this, and add no permit."`

	Claims manifest.Claims `json:"claims,omitempty" maxProperties:"16" doc:"Give the access only to workloads with all of these claims."`
	Own    manifest.Claims `json:"own,omitempty" maxProperties:"32" doc:"The claim that each of these arguments must equal. Gives only tools."`
}

// Withdrawal takes a tool, or a whole upstream, away from a holder. Only MethodOnly accepts more than an agent or a user.
type Withdrawal struct {
	Holder
	Upstream string `json:"upstream" minLength:"1" maxLength:"31"`
	Tool     string `json:"tool,omitempty" maxLength:"512" doc:"The default is everything on the upstream. With only, * is a wildcard."`
	Method   string `json:"method,omitempty" enum:"edit,forbid,only" doc:"The default is edit, unless the permits cover other items too."`
	Policy   string `json:"policy,omitempty" maxLength:"63" doc:"With only: change just this policy, and add no exception."`
	Rule     string `json:"rule,omitempty" maxLength:"64" doc:"With policy: change just the rule that has this digest in the list of rules."`

	AllowUnknown bool `json:"allowUnknown,omitempty" doc:"With only: add an exception even if the caller or the tool is not known yet."`
	Exception    bool `json:"exception,omitempty" doc:"With only: add an exception, and edit no permit."`
}

// Target returns UPSTREAM/TOOL, or UPSTREAM/* for the whole upstream.
func (w Withdrawal) Target() string {
	if w.Tool == "" {
		return w.Upstream + "/*"
	}
	return w.Upstream + "/" + w.Tool
}

// The methods of a Withdrawal.
const (
	MethodOnly   = "only"   // change nobody else's access
	MethodEdit   = "edit"   // remove the permits from their policies
	MethodForbid = "forbid" // keep the permits, and add a policy that forbids the grantee
)

// ToolSwitch switches a tool off for all present and future callers, or on again.
type ToolSwitch struct {
	Upstream     string `json:"upstream" minLength:"1" maxLength:"31"`
	Tool         string `json:"tool" minLength:"1" maxLength:"512" doc:"A name or a pattern, without the upstream."`
	State        string `json:"state" enum:"off,on"`
	AllowUnknown bool   `json:"allowUnknown,omitempty" doc:"Switch the tool off even if the upstream has not listed it."`
}

// Target returns UPSTREAM/TOOL.
func (s ToolSwitch) Target() string { return raftfsm.ToolID(s.Upstream, s.Tool) }

// The states of a ToolSwitch.
const (
	SwitchOff = "off"
	SwitchOn  = "on"
)
