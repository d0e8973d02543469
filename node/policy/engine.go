// Package policy authorizes calls with Cedar policies. The default is to deny, a forbid overrides any permit, and a forbid that cannot be
// evaluated denies the call.
//
// Below it are the other things that decide a call: toolset, redaction, approval, callmark for the rules that remember earlier calls, and
// dailycap.
package policy

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp/resourceuri"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Source provides the replicated state that holds the policies.
type Source interface{ Read() raftfsm.View }

// Engine evaluates requests against the current policies. It is safe for concurrent use.
type Engine struct {
	source  Source
	mu      sync.Mutex // serialises compilation
	current atomic.Pointer[compiled]
}

// New returns an engine that reads its policies from source.
func New(source Source) *Engine { return &Engine{source: source} }

// Request asks whether an agent, possibly acting for a user, may perform an action on one item.
type Request struct {
	Agent string
	// AgentIndex is the version (ModifyIndex) of the agent record that Roles and Labels come from. It is 0 for an agent that is not stored.
	AgentIndex uint64
	Roles      []string // the roles in the agent's own spec; Role resources that list the agent add more
	Labels     map[string]string
	// User is the user that the agent acts for, if any. Then both must be permitted, except that the built-in agent "interactive" needs no
	// permit and only must not be forbidden.
	User string
	person.Facts
	Action   string // an MCP method that acts on one item, such as tools/call
	Upstream string
	Item     string
	// Arguments is the call's JSON arguments object, or nil.
	Arguments jsontext.Value
	Era       string     // "modern" for MCP 2026-07-28, "legacy" for earlier revisions
	Network   netip.Addr // the caller's address
	// Headers are the caller's headers that are forwarded to the upstream.
	Headers map[string]string
	Time    time.Time
	// Hints are the annotations of the tool as the caller's own credential lists it. Unless they are set, the replicated ones apply.
	Hints Hints
	// Marks are the caller's earlier calls, by the clock of Time. Only Check reads them.
	Marks []raftfsm.CallMark
	// Version selects the policies that decide the request.
	Version Version

	mayBeWorkload bool  // the agent has clients, or stands for the members of a role
	reading       uint8 // numbers the readings of the user, so that their cached results do not displace each other
}

// NewRequest begins an agent's request. Other packages must use it, because rules that have ended would apply to a request without a time.
func NewRequest(agent *raftfsm.Agent, at time.Time) Request {
	mayBeWorkload := len(agent.Clients) > 0 || agent.Name == ""
	return Request{Agent: agent.Name, Roles: agent.Roles, Labels: agent.Labels, Time: at, mayBeWorkload: mayBeWorkload}
}

// parsed returns the already parsed statements of the current policies, or nil if none have been compiled yet.
func (e *Engine) parsed() parsed {
	if c := e.current.Load(); c != nil {
		return c.parsed
	}
	return nil
}

// Check decides one request. The result's slices are shared with the cache and must not be modified.
func (e *Engine) Check(r Request) Decision {
	if r.Action == "resources/read" {
		if err := resourceuri.CheckSize(r.Item); err != nil {
			return Decision{Errors: []string{err.Error()}}
		}
	}
	return e.load(r.Version).check(&r)
}

// HasSeveralForms reports whether the item is a URI, which only CheckAllForms can decide.
func (r *Request) HasSeveralForms() bool { return r.Action == "resources/read" }

// CheckAllForms decides a request with check. It decides a resource's URI both as sent and in normalized form, and returns the request
// with the form that was decided last.
func CheckAllForms(check func(Request) Decision, r Request) (Request, Decision) {
	if !r.HasSeveralForms() {
		return r, check(r)
	}
	var decisions []Decision
	isAllowed := resourceuri.Parse(r.Item).IsAllowed(func(form string) resourceuri.Verdict {
		r.Item = form
		decisions = append(decisions, check(r))
		return decisions[len(decisions)-1].Verdict()
	})
	if isAllowed {
		return r, decisions[0]
	}
	return r, decisions[len(decisions)-1]
}

// Verdict classifies the decision on one form of a URI.
func (d Decision) Verdict() resourceuri.Verdict {
	switch {
	case d.Allowed:
		return resourceuri.Allowed
	case len(d.Policies)+len(d.Errors) > 0:
		return resourceuri.Forbidden
	}
	return resourceuri.Unmatched
}

// checkReading decides a request without regard to its doubts.
func (c *compiled) checkReading(r *Request) Decision {
	p := c.plans.getOrDecide(c, c.callerKey(r), r, func(q *query) (*plan, bool) {
		p := q.plan()
		p.guards = q.guards(p.who)
		if !p.read[attrArguments] && !p.read.volatile() {
			return &plan{decision: new(q.decide(p)), guards: p.guards}, true
		}
		if len(q.Groups) <= maxGroupsInPlan {
			for _, who := range p.who {
				q.Get(who.uid)
			}
			q.Get(q.resource)
			if p.read[attrWorkload] {
				q.Get(uidWorkload)
			}
			p.entities = slices.Clip(q.entities)
		}
		return p, true
	})
	if len(p.guards) > 0 {
		return c.checkGuarded(r, p)
	}
	return c.decideUnguarded(r, p)
}

func (c *compiled) decideUnguarded(r *Request, p *plan) Decision {
	if p.decision != nil {
		return *p.decision
	}
	q := c.query(*r)
	q.entities = p.entities
	return q.decide(p)
}

// maxGroupsInPlan bounds the memory of a cached plan, whose entity for the user lists every group.
const maxGroupsInPlan = 32

// plan is what is known about a call before its arguments, headers and time are. It is immutable.
type plan struct {
	decision  *Decision // if it is set, nothing else is needed unless there are guards
	guards    sources   // the other fields leave these out
	who       []principal
	concerned []sources // the candidates of each principal
	read      reads     // the context attributes that the result depends on
	wants     argumentUse
	entities  []types.Entity // of the principals and the resource, which cost more to build than to evaluate; may be nil
}

func (q *query) plan() *plan {
	p := &plan{who: principals(q.Request), read: reads{}}
	for _, who := range p.who {
		found, read := q.candidates(who.uid)
		if isExtensionMethod(q.Action) {
			found = found.withExplicitAction()
		}
		p.concerned = append(p.concerned, found)
		p.read.add(read)
	}
	if p.read[attrArguments] {
		p.wants = mergeArgumentUse(p.concerned)
	}
	return p
}

// decide evaluates the request for the agent and, if there is one, the user.
func (q *query) decide(p *plan) Decision {
	who := p.who
	concerned := p.concerned
	arguments := argumentValues{opaque(), opaque()}
	if p.read[attrArguments] {
		var err error
		if arguments, err = p.wants.values(q.Arguments); err != nil {
			return Decision{Errors: []string{err.Error()}}
		}
	}
	judged := func(shadow bool) Decision {
		d := Decision{Allowed: true}
		var asking, approvers []string
		for i, p := range who {
			switch one := q.evaluate(p, concerned[i], arguments, shadow); {
			case one.NeedsApproval():
				asking = append(asking, one.Policies...)
				approvers = append(approvers, one.Approvers...)
			case p.isAllowedBy(one):
				d.Policies = append(d.Policies, one.Policies...)
			default:
				return one
			}
		}
		if approvers != nil {
			return Decision{Approvers: sortedSet(approvers), Policies: sortedSet(asking)}
		}
		return d
	}
	d := judged(false)
	if slices.ContainsFunc(concerned, sources.hasShadow) || (q.GroupsUnknown != "" && q.dependentOnGroups().hasShadow()) {
		return d.withTrial(judged(true))
	}
	return d
}

func (s sources) hasShadow() bool {
	return slices.ContainsFunc(s, func(p *source) bool { return p.shadow })
}

// enforced returns the policies to enforce. Shadow policies, which are only on trial, are included only if shadow is true.
func (s sources) enforced(shadow bool) sources {
	if shadow || !s.hasShadow() {
		return s
	}
	return slices.DeleteFunc(slices.Clone(s), func(p *source) bool { return p.shadow })
}

// evaluate evaluates the request for one agent or user. If shadow is true, the policies in trial mode (shadow policies) are enforced too.
func (q *query) evaluate(who principal, concerned sources, arguments argumentValues, shadow bool) Decision {
	concerned = concerned.enforced(shadow)
	if who.needsNoPermit && len(concerned) == 0 && q.GroupsUnknown == "" {
		return Decision{}
	}
	r := &q.Request
	request := cedar.Request{
		Principal: who.uid, Action: actionUID(r.Action), Resource: q.resource, Context: types.NewRecord(q.context(arguments, q.user())),
	}
	verdict, diagnostic := cedar.Authorize(concerned, q, request)
	d := Decision{Allowed: verdict == cedar.Allow}
	for _, reason := range diagnostic.Reasons {
		d.Policies = append(d.Policies, string(reason.PolicyID))
	}
	d.Policies = slices.Compact(d.Policies) // see withAttributesAsLabels
	decisive := slices.Clip(d.Policies)
	for _, failed := range diagnostic.Errors {
		decisive = append(decisive, string(failed.PolicyID))
	}
	if exceeded, rest := concerned.splitLimits(decisive); exceeded != nil {
		finder := causeFinder{q.env(who.uid, request.Context), r.Arguments}
		return denyByLimits(who, exceeded, q.evaluate(who, rest, arguments, shadow), concerned, finder)
	}
	var failedForbids []string
	// Cedar ignores a policy whose evaluation fails. Deny instead if that policy is a forbid, or an error would bypass it.
	for _, failed := range diagnostic.Errors {
		if s := concerned.find(string(failed.PolicyID)); s.unknownFact != "" {
			d.Allowed = false
			d.UnknownFact = q.describeUnknown(s.unknownFact)
			d.Errors = append(d.Errors, s.id+": "+d.UnknownFact)
		} else if s.missingClaim != "" {
			d.Allowed = false
			d.Errors = append(d.Errors, s.id+": "+q.describeMissingClaim(s.missingClaim))
		} else if s.forbid {
			d.Allowed = false
			failedForbids = append(failedForbids, string(failed.PolicyID))
			d.Errors = append(d.Errors, fmt.Sprintf("%s: %s", failed.PolicyID, failed.Message))
		}
	}
	permits := false
	if r.GroupsUnknown != "" {
		var forbids []string
		permits, forbids = q.dependOnGroups(who, shadow)
		// Forbids that depend on unknown groups deny the call, unless another forbid already does.
		if len(forbids) > 0 && (d.Allowed || len(d.Policies)+len(d.Errors) == 0) {
			d.GroupsUnknown = r.GroupsUnknown
		}
		for _, id := range forbids {
			d.Allowed = false
			d.Errors = append(d.Errors, fmt.Sprintf("%s: the groups of user %s are not known: %s", id, r.User, r.GroupsUnknown))
		}
	}
	if !d.Allowed && len(d.Errors) == 0 {
		// An approval lifts only the forbids that ask for one, so the other policies must allow the call.
		if approvers, rest := concerned.splitApprovals(r.Action, d.Policies); approvers != nil {
			if without := q.evaluate(who, rest, arguments, shadow); !who.isAllowedBy(without) {
				return without
			}
			d.Approvers = approvers
		}
	}
	if !d.Allowed && len(d.Errors) == 0 && len(d.Policies) == 0 {
		d.Unmet, d.UnmetConditions = q.unmet(who, concerned)
		unmet, causes := q.unmetByClaims(who.uid)
		d.Unmet = append(d.Unmet, unmet...)
		d.Causes = append(d.Causes, causes...)
		if len(d.Unmet) == 0 {
			d.SuggestedPolicy = q.suggest(who)
		}
		if ended := q.describeEnded(who.uid); ended != "" {
			d.Causes = append(d.Causes, ended)
		}
		if r.User != "" {
			d.DeniedPrincipal = who.name
		}
		if permits {
			d.GroupsUnknown = r.GroupsUnknown
		}
		if fact := q.unknownFactOfPermits(who.uid); fact != "" {
			d.UnknownFact = q.describeUnknown(fact)
		}
	}
	if blamed := append(failedForbids, d.Unmet...); len(blamed) > 0 {
		causes, hints := causeFinder{q.env(who.uid, request.Context), r.Arguments}.causes(concerned, blamed)
		if len(hints) > 0 {
			d.hints = slices.Concat(d.Causes, hints)
		}
		d.Causes = append(d.Causes, causes...)
	}
	return d
}

// withExplicitAction drops the permits that apply to any action. A method that the MCP specification does not define must be permitted by
// name.
func (s sources) withExplicitAction() (out sources) {
	for _, p := range s {
		if _, any := p.tree.Action.(ast.ScopeTypeAll); p.forbid || !any {
			out = append(out, p)
		}
	}
	return out
}

// find returns the statement with an id that is known to be in the list.
func (s sources) find(id string) *source {
	return s[slices.IndexFunc(s, func(p *source) bool { return p.id == id })]
}

// MayList reports whether an item appears in the caller's lists. It does if, with the arguments unknown, some permit may apply and no
// forbid is certain to deny it. A tool that needs an approval is listed.
func (e *Engine) MayList(r Request) bool {
	if r.Action == "resources/read" && resourceuri.CheckSize(r.Item) != nil {
		return false
	}
	return e.load(r.Version).mayList(r)
}

func (c *compiled) mayList(r Request) bool { return c.passesEachReading(r, c.mayListReading) }

func (c *compiled) mayListReading(r Request) bool {
	return c.listed.getOrDecide(c, c.audienceKey(&r), &r, func(q *query) (isListed, isStable bool) {
		p := q.plan()
		if isStable = !p.read.volatile(); !p.read[attrArguments] {
			d := q.decide(p)
			return d.Allowed || d.NeedsApproval(), isStable
		}
		for i, who := range p.who {
			if !q.lists(who, p.concerned[i]) {
				return false, isStable
			}
		}
		return true, isStable
	})
}

// lists reports whether some arguments could let the request pass for one agent or user.
func (q *query) lists(who principal, concerned sources) bool {
	if q.GroupsUnknown != "" {
		if _, forbids := q.dependOnGroups(who, false); len(forbids) > 0 {
			return false
		}
	}
	permitted := who.needsNoPermit
	env := q.env(who.uid, types.NewRecord(q.context(unknownArguments(), q.user())))
	for _, p := range concerned.enforced(false) {
		can := outcomeOf(env, p.tree)
		if p.alwaysDenies(q.Action, can) {
			return false
		}
		permitted = permitted || (!p.forbid && can.canBeTrue)
	}
	return permitted
}

// env builds the environment in which Cedar evaluates the request for one agent or user.
func (q *query) env(who, context types.Value) eval.Env {
	return eval.Env{Entities: q, Principal: who, Action: actionUID(q.Action), Resource: q.resource, Context: context}
}

func (q *query) user() types.EntityUID { return types.NewEntityUID(typeUser, types.String(q.User)) }

func actionUID(action string) types.EntityUID {
	return types.NewEntityUID(typeAction, types.String(action))
}

// maxDemands is the maximum number of conditions to quote in a denial.
const maxDemands = 3

// unmet returns the permits that a different context, such as other arguments, could satisfy, and their conditions.
func (q *query) unmet(who principal, concerned sources) (ids, demands []string) {
	env := q.env(who.uid, eval.Variable("context"))
	for _, p := range concerned {
		if !p.forbid && outcomeOf(env, p.tree).canBeTrue {
			ids = append(ids, p.id)
			if demand := p.condition(); demand != "" && len(demands) < maxDemands {
				demands = append(demands, demand)
			}
		}
	}
	return ids, demands
}

// suggest returns the Cedar text of the narrowest permit for the request: one principal, one action and one item. A role would permit its
// other members too.
func (q *query) suggest(who principal) string {
	return fmt.Sprintf("permit (principal == %s, action == %s, resource == %s);",
		who.uid.MarshalCedar(), cedarUID(typeAction, q.Action), q.resource.MarshalCedar())
}

func cedarUID(t types.EntityType, id string) string {
	return string(types.NewEntityUID(t, types.String(id)).MarshalCedar())
}
