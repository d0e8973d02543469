package wire

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AgentInteractive is the built-in agent as which users' own apps call.
const AgentInteractive = raftfsm.AgentInteractive

// PolicyRequest describes a hypothetical call to evaluate against the policies.
type PolicyRequest struct {
	Agent string `json:"agent" minLength:"1" maxLength:"63"`
	// Roles overrides the agent's roles. If omitted, its actual roles are used.
	Roles []string `json:"roles,omitempty" maxItems:"64" nullable:"false"`
	// User is the user that the agent acts for: IDP#SUB, an email address or a login. Groups, as IDP#NAME, replace that user's actual
	// groups if they are given, even as an empty list.
	User      string          `json:"user,omitempty" maxLength:"320"`
	Groups    []string        `json:"groups,omitzero" maxItems:"1024" nullable:"false"`
	Action    string          `json:"action,omitempty" enum:"tools/call,prompts/get,resources/read" default:"tools/call"`
	Upstream  string          `json:"upstream" minLength:"1" maxLength:"31"`
	Item      string          `json:"item" minLength:"1" maxLength:"2048" doc:"Name of the tool or prompt, or URI of the resource."`
	Arguments json.RawMessage `json:"arguments,omitempty" doc:"Arguments of the call, an object."`
	Era       string          `json:"era,omitempty" enum:"modern,legacy" default:"modern" doc:"Modern is MCP 2026-07-28."`
	Network   netip.Addr      `json:"network,omitzero" doc:"Address of the client."`
	// Headers are the client's headers that would be forwarded to the upstream.
	Headers      map[string]string `json:"headers,omitempty" maxProperties:"16"`
	ActualGroups bool              `json:"actualGroups,omitempty" doc:"Use the user's actual groups even if groups is given."`
	// After replaces the caller's actual earlier calls if it is given, even as an empty list.
	After []manifest.EarlierCall `json:"after,omitzero" maxItems:"64" nullable:"false" doc:"Earlier calls to assume."`

	Workload string          `json:"workload,omitempty" maxLength:"16384" doc:"The CI job or pod that acts as the agent, as IDP#SUB."`
	Claims   manifest.Claims `json:"claims,omitempty" maxProperties:"64" doc:"The claims of the workload's token."`
}

// PolicyDecision is the decision on a PolicyRequest, with its explanation.
type PolicyDecision struct {
	Allowed   bool     `json:"allowed"`
	Approvers []string `json:"approvers,omitempty" nullable:"false" doc:"Roles, or user, that must all approve the call. Allowed is false."`
	// Policies names the policies that determined the decision.
	Policies []string `json:"policies,omitempty" nullable:"false"`
	// Errors holds the errors of policies that could not be evaluated.
	Errors []string `json:"errors,omitempty" nullable:"false"`
	// Missing is a suggested policy that would permit the call.
	Missing string `json:"missing,omitempty"`
	// MissingGrant is Missing as a request to give access. It is set only for tools, and if the names are plain.
	MissingGrant *Grant `json:"missingGrant,omitempty"`
	// MissingRule is Missing as an allow rule. It is set only for prompts and resources whose names have no *.
	MissingRule *manifest.Rule `json:"missingRule,omitempty"`
	// Unmet lists the policies that would permit the call if their conditions were true.
	Unmet []string `json:"unmet,omitempty" nullable:"false"`
	// Causes says which arguments are missing, have the wrong type or are over a limit, and which earlier calls matter.
	Causes []string `json:"causes,omitempty" nullable:"false"`
	After  string   `json:"after,omitempty" doc:"The earlier call that has set off a rule, as SERVER/NAME."`
	// Shadow describes how the decision would differ if the policies in trial mode (shadow policies) were enforced.
	Shadow string `json:"shadow,omitempty"`
	// User is the id of the request's user, and Groups are the groups with which the request was decided.
	User   string      `json:"user,omitempty"`
	Groups *UserGroups `json:"groups,omitempty"`
	// MissingGroups lists groups of which each would permit the call.
	MissingGroups []string `json:"missingGroups,omitempty" nullable:"false"`
	// Note says why a real call of this user would be refused whatever the policies decide, or that the user or tool is not known.
	Note string `json:"note,omitempty"`
	// Obstacles would stop the call now even if the policies allow it, such as an account that is not connected.
	Obstacles []UserFinding `json:"obstacles,omitempty" nullable:"false"`
	// BetterAgent is set if the request's agent is the built-in one, and the user's listed apps or own tokens are less restricted.
	BetterAgent string `json:"betterAgent,omitempty" doc:"For the agent interactive: a less restricted agent of the user's apps or tokens."`
}

// Summary returns "allowed", "denied", or a text such as "needs approval by role leads".
func (d PolicyDecision) Summary() string { return policytext.Summarize(d.Allowed, d.Approvers) }

// IsUserRefused reports whether the user can make no call at all. The first obstacle then says why.
func (d PolicyDecision) IsUserRefused() bool { return d.hasObstacle("access") }

// SuggestedCedar returns Missing, unless a new policy would not help, because the user is refused or the upstream is absent or stopped.
func (d PolicyDecision) SuggestedCedar() string {
	if d.IsUserRefused() || d.hasObstacle("upstream") {
		return ""
	}
	return d.Missing
}

// SuggestedRuleCommand returns the shell command that creates a policy with MissingRule, or "" if that would not help.
func (d PolicyDecision) SuggestedRuleCommand() string {
	if d.MissingRule == nil || d.SuggestedCedar() == "" {
		return ""
	}
	rule, _ := json.Marshal(d.MissingRule) // cannot fail: the rule has only names
	// The denied caller has chosen the item's name, which must not end the shell's quotes.
	return "sallyport create policy NAME 'allow+=" + strings.ReplaceAll(string(rule), "'", `\u0027`) + "'"
}

func (d PolicyDecision) hasObstacle(kind string) bool {
	return slices.ContainsFunc(d.Obstacles, func(f UserFinding) bool { return f.Kind == kind })
}

// PolicySchema is the schema of the entities and actions that policies can refer to.
type PolicySchema struct {
	Cedar string `json:"cedar" doc:"In the schema syntax of Cedar."`
}

// CallChange is an audited call, possibly repeated, that would or might be decided differently after a change.
type CallChange struct {
	Agent    string `json:"agent"`
	User     string `json:"user,omitempty"`
	Workload string `json:"workload,omitempty"`
	Upstream string `json:"upstream"`
	Method   string `json:"method"`
	Item     string `json:"item"`
	Times    int    `json:"times"`
	Now      string `json:"now" doc:"allowed, denied, the approvals that it needs, or what it depends on that is not recorded."`
	Then     string `json:"then"`
}

// RedactionRequest asks for a trial run of a redaction on sample data. The redaction need not be applied.
type RedactionRequest struct {
	Spec   manifest.RedactionSpec `json:"spec"`
	Sample json.RawMessage        `json:"sample" doc:"A tool's structured result, or its arguments."`
}

// RedactedSample is the sample after redaction.
type RedactedSample struct {
	Result   json.RawMessage `json:"result,omitempty" doc:"Hashes are shown as masks."`
	Withheld string          `json:"withheld,omitempty" doc:"The reason, if the whole message would be refused."`
}
