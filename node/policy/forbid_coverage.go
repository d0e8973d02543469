package policy

import (
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cedar-policy/cedar-go"
	publicast "github.com/cedar-policy/cedar-go/ast"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Coverage compares the forbids of two agents, including those that ask for an approval. It is not safe for concurrent use.
type Coverage struct {
	view     raftfsm.View
	now      time.Time
	entities *compiled // has only the roles and labels, from which queries build entities
	parsed   map[*raftfsm.Policy][]*statement
	bound    map[boundKey][]boundStatement
}

type boundKey struct {
	agent  string
	effect string
}

// boundStatement is a statement that may apply to one agent.
type boundStatement struct {
	*statement
	stored *raftfsm.Policy
	rest   *ast.Policy // what remains of the statement once the principal is known
	terms  string      // rest as text
}

// Escape is a forbid that restricts one agent, and not another.
type Escape struct {
	Policy *raftfsm.Policy
	// Terms is equal for statements that restrict the same calls, whichever principals they name.
	Terms string
	// IsTotal means that the statement denies every call of the restricted agent.
	IsTotal bool
}

// NewCoverage examines the policies that v enforces at a time.
func NewCoverage(v raftfsm.View, now time.Time) *Coverage {
	return &Coverage{
		view: v, now: now, entities: &compiled{ruleIndex: &ruleIndex{roles: rolesOf(v), labels: labelsOf(v)}},
		parsed: map[*raftfsm.Policy][]*statement{}, bound: map[boundKey][]boundStatement{},
	}
}

// IsShutOut reports whether one statement denies every call of an agent.
func (c *Coverage) IsShutOut(agent *raftfsm.Agent) bool {
	return slices.ContainsFunc(c.bind(agent, policytext.EffectForbid), boundStatement.isTotal)
}

// Escapes returns the forbids of the agent restricted for which other has no equivalent. In doubt it includes a statement.
func (c *Coverage) Escapes(restricted, other *raftfsm.Agent) (found []Escape) {
	for _, f := range c.bind(restricted, policytext.EffectForbid) {
		isEquivalent := func(own boundStatement) bool { return own.isAsStrictAs(f) && (own.terms == f.terms || own.isTotal()) }
		if !slices.ContainsFunc(c.bind(other, policytext.EffectForbid), isEquivalent) && !c.coversEachItem(f, restricted, other) {
			found = append(found, Escape{Policy: f.stored, Terms: f.terms, IsTotal: f.isTotal()})
		}
	}
	return found
}

// bind returns the permits or the forbids that may apply to an agent.
func (c *Coverage) bind(agent *raftfsm.Agent, effect string) []boundStatement {
	key := boundKey{agent.Name, effect}
	found, isKnown := c.bound[key]
	if isKnown {
		return found
	}
	env := c.env(NewRequest(agent, c.now))
	env.Action = eval.Variable("action")
	env.Resource = eval.Variable("resource")
	for p := range c.view.Policies() {
		if p.Shadow || !strings.Contains(p.Cedar, effect) || !mayConcernAgent(p, agent.Name) {
			continue
		}
		if c.parsed[p] == nil {
			c.parsed[p], _ = statements(p) // the text was parsed before it was stored
		}
		for _, s := range c.parsed[p] {
			hasEnded := !s.end.IsZero() && !c.now.Before(s.end)
			if s.forbid != (effect == policytext.EffectForbid) || hasEnded || !s.mayApplyIn(env) {
				continue
			}
			if rest, keep := eval.PartialPolicy(env, s.tree); keep {
				rest.Annotations = nil
				terms := s.after.key() + string(cedar.NewPolicyFromAST((*publicast.Policy)(rest)).MarshalCedar())
				found = append(found, boundStatement{s, p, rest, terms})
			}
		}
	}
	c.bound[key] = found
	return found
}

// mayConcernAgent spares the parsing of plain rules that name only people and other agents, as most do.
func mayConcernAgent(p *raftfsm.Policy, agent string) bool {
	return len(p.Rules) == 0 || slices.ContainsFunc(p.Rules, func(r raftfsm.PolicyRule) bool {
		namesCallers := len(r.Agents)+len(r.Users)+len(r.Groups)+len(r.EveryoneAt) > 0
		return !namesCallers || len(r.Roles) > 0 || slices.Contains(r.Agents, agent)
	})
}

// env returns the environment of a request's agent, in which the context is unknown.
func (c *Coverage) env(r Request) eval.Env {
	q := &query{Request: r, c: c.entities, resource: resourceUID(r)}
	return q.env(types.NewEntityUID(typeAgent, types.String(r.Agent)), eval.Variable("context"))
}

// mayApplyIn takes into account that a forbid also denies if its evaluation fails.
func (s *statement) mayApplyIn(env eval.Env) bool {
	can := outcomeOf(env, s.tree)
	return can.canBeTrue || (s.forbid && !can.canBeFalse)
}

func (s boundStatement) isTotal() bool {
	_, isAnyAction := s.rest.Action.(ast.ScopeTypeAll)
	_, isAnyResource := s.rest.Resource.(ast.ScopeTypeAll)
	return s.approver == "" && s.after == nil && isAnyAction && isAnyResource && len(s.rest.Conditions) == 0
}

// isAsStrictAs reports whether s can stand in for other at a call that both match.
func (s boundStatement) isAsStrictAs(other boundStatement) bool {
	lastsAsLong := s.end.IsZero() || (!other.end.IsZero() && !s.end.Before(other.end))
	appliesAsOften := s.after == nil || s.after.key() == other.after.key()
	return lastsAsLong && appliesAsOften && (s.approver == "" || s.approver == other.approver)
}

// coversEachItem reports whether differently written rules keep the agent other from every item at which f applies to restricted.
//
// A missing permit is not enough, because the next grant would open the gap. The approval of a plain rule is an exception: that rule also
// permits, so extending it to an agent without access would give access.
func (c *Coverage) coversEachItem(f boundStatement, restricted, other *raftfsm.Agent) bool {
	alsoPermits := f.approver != "" && len(f.stored.Rules) > 0 && !f.stored.HasDenyRules()
	names := itemNamesIn(f.statement)
	var permits []boundStatement
	if alsoPermits {
		permits = c.bind(other, policytext.EffectPermit)
	}
	for _, p := range permits {
		names = append(names, itemNamesIn(p.statement)...)
	}
	isExamined := false
	for item := range c.sampleItems(f, unique(names)) {
		if !f.mayApplyIn(c.envAt(restricted, item)) {
			continue
		}
		isExamined = true
		env := c.envAt(other, item)
		isPermitted := !alsoPermits || slices.ContainsFunc(permits, func(p boundStatement) bool { return p.mayApplyIn(env) })
		stops := func(own boundStatement) bool { return own.isAsStrictAs(f) && !outcomeOf(env, own.tree).canBeFalse }
		if isPermitted && !slices.ContainsFunc(c.bind(other, policytext.EffectForbid), stops) {
			return false
		}
	}
	return isExamined || alsoPermits
}

type sampleItem struct{ action, upstream, name string }

func (c *Coverage) envAt(agent *raftfsm.Agent, item sampleItem) eval.Env {
	r := NewRequest(agent, c.now)
	r.Action = item.action
	r.Upstream = item.upstream
	r.Item = item.name
	return c.env(r)
}

// sampleItems yields the listed tools of the upstreams that f can reach, and items of each type with the given names.
func (c *Coverage) sampleItems(f boundStatement, names []string) iter.Seq[sampleItem] {
	tree := eval.PolicyToNode(f.tree).AsIsNode()
	return func(yield func(sampleItem) bool) {
		for u := range c.view.Upstreams() {
			if canMatch, _ := reach(tree, u); !canMatch {
				continue
			}
			for _, action := range actions() {
				for _, name := range names {
					if !yield(sampleItem{action, u.Name, name}) {
						return
					}
				}
			}
			for t := range c.view.Tools(u.Name) {
				if !yield(sampleItem{"tools/call", u.Name, t.Name}) {
					return
				}
			}
		}
	}
}

// itemNamesIn returns the names and patterns of the items in a statement. Taken as a name, a pattern matches itself and the wider patterns,
// so it stands for the items that have not been listed yet.
func itemNamesIn(s *statement) []string {
	names := []string{"*"}
	for _, uid := range s.allEntities {
		if uid.Type == typeTool || uid.Type == typePrompt || uid.Type == typeResource {
			_, name, _ := strings.Cut(string(uid.ID), "/")
			names = append(names, name)
		}
	}
	ast.Inspect(eval.PolicyToNode(s.tree), func(n ast.IsNode) bool {
		if like, ok := n.(ast.NodeTypeLike); ok {
			if name, err := strconv.Unquote(string(like.Value.MarshalCedar())); err == nil {
				names = append(names, name)
			}
		}
		return true
	})
	return names
}
