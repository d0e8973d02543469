package oversight

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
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
	decided, d := policy.CheckAllForms(a.Policies.Check, question)
	version, view := a.Policies.Current()
	decision := wire.PolicyDecision{
		Allowed: d.Allowed, Policies: decidingPolicies(view, d), Errors: d.Errors, Missing: d.SuggestedPolicy, Unmet: d.Unmet,
		Shadow: d.Shadow, Causes: d.Causes, Approvers: d.Approvers, Obstacles: findObstacles(view, version, question),
	}
	explainEarlierCalls(&decision, d)
	if question.User != "" {
		a.explainUser(&decision, question, assumesGroups(in.Body))
	}
	if question.User != "" && question.Agent == raftfsm.AgentInteractive && in.Body.Roles == nil && !d.Allowed {
		if best := a.Policies.BestOwnAgent(view, question); best != question.Agent {
			decision.BetterAgent = best
		}
	}
	if linked := question.Doubts.IDs(); len(linked) > 0 && d.Doubt != "" {
		decision.Causes = append(slices.Clip(decision.Causes), "the restrictions of "+strings.Join(linked, ", ")+" apply to this person too")
	}
	if _, exists := view.Upstream(question.Upstream); exists && !decision.IsUserRefused() {
		decision.MissingGrant = missingGrant(question, d)
		decision.MissingRule = missingRule(decided, d)
	}
	if isUnlistedTool(view, question) {
		note := fmt.Sprintf("%s has listed no tool %q, so check its name", question.Upstream, question.Item)
		decision.Note = strings.TrimPrefix(decision.Note+"; "+note, "; ")
	}
	for _, name := range slices.Sorted(maps.Keys(in.Body.Claims)) {
		if problem := identity.UnkeptClaimProblem(view, name); problem != "" {
			decision.Note = strings.TrimPrefix(decision.Note+"; "+problem, "; ")
		}
	}
	return &decision, nil
}

// decidingPolicies leaves out the permits that have matched a call which is denied because a forbid could not be evaluated.
func decidingPolicies(v raftfsm.View, d policy.Decision) []string {
	if len(d.Errors) == 0 {
		return d.Policies
	}
	return slices.DeleteFunc(slices.Clone(d.Policies), func(id string) bool {
		name, _, _ := strings.Cut(id, "#")
		p, ok := v.Policy(name)
		return ok && !slices.ContainsFunc(policy.Forbids(p), func(f policy.Prohibition) bool { return f.ID == id })
	})
}

// isUnlistedTool reports whether the upstream has listed tools, but not the called one. That is no obstacle, because the tool may be new,
// or be listed only for some accounts.
func isUnlistedTool(v raftfsm.View, call policy.Request) bool {
	if _, isListed := v.Tool(call.Upstream, call.Item); isListed || call.Action != "tools/call" {
		return false
	}
	for range v.Tools(call.Upstream) {
		return true
	}
	return false
}

// plainName matches the names that mean only themselves in a rule, in a form's list and between a shell's quotes.
var plainName = regexp.MustCompile(`^[\w.#@|:/+-]+$`)

// granteeWithoutPermit returns the agent or user for whom a denied call lacks a permit. ok is false if no rule would help.
func granteeWithoutPermit(r policy.Request, d policy.Decision) (g wire.Grantee, ok bool) {
	g.Agent = r.Agent
	if user := (wire.Grantee{User: r.User}); r.User != "" && d.DeniedPrincipal == user.String() {
		g = user
	}
	return g, d.SuggestedPolicy != "" && g.Agent != raftfsm.AgentInteractive
}

// missingGrant returns the narrowest grant that a denied tool call lacks, or nil.
func missingGrant(r policy.Request, d policy.Decision) *wire.Grant {
	who, ok := granteeWithoutPermit(r, d)
	if !ok || r.Action != "tools/call" || !plainName.MatchString(who.Agent+who.User+r.Upstream+r.Item) {
		return nil
	}
	return &wire.Grant{Holder: wire.Holder{Grantee: who}, Upstream: r.Upstream, Tools: []string{r.Item}}
}

// missingRule returns the rule that a denied prompt or resource lacks, or nil. A grant would be too wide, because it gives all of them.
func missingRule(r policy.Request, d policy.Decision) *manifest.Rule {
	who, ok := granteeWithoutPermit(r, d)
	if !ok || r.Item == "" || toolname.IsPattern(r.Item) {
		return nil
	}
	rule := &manifest.Rule{Agents: []string{who.Agent}}
	if who.User != "" {
		rule = &manifest.Rule{Users: []string{who.User}}
	}
	switch items := []string{r.Upstream + "/" + r.Item}; r.Action {
	case "prompts/get":
		rule.Prompts = items
	case "resources/read":
		rule.Resources = items
	default:
		return nil
	}
	return rule
}

func (a *API) serveGetPolicySchema(context.Context, *struct{}) (*wire.PolicySchema, error) {
	return &wire.PolicySchema{Cedar: policy.Schema}, nil
}

func assumesGroups(in wire.PolicyRequest) bool { return in.Groups != nil && !in.ActualGroups }

// explainUser adds to a decision what it knows about the request's user.
func (a *API) explainUser(d *wire.PolicyDecision, question policy.Request, assumesGroups bool) {
	view := a.Store.Read()
	d.User = question.User
	if !d.IsUserRefused() { // such a user may be a member already, whose groups are only forgotten
		d.MissingGroups = a.Policies.MissingGroups(question)
	}
	d.Groups = &wire.UserGroups{Names: question.Groups, Doubtful: question.Doubts.Groups(), Source: "request"}
	if !assumesGroups {
		d.Groups = groupsOfUser(view, question.User, question.Time)
	}
	u, isKnown := view.User(question.User)
	if !isKnown {
		d.Note = "no known user has the id " + question.User
		return
	}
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
	in.User, err = lookup.FindUser(ctx, view, lookup.PreferCallingID(ctx, view, in.User))
	if err != nil {
		return policy.Request{}, err
	}
	facts := identity.FactsOf(view, in.User, a.Clock())
	if assumesGroups(in) {
		facts = facts.WithGroups(qualifyGroups(in.Groups, in.User))
	}
	facts.Workload = identity.AssumeWorkload(view, in.Agent, in.Workload, in.Claims)
	if facts.Workload != nil && in.User != "" {
		return policy.Request{}, route.Invalid(manifest.Problems{{
			Pointer: "/user", Message: "cannot be given with a workload or claims, because a workload acts for no user",
		}})
	}
	out := policy.NewRequest(view.AgentOrEmpty(in.Agent), a.Clock())
	if in.Roles != nil {
		out.Roles = in.Roles
	}
	out.User = in.User
	out.Facts = facts
	out.Action = in.Action
	out.Upstream = in.Upstream
	out.Item = in.Item
	out.Arguments = arguments
	out.Headers = in.Headers
	out.Era = in.Era
	out.Network = in.Network
	if in.Action == "tools/call" {
		out.Item = policy.FullToolName(view, in.Upstream, in.Item)
	}
	out.Marks = policy.MarksOf(view, &out)
	if in.After != nil {
		out.Marks, err = assumedMarks(view, in.After, out.Time)
	}
	return out, err
}

// qualifyGroups puts the user's identity provider before the groups that name none.
func qualifyGroups(groups []string, user string) []string {
	provider, _, _ := strings.Cut(user, "#")
	qualified := slices.Clone(groups)
	for i, group := range groups {
		if !strings.Contains(group, "#") {
			qualified[i] = provider + "#" + group
		}
	}
	return qualified
}
