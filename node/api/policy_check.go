package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/danielgtaylor/huma/v2"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Policies is the policy engine, which decides what agents may do.
type Policies interface {
	MayUse(policy.Request) bool
	MayList(policy.Request) bool
	Current() (policy.Version, raftfsm.View)
	Check(r policy.Request) policy.Decision
	// Preview prepares a comparison of the decisions in two states.
	Preview(before, after raftfsm.View) *policy.Preview
}

// PolicyRequest describes a hypothetical call to evaluate against the policies.
type PolicyRequest struct {
	Agent string `json:"agent" minLength:"1" maxLength:"63"`
	// Roles overrides the agent's roles. If omitted, its actual roles are used.
	Roles []string `json:"roles,omitempty" maxItems:"64" nullable:"false"`
	// User is the user that the agent acts for, and Groups are the groups to assume for that user. Both are prefixed with the identity
	// provider's name, as IDP#SUB and IDP#NAME.
	User      string          `json:"user,omitempty" maxLength:"320"`
	Groups    []string        `json:"groups,omitempty" maxItems:"1024" nullable:"false"`
	Action    string          `json:"action,omitempty" enum:"tools/call,prompts/get,resources/read" default:"tools/call"`
	Upstream  string          `json:"upstream" minLength:"1" maxLength:"31"`
	Item      string          `json:"item" minLength:"1" maxLength:"2048" doc:"Name of the tool or prompt, or URI of the resource."`
	Arguments json.RawMessage `json:"arguments,omitempty" doc:"Arguments of the call, an object."`
	Era       string          `json:"era,omitempty" enum:"modern,legacy" default:"modern" doc:"Modern is MCP 2026-07-28."`
	Network   netip.Addr      `json:"network,omitzero" doc:"Address of the client."`
	// Headers are the client's headers that would be forwarded to the upstream.
	Headers      map[string]string `json:"headers,omitempty" maxProperties:"16"`
	ActualGroups bool              `json:"actualGroups,omitempty" doc:"Use the user's known groups instead of groups."`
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
	// Unmet lists the policies that would permit the call if their conditions were true.
	Unmet []string `json:"unmet,omitempty" nullable:"false"`
	// Causes says which arguments are missing, have the wrong type or are over a limit.
	Causes []string `json:"causes,omitempty" nullable:"false"`
	// Shadow describes how the decision would differ if the policies in trial mode (shadow policies) were enforced.
	Shadow string `json:"shadow,omitempty"`
}

// Summary returns "allowed", "denied", or a text such as "needs approval by role leads".
func (d PolicyDecision) Summary() string {
	return policy.Decision{Allowed: d.Allowed, Approvers: d.Approvers}.Summary()
}

// PolicySchema is the schema of the entities and actions that policies can refer to.
type PolicySchema struct {
	Cedar string `json:"cedar" doc:"In the schema syntax of Cedar."`
}

func (a *api) registerPolicyCheck(routes huma.API) {
	type checkInput struct{ Body PolicyRequest }
	type checkOutput struct{ Body PolicyDecision }
	huma.Register(routes, operation(authz{roles: security}, http.MethodPost, "/v1/policy/check", "checkPolicy",
		"Evaluate a call against the policies and explain the decision"),
		func(ctx context.Context, in *checkInput) (*checkOutput, error) {
			question, err := a.policyRequest(in.Body)
			if err != nil {
				return nil, a.problem(ctx, err)
			}
			_, d := policy.CheckAllForms(a.Policies.Check, question)
			return &checkOutput{Body: PolicyDecision{
				Allowed: d.Allowed, Policies: d.Policies, Errors: d.Errors, Missing: d.SuggestedPolicy, Unmet: d.Unmet, Shadow: d.Shadow,
				Causes: d.Causes, Approvers: d.Approvers,
			}}, nil
		})
	type schemaOutput struct{ Body PolicySchema }
	huma.Register(routes, operation(authz{roles: everyone, teams: true}, http.MethodGet, "/v1/policy/schema", "getPolicySchema",
		"The Cedar schema of policies"),
		func(context.Context, *struct{}) (*schemaOutput, error) {
			return &schemaOutput{PolicySchema{policy.Schema}}, nil
		})
}

func (a *api) policyRequest(in PolicyRequest) (policy.Request, error) {
	roles, labels, view := in.Roles, map[string]string(nil), a.Store.Read()
	if agent, ok := view.Agent(in.Agent); ok {
		labels = agent.Labels
		if roles == nil {
			roles = agent.Roles
		}
	} else if roles == nil && in.Agent != raftfsm.AgentInteractive {
		return policy.Request{}, huma.Error404NotFound(fmt.Sprintf("there is no agent %q: apply it, or give the roles to assume", in.Agent))
	}
	arguments := jsontext.Value(in.Arguments)
	if len(arguments) > 0 && arguments.Kind() != '{' {
		return policy.Request{}, invalid(manifest.Problems{{Pointer: "/arguments", Message: "must be an object"}})
	}
	unknown := ""
	if in.User != "" && in.ActualGroups {
		in.Groups, unknown = identity.GroupsOf(view, in.User, a.Clock())
	} else if in.User != "" && in.Groups == nil {
		unknown = "give the groups to assume (groups: [...])"
	}
	out := policy.Request{
		Agent: in.Agent, Roles: roles, Labels: labels, User: in.User, Groups: in.Groups, GroupsUnknown: unknown,
		Action: in.Action, Upstream: in.Upstream, Item: in.Item, Arguments: arguments, Era: in.Era, Network: in.Network, Headers: in.Headers,
		Time: a.Clock(),
	}
	if in.Action == "tools/call" {
		out.Item = policy.FullToolName(view, in.Upstream, in.Item)
	}
	if user, ok := view.User(in.User); ok {
		out.Email, out.Claims = user.Email, user.Claims
	}
	return out, nil
}
