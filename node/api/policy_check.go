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
	MissingGroups(policy.Request) []string
	// Preview prepares a comparison of the decisions in two states.
	Preview(before, after raftfsm.View) *policy.Preview
}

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
	// User is the id of the request's user, and Groups are the groups with which the request was decided.
	User   string      `json:"user,omitempty"`
	Groups *UserGroups `json:"groups,omitempty"`
	// MissingGroups lists groups of which each would permit the call.
	MissingGroups []string `json:"missingGroups,omitempty" nullable:"false"`
	// Note says why a real call of this user would be refused whatever the policies decide, or that the user is not known.
	Note string `json:"note,omitempty"`
}

// Summary returns "allowed", "denied", or a text such as "needs approval by role leads".
func (d PolicyDecision) Summary() string {
	return policy.Decision{Allowed: d.Allowed, Approvers: d.Approvers}.Summary()
}

// PolicySchema is the schema of the entities and actions that policies can refer to.
type PolicySchema struct {
	Cedar string `json:"cedar" doc:"In the schema syntax of Cedar."`
}

func (a *api) registerPolicyCheck(routes table) {
	type checkInput struct{ Body PolicyRequest }
	handle(routes, operation(auditors, http.MethodPost, "/v1/policy/check", "checkPolicy",
		"Evaluate a call against the policies and explain the decision"),
		func(ctx context.Context, in *checkInput) (*PolicyDecision, error) {
			question, err := a.policyRequest(ctx, in.Body)
			if err != nil {
				return nil, err
			}
			_, d := policy.CheckAllForms(a.Policies.Check, question)
			decision := PolicyDecision{
				Allowed: d.Allowed, Policies: d.Policies, Errors: d.Errors, Missing: d.SuggestedPolicy, Unmet: d.Unmet, Shadow: d.Shadow,
				Causes: d.Causes, Approvers: d.Approvers,
			}
			if question.User != "" {
				a.explainUser(&decision, question, assumesGroups(in.Body))
			}
			return &decision, nil
		})
	handle(routes, operation(everyone.andTeams(), http.MethodGet, "/v1/policy/schema", "getPolicySchema",
		"The Cedar schema of policies"),
		func(context.Context, *struct{}) (*PolicySchema, error) {
			return &PolicySchema{policy.Schema}, nil
		})
}

func assumesGroups(in PolicyRequest) bool { return in.Groups != nil && !in.ActualGroups }

// explainUser adds to a decision what it knows about the request's user.
func (a *api) explainUser(d *PolicyDecision, question policy.Request, assumesGroups bool) {
	view := a.Store.Read()
	d.User, d.MissingGroups = question.User, a.Policies.MissingGroups(question)
	d.Groups = &UserGroups{Names: question.Groups, Source: "request"}
	if !assumesGroups {
		d.Groups = groupsOfUser(view, question.User, question.Time)
	}
	u, isKnown := view.User(question.User)
	if !isKnown {
		d.Note = "no known user has the id " + question.User
		return
	}
	switch status := statusOf(view, u, question.Time); status {
	case UserActive:
	case UserRevoked:
		d.Note = "the user has not signed in since their access was revoked, so only newer tokens work"
	default:
		d.Note = "the user is " + string(status) + ", so their calls are refused whatever the policies say"
	}
}

func (a *api) policyRequest(ctx context.Context, in PolicyRequest) (_ policy.Request, err error) {
	view := a.Store.Read()
	if _, ok := view.Agent(in.Agent); !ok && in.Roles == nil && in.Agent != raftfsm.AgentInteractive {
		return policy.Request{}, huma.Error404NotFound(fmt.Sprintf("there is no agent %q: apply it, or give the roles to assume", in.Agent))
	}
	arguments := jsontext.Value(in.Arguments)
	if len(arguments) > 0 && arguments.Kind() != '{' {
		return policy.Request{}, invalid(manifest.Problems{{Pointer: "/arguments", Message: "must be an object"}})
	}
	in.User, err = findUser(ctx, view, in.User)
	if err != nil {
		return policy.Request{}, err
	}
	facts := identity.FactsOf(view, in.User, a.Clock())
	if assumesGroups(in) {
		facts = facts.WithGroups(in.Groups)
	}
	out := policy.NewRequest(view.AgentOrEmpty(in.Agent), a.Clock())
	if in.Roles != nil {
		out.Roles = in.Roles
	}
	out.User, out.Facts = in.User, facts
	out.Action, out.Upstream, out.Item = in.Action, in.Upstream, in.Item
	out.Arguments, out.Headers = arguments, in.Headers
	out.Era, out.Network = in.Era, in.Network
	if in.Action == "tools/call" {
		out.Item = policy.FullToolName(view, in.Upstream, in.Item)
	}
	return out, nil
}
