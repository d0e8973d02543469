package people

import (
	"context"
	"fmt"
	"regexp"

	"github.com/danielgtaylor/huma/v2"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type checkPolicyInput struct{ Body wire.PolicyRequest }

func (a *API) serveCheckPolicy(ctx context.Context, in *checkPolicyInput) (*wire.PolicyDecision, error) {
	question, err := a.policyRequest(ctx, in.Body)
	if err != nil {
		return nil, err
	}
	_, d := policy.CheckAllForms(a.Policies.Check, question)
	decision := wire.PolicyDecision{
		Allowed: d.Allowed, Policies: d.Policies, Errors: d.Errors, Missing: d.SuggestedPolicy, Unmet: d.Unmet, Shadow: d.Shadow,
		Causes: d.Causes, Approvers: d.Approvers, MissingGrant: missingGrant(question, d),
	}
	if question.User != "" {
		a.explainUser(&decision, question, assumesGroups(in.Body))
	}
	return &decision, nil
}

// plainName matches the names that mean only themselves in a rule, in a form's list and between a shell's quotes.
var plainName = regexp.MustCompile(`^[\w.#@|:/+-]+$`)

// missingGrant returns the narrowest grant that a denied call lacks, or nil.
func missingGrant(r policy.Request, d policy.Decision) *permissions.Grant {
	g := &permissions.Grant{Upstream: r.Upstream, Tools: []string{r.Item}}
	g.Agent = r.Agent
	if user := (permissions.Grantee{User: r.User}); r.User != "" && d.DeniedPrincipal == user.String() {
		g.Grantee = user
	}
	if d.SuggestedPolicy == "" || r.Action != "tools/call" || g.Agent == raftfsm.AgentInteractive ||
		!plainName.MatchString(g.Agent+g.User+r.Upstream+r.Item) {
		return nil
	}
	return g
}

func (a *API) serveGetPolicySchema(context.Context, *struct{}) (*wire.PolicySchema, error) {
	return &wire.PolicySchema{Cedar: policy.Schema}, nil
}

func assumesGroups(in wire.PolicyRequest) bool { return in.Groups != nil && !in.ActualGroups }

// explainUser adds to a decision what it knows about the request's user.
func (a *API) explainUser(d *wire.PolicyDecision, question policy.Request, assumesGroups bool) {
	view := a.Store.Read()
	d.User, d.MissingGroups = question.User, a.Policies.MissingGroups(question)
	d.Groups = &wire.UserGroups{Names: question.Groups, Source: "request"}
	if !assumesGroups {
		d.Groups = groupsOfUser(view, question.User, question.Time)
	}
	u, isKnown := view.User(question.User)
	if !isKnown {
		d.Note = "no known user has the id " + question.User
		return
	}
	d.Obstacles = findObstacles(view, u, question)
	switch status := statusOf(view, u, question.Time); status {
	case wire.UserActive:
	case wire.UserRevoked:
		d.Note = "the user has not signed in since their access was revoked, so only newer tokens work"
	default:
		d.Note = "the user is " + string(status) + ", so their calls are refused whatever the policies say"
	}
}

func (a *API) policyRequest(ctx context.Context, in wire.PolicyRequest) (_ policy.Request, err error) {
	view := a.Store.Read()
	if _, ok := view.Agent(in.Agent); !ok && in.Roles == nil && in.Agent != raftfsm.AgentInteractive {
		return policy.Request{}, huma.Error404NotFound(fmt.Sprintf("there is no agent %q: apply it, or give the roles to assume", in.Agent))
	}
	arguments := jsontext.Value(in.Arguments)
	if len(arguments) > 0 && arguments.Kind() != '{' {
		return policy.Request{}, route.Invalid(manifest.Problems{{Pointer: "/arguments", Message: "must be an object"}})
	}
	in.User, err = lookup.FindUser(ctx, view, in.User)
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
