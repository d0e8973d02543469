package policy

import (
	"slices"
	"strings"
	"time"

	publicast "github.com/cedar-policy/cedar-go/ast"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"

	"github.com/sallyport-gateway/sallyport/api/policytext"
)

// Outlook is how the policies decide all possible calls of an item. Allowed and Denied hold for every call.
type Outlook struct {
	Verdict string              `json:"verdict" enum:"allowed,conditional,approval,denied"`
	Clauses []policytext.Clause `json:"clauses,omitempty" nullable:"false" doc:"The statements that can apply. It is empty if no permit can."`
}

// Survey works out what one caller may do, without a particular call. It is for administrators: its conditions may be confidential.
// It is not safe for concurrent use.
type Survey struct {
	c        *compiled
	caller   Request
	who      []surveyed
	ofCaller *query // has no item
	// latestHeld caches heldAt for latestUpstream, and rests caches restOf by the permits' positions.
	latestUpstream string
	latestHeld     []sources
	rests          map[int]*ast.Policy
	// doubtful surveys the further readings of the user.
	doubtful []*Survey
	// otherAgents is set by SurveyPerson.
	otherAgents func() []otherAgent
	mode        surveyMode
}

// surveyMode holds the settings that a survey passes on to those of its readings and other agents.
type surveyMode struct {
	isForNow, isAlone, omitsAgentPermits bool
	shared                               Evaluations // may be nil
}

// Survey prepares the questions about the agent and user of r. The request's action, item and context are ignored, and its time
// only rules out the rules that have ended.
func (v Version) Survey(r Request) *Survey {
	s := &Survey{c: v.compiled, caller: r, who: v.compiled.surveyedOf(&r), ofCaller: v.compiled.query(r), rests: map[int]*ast.Policy{}}
	s.ofCaller.isAnyWorkload = r.mayBeWorkload && r.User == "" && r.Workload == nil
	for _, reading := range s.c.readings(r)[1:] {
		s.doubtful = append(s.doubtful, v.Survey(reading))
	}
	return s
}

// ForNow returns a survey in which the end of a rule does not make its permit conditional.
func (s *Survey) ForNow() *Survey {
	now := *s
	now.mode.isForNow = true
	return &now
}

// Alone returns the survey of an agent for only those calls in which it acts for no user.
func (s *Survey) Alone() *Survey {
	alone := *s
	alone.mode.isAlone = true
	return &alone
}

// Audience identifies the callers who have the same outlooks at an upstream. ok is false if they may hold for this caller alone.
//
// Reports ask this for every caller at every upstream, so it must cost much less than an outlook.
func (s *Survey) Audience(upstream string) (audience string, ok bool) {
	id, ok := s.appendAudience(make([]byte, 0, 64), upstream)
	return string(id), ok
}

func (s *Survey) appendAudience(id []byte, upstream string) (_ []byte, ok bool) {
	if s.caller.GroupsUnknown != "" { // an outlook does not have the reason, so all such users of a provider are alike
		idp, _ := splitUser(s.caller.User)
		id = append(id, idp...)
	}
	id = append(id, '#', byte(len(s.who)))
	places := s.c.placesOf(upstream)
	for _, who := range s.who {
		if id, ok = s.c.appendMentioned(id, who.mentions, places); !ok {
			return nil, false
		}
	}
	for _, other := range s.alternativesAt(upstream) {
		id = append(id, "+"+other.agent.Name+" "...)
		if id, ok = s.c.appendMentioned(id, s.c.mentionsOfAgent(new(s.caller.Through(other.agent))), places); !ok {
			return nil, false
		}
	}
	for _, reading := range s.doubtful {
		if id, ok = reading.appendAudience(append(id, '?'), upstream); !ok {
			return nil, false
		}
	}
	return id, true
}

// HoldsPersonalStatement reports whether some statement for the caller reads more about them than their memberships. If not, the caller
// has an Audience at every upstream.
func (s *Survey) HoldsPersonalStatement() bool {
	var mentions []mention
	for _, who := range s.who {
		mentions = append(mentions, who.mentions...)
	}
	if s.otherAgents != nil {
		for _, other := range s.otherAgents() {
			mentions = append(mentions, s.c.mentionsOfAgent(new(s.caller.Through(other.agent)))...)
		}
	}
	return slices.ContainsFunc(mentions, func(m mention) bool { return m.hasPersonal }) ||
		slices.ContainsFunc(s.doubtful, (*Survey).HoldsPersonalStatement)
}

// Problem returns the reason that these policies deny every call, or nil.
func (v Version) Problem() error { return v.compiled.broken }

// DependsOnUnknownGroups reports whether the caller's groups are unknown although some policy refers to groups of their provider.
func (s *Survey) DependsOnUnknownGroups() bool {
	idp, _ := splitUser(s.caller.User)
	return s.caller.GroupsUnknown != "" && len(s.c.byGroupProvider[idp]) > 0
}

// PermitsOn lists the enforced permits that may cover something on an upstream, for any principal.
func (v Version) PermitsOn(upstream string, now time.Time) (permits []policytext.Clause) {
	for _, p := range v.compiled.enforcedOn(upstream).withoutEnded(now) {
		if !p.forbid {
			permits = append(permits, p.clause("", p.tree))
		}
	}
	return permits
}

// PermitsOfTool lists the enforced permits that may cover a call of one tool, for any principal.
func (v Version) PermitsOfTool(upstream, tool string, now time.Time) (permits []policytext.Clause) {
	q := v.compiled.query(Request{Action: actionCallTool, Upstream: upstream, Item: tool, Time: now})
	env := eval.Env{
		Entities: q, Action: actionUID(actionCallTool), Resource: q.resource,
		Principal: eval.Variable("principal"), Context: eval.Variable("context"),
	}
	for _, p := range v.compiled.enforcedOn(upstream).withoutEnded(now) {
		if rest, keep := p.partial(env); keep && !p.forbid {
			permits = append(permits, p.clause(actionCallTool, rest))
		}
	}
	return permits
}

// WrittenClause is a whole statement. Text is its Cedar without the condition that End stands for.
type WrittenClause struct {
	policytext.Clause
	Text      string
	End       time.Time
	IsOfTools bool // the scope admits nothing but tool calls
}

// StatementsOn lists the enforced permits and forbids that may cover something on an upstream, including those that have ended.
func (v Version) StatementsOn(upstream string) (list []WrittenClause) {
	for _, p := range v.compiled.enforcedOn(upstream) {
		list = append(list, WrittenClause{
			Clause: p.clause(actionCallTool, p.tree), Text: string((*publicast.Policy)(p.tree).MarshalCedar()), End: p.end,
			IsOfTools: p.resource.Type == typeTool || scopeOf(p.tree.Action) == actionUID(actionCallTool),
		})
	}
	return list
}

func (c *compiled) enforcedOn(upstream string) (found sources) {
	for _, held := range c.byPrincipal {
		found = held.appendAt(found, c.placesOf(upstream))
	}
	return slices.DeleteFunc(found.inOrder(), func(p *source) bool { return p.shadow || !c.mayCover(p.resource, p.tree, upstream) })
}

func (c *compiled) mayCover(scope types.EntityUID, p *ast.Policy, upstream string) bool {
	for _, kind := range [...]types.EntityType{typeTool, typePrompt, typeResource} {
		if item := (anyItem{c, upstream, kind}); item.within(scope).canBeTrue && resolver(item.resolve).conditions(p).canBeTrue {
			return true
		}
	}
	return false
}

// Outlook returns how the caller's calls of an item are decided. An empty item stands for all items of the action on the upstream.
func (s *Survey) Outlook(action, upstream, item string) Outlook {
	best := s.outlookOfAgent(s.mode, action, upstream, item)
	for _, other := range s.alternativesAt(upstream) {
		lacksUserPermit := len(best.Clauses) == 0
		if best.Verdict == policytext.Allowed || lacksUserPermit {
			break
		}
		if outlook := other.survey().outlookOfAgent(s.mode, action, upstream, item); outlook.isPreferredTo(best) {
			best = outlook
		}
	}
	return best
}

func (s *Survey) outlookOfAgent(mode surveyMode, action, upstream, item string) Outlook {
	outlook := s.outlookOfReading(mode, action, upstream, item)
	for _, other := range s.doubtful {
		outlook = stricterOutlook(outlook, other.outlookOfReading(mode, action, upstream, item))
	}
	return outlook
}

func (s *Survey) outlookOfReading(mode surveyMode, action, upstream, item string) Outlook {
	var q *query // not needed if every statement has been evaluated for another caller
	getQuery := func() *query {
		if q == nil {
			q = s.queryOf(action, upstream, item)
			q.isAlone = mode.isAlone
		}
		return q
	}
	var clauses []policytext.Clause
	var isDenied, isUncertain, needsApproval bool
	for i, held := range s.heldAt(upstream) {
		who := s.who[i].principal
		may, always := who.needsNoPermit, who.needsNoPermit
		listed := make([]applying, 0, 16)
		for _, p := range held {
			key := evaluationKey{p, who.uid.Type, action, upstream, item}
			e := mode.shared.getOrEvaluate(&s.caller, key, func() *evaluation { return getQuery().evaluationOf(who, p) })
			if !e.canApply(p) {
				continue
			}
			can, sure := e.can, e.sure
			if p.forbid || who.uid.Type == typeUser || !mode.omitsAgentPermits {
				// A forbid for everyone applies to both the agent and the user, and is listed once.
				if !p.forbid || !slices.Contains(clauses, e.clause) {
					listed = append(listed, applying{e.clause, e.tests, p.end, item != "" || sure.canBeTrue})
				}
			}
			switch {
			case !p.forbid:
				may, always = true, always || (sure.canBeTrue && (p.end.IsZero() || mode.isForNow))
			case p.alwaysDenies(action, can):
				isDenied = true
			case sure.canBeTrue:
				needsApproval = true
			default:
				isUncertain = true
			}
		}
		if !may || s.c.broken != nil {
			return Outlook{Verdict: policytext.Denied}
		}
		clauses = appendWeighed(clauses, listed)
		isUncertain = isUncertain || !always
		if s.DependsOnUnknownGroups() && item == "" {
			isUncertain = isUncertain || slices.ContainsFunc(getQuery().dependentOnGroups(), func(p *source) bool { return p.mayForbid(action) })
		} else if s.DependsOnUnknownGroups() {
			forbids, isCertain := getQuery().forbidsOfUnknownGroups(who)
			clauses = append(clauses, forbids...)
			isDenied = isDenied || isCertain
			isUncertain = isUncertain || forbids != nil
		}
	}
	switch {
	case isDenied:
		return Outlook{policytext.Denied, clauses}
	case needsApproval:
		return Outlook{policytext.AfterApproval, clauses}
	case isUncertain:
		return Outlook{policytext.Conditional, clauses}
	}
	return Outlook{policytext.Allowed, clauses}
}

// mayForbid reports whether a statement is an enforced forbid that is not limited to another action.
func (s *source) mayForbid(action string) bool {
	only := scopeOf(s.tree.Action)
	return s.forbid && !s.shadow && (only.ID == "" || only == actionUID(action))
}

// forbidsOfUnknownGroups returns the forbids that can deny a call because the user's groups are unknown, and whether one is certain to.
func (q *query) forbidsOfUnknownGroups(who principal) (clauses []policytext.Clause, isCertain bool) {
	_, denying := q.dependOnGroups(who, false)
	for _, p := range q.aboutItem(q.dependentOnGroups()) {
		varies := p.reads[attrEra] || p.reads[attrNetwork] || p.reads[attrTime] || p.reads[attrHeaders] || p.after != nil
		isEnforcedForbid := p.forbid && !p.shadow
		if isEnforcedForbid && !q.isForAnother(p, who.uid) && (varies || slices.Contains(denying, p.id)) {
			clause := p.clause("", p.tree)
			clause.Condition = strings.TrimSpace(clause.Condition + " while the user's groups are unknown")
			clauses = append(clauses, clause)
			isCertain = isCertain || !varies
		}
	}
	return clauses, isCertain
}

// evaluateAllCalls returns the conditions of a statement that depend on the call, and its possible results. sure holds a result only if
// every call has it, and no call can make the evaluation fail.
func (q *query) evaluateAllCalls(who principal, p *source) (rest *ast.Policy, can, sure outcome) {
	never := outcome{canBeFalse: true}
	r := &q.Request
	resource := q.resource
	item := anyItem{q.c, r.Upstream, resource.Type}
	scope := item.within(p.resource)
	idp, _ := splitUser(r.User)
	if !scope.canBeTrue || !p.admitsType(resource.Type) {
		return nil, never, never
	}
	isForAnotherItem := r.Item != "" && scope.canBeFalse && p.resource != resource
	if isForAnotherItem {
		return nil, never, never
	}
	permitsByUnknownGroups := r.GroupsUnknown != "" && !p.forbid && p.groupProviders[idp]
	if permitsByUnknownGroups {
		return nil, never, never
	}
	env := q.env(who.uid, q.unknownContext(p))
	env.Resource = eval.Variable(resourceVariable)
	if r.Item != "" {
		env.Resource = resource
		scope = outcome{canBeTrue: true}
	}
	rest, keep := p.partial(env)
	of := resolver(item.resolve)
	if !keep && p.forbid {
		if start := q.fallibleStart(env, p); start != nil {
			return start, never, outcome{canBeFalse: of.strictly().conditions(start).canBeFalse}
		}
	}
	if !keep {
		return nil, never, never
	}
	if sure = of.strictly().conditions(rest); scope.canBeFalse {
		sure.canBeTrue = false
	}
	can = scope.and(of.conditions(rest))
	if p.after != nil {
		can.canBeFalse = true
		sure.canBeTrue = false
	}
	return rest, can, sure
}

// unknownContext returns a Cedar context in which everything that differs between calls is unknown.
func (q *query) unknownContext(p *source) types.Value {
	r := &q.Request
	mayActForUser := r.User == "" && !q.isAlone // then even `has` is unknown
	if len(p.reads) == 0 || (p.reads[attrOnBehalfOf] && mayActForUser) {
		return eval.Variable("context")
	}
	fields := types.RecordMap{attrDecimals: eval.Variable(attrDecimals)}
	for name := range p.reads {
		fields[name] = eval.Variable(name)
	}
	delete(fields, attrOnBehalfOf)
	if r.User != "" && p.reads[attrOnBehalfOf] { // a condition that stays open may quote the whole context, and other users may share it
		fields[attrOnBehalfOf] = q.user()
	}
	if r.Workload != nil {
		fields[attrWorkload] = uidWorkload
	}
	if r.Item != "" || r.Action != actionCallTool {
		readOnly, destructive := q.c.hints(r)
		fields[attrReadOnly], fields[attrDestructive] = types.Boolean(readOnly), types.Boolean(destructive)
	}
	return types.NewRecord(fields)
}

// partial evaluates a statement as far as env allows. Conditions that name the headers entity stay as they are, because the entity store
// cannot leave its tags unknown.
func (s *statement) partial(env eval.Env) (rest *ast.Policy, keep bool) {
	if !slices.Contains(s.conditionEntities, uidHeaders) {
		return eval.PartialPolicy(env, s.tree)
	}
	scope := *s.tree
	scope.Conditions = nil
	_, keep = eval.PartialPolicy(env, &scope)
	return s.tree, keep
}

// upstreamOf returns the upstream to which a resource scope is limited, or "".
func upstreamOf(scope types.EntityUID) string {
	if scope.Type == typeLabel {
		return ""
	}
	upstream, _, _ := strings.Cut(string(scope.ID), "/")
	return upstream
}
