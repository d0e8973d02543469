package policy

import (
	"slices"
	"strings"
	"time"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// MayUse reports whether the policies could permit anything on r.Upstream to the agent and, if there is one, the user. If not, the caller
// must not reach the upstream at all.
func (e *Engine) MayUse(r Request) bool {
	c := e.load(r.Version)
	return c.passesEachReading(r, c.mayUseReading)
}

func (c *compiled) mayUseReading(r Request) bool {
	// No item has an empty action, so the result shares the cache of MayList.
	r.Action = ""
	r.Item = ""
	r.Hints = Hints{}
	return c.listed.getOrDecide(c, c.audienceKey(&r), &r, func(q *query) (mayUse, isStable bool) {
		isStable = true
		for _, who := range principals(r) {
			held := q.heldBy(who.uid).enforced(false)
			isStable = isStable && !slices.ContainsFunc(held, func(p *source) bool { return p.reads.volatile() })
			if !q.reachesAny(who, held) {
				return false, isStable
			}
		}
		return true, isStable
	})
}

// MayUseSoon is MayUse for a call that has not been made yet. The call may come from any address, with any headers and MCP version, in the
// week after r.Time. A permit for office hours therefore counts at night, and a permit that has expired does not.
func (e *Engine) MayUseSoon(r Request) bool { return e.reachSoon(r, principals(r)) }

// UserMayUseSoon is the half of MayUseSoon that concerns r.User. If it is false, no agent may use the upstream for that user.
func (e *Engine) UserMayUseSoon(r Request) bool { return e.reachSoon(r, principals(r)[1:]) }

func (e *Engine) reachSoon(r Request, all []principal) bool {
	c := e.load(r.Version)
	return c.passesEachReading(r, func(r Request) bool { return c.reachSoonReading(r, all) })
}

func (c *compiled) reachSoonReading(r Request, all []principal) bool {
	nextHour := r.Time.Truncate(time.Hour).Add(time.Hour)
	key := c.audienceKey(&r)
	for _, who := range all {
		key.week = sampledWeek{from: nextHour.Unix(), isOfUser: who.uid.Type == typeUser}
		inWeek := c.listed.getOrDecide(c, key, &r, func(q *query) (reaches, isStable bool) { return q.reachesInWeek(who, nextHour), true })
		if inWeek {
			continue
		}
		q := c.query(r) // a permit may end before the next hour
		if !q.reachesAt(who, q.heldBy(who.uid).enforced(false), r.Time) {
			return false
		}
	}
	return true
}

// sampledWeek identifies a result of reachesInWeek. Weeks begin at a full hour, so that one sample serves all pages of that hour.
type sampledWeek struct {
	from     int64 // Unix time
	isOfUser bool
}

// reachesInWeek reports whether an agent or user could use the upstream in the week that begins at from.
func (q *query) reachesInWeek(who principal, from time.Time) bool {
	held := q.heldBy(who.uid).enforced(false)
	q.unknown = []types.String{attrNetwork, attrHeaders, attrEra, attrTime}
	if !q.reachesAny(who, held) {
		return false
	}
	if !slices.ContainsFunc(held, func(p *source) bool { return p.reads[attrTime] }) {
		return true
	}
	return slices.ContainsFunc(sampleWeek(from), func(at time.Time) bool { return q.reachesAt(who, held, at) })
}

// reachesAt is reachesAny at one time, from any address, with any headers and MCP version.
func (q *query) reachesAt(who principal, held sources, at time.Time) bool {
	q.unknown = []types.String{attrNetwork, attrHeaders, attrEra}
	q.Time = at
	return q.reachesAny(who, held)
}

// sampleWeek returns every hour of the first day, and one time of each later day. Cedar knows dates and times of day, but no weekdays.
// Every hour of the week would cost the leader over half a second for a catalogue of 400 servers.
func sampleWeek(from time.Time) (times []time.Time) {
	for hours := 0; hours < 7*24; hours++ {
		if hours < 24 || hours%24 == 0 {
			times = append(times, from.Add(time.Duration(hours)*time.Hour))
		}
	}
	return times
}

func (q *query) reachesAny(who principal, held sources) bool {
	return slices.ContainsFunc(actions(), func(action string) bool { return q.reaches(who, held, action) })
}

// reaches reports whether a principal could perform action on some item of the upstream: a permit may apply, and no forbid is certain to
// apply to, or fail for, every item.
func (q *query) reaches(who principal, held sources, action string) bool {
	permitted := who.needsNoPermit
	if len(held) == 0 {
		return permitted
	}
	context := q.context(unknownArguments(), q.user())
	if action == actionCallTool && q.c.hintReaders != nil {
		context[attrReadOnly], context[attrDestructive] = eval.Variable(attrReadOnly), eval.Variable(attrDestructive)
	}
	for _, name := range q.unknown {
		context[name] = eval.Variable(name)
	}
	item, env := q.anyItem(who.uid, action, types.NewRecord(context))
	for _, p := range held {
		can := item.outcomeOf(env, p)
		if p.alwaysDenies(action, can) {
			return false
		}
		permitted = permitted || (!p.forbid && can.canBeTrue)
	}
	return permitted
}

// anyItem returns an unspecified item of the request's upstream on which action can be performed, and the environment to evaluate it in.
func (q *query) anyItem(who types.EntityUID, action string, context types.Value) (anyItem, eval.Env) {
	env := q.env(who, context)
	env.Action, env.Resource = actionUID(action), eval.Variable(resourceVariable)
	return anyItem{q.c, q.Upstream, resourceUID(Request{Action: action}).Type}, env
}

const resourceVariable = "resource"

// anyItem stands for an unspecified tool, prompt or resource of an upstream in policy evaluation. Only its type is known.
type anyItem struct {
	c        *compiled
	upstream string
	kind     types.EntityType
}

// outcomeOf returns the possible results of a statement for this unspecified item.
func (i anyItem) outcomeOf(env eval.Env, p *source) outcome {
	can := i.within(p.resource)
	if !can.canBeTrue || !p.admitsType(i.kind) {
		return outcome{canBeFalse: true}
	}
	return can.and(outcomeWith(env, p.tree, i.resolve))
}

// within returns whether the Cedar test `resource in scope` can be true or false for this unspecified item. scope is an item, an upstream,
// a label, a type or unconstrained.
func (i anyItem) within(scope types.EntityUID) outcome {
	always, never := outcome{canBeTrue: true}, outcome{canBeFalse: true}
	is := func(so bool) outcome {
		if so {
			return always
		}
		return never
	}
	switch {
	case scope == types.EntityUID{}:
		return always
	case scope.ID == "":
		return is(scope.Type == i.kind)
	case scope.Type == typeUpstream:
		return is(string(scope.ID) == i.upstream)
	case scope.Type == typeLabel:
		return is(slices.Contains(i.c.labels[i.upstream], string(scope.ID)))
	}
	return i.named(scope)
}

// named returns whether the Cedar test `resource == e` can be true or false for this unspecified item.
func (i anyItem) named(e types.EntityUID) outcome {
	return outcome{canBeTrue: e.Type == i.kind && strings.HasPrefix(string(e.ID), i.upstream+"/"), canBeFalse: true}
}

// resolve returns the possible results of a Cedar expression that compares the resource with entities or types. ok is false for other
// expressions.
func (i anyItem) resolve(n ast.IsNode) (o outcome, ok bool) {
	switch v := n.(type) {
	case ast.NodeTypeEquals:
		if isResource(v.Right) {
			v.Left, v.Right = v.Right, v.Left
		}
		return i.compared(v.Left, v.Right, i.named)
	case ast.NodeTypeIn:
		return i.compared(v.Left, v.Right, i.within)
	case ast.NodeTypeLike:
		matches := v.Value.Match(types.String(i.upstream))
		return outcome{canBeTrue: matches, canBeFalse: !matches}, isResourceAttribute(v.Arg, attrUpstream)
	case ast.NodeTypeIs:
		return i.within(types.EntityUID{Type: v.EntityType}), isResource(v.Left)
	case ast.NodeTypeIsIn:
		o, ok = i.compared(v.Left, v.Entity, i.within)
		return i.within(types.EntityUID{Type: v.EntityType}).and(o), ok
	}
	return o, false
}

// compared returns the possible results of a Cedar comparison of the resource (left) with an entity or a set of entities (right). It calls
// the function with for each entity, and combines the results with a logical OR.
func (i anyItem) compared(left, right ast.IsNode, with func(types.EntityUID) outcome) (o outcome, ok bool) {
	value, is := right.(ast.NodeValue)
	if !is || !isResource(left) {
		return o, false
	}
	switch v := value.Value.(type) {
	case types.EntityUID:
		return with(v), true
	case types.Set:
		none := outcome{canBeTrue: true}
		for item := range v.All() {
			e, is := item.(types.EntityUID)
			if !is {
				return o, false
			}
			none = none.and(with(e).not())
		}
		return none.not(), true
	}
	return o, false
}

func isResource(n ast.IsNode) bool {
	v, is := n.(ast.NodeTypeVariable)
	return is && string(v.Name) == resourceVariable
}

func isResourceAttribute(n ast.IsNode, name types.String) bool {
	v, is := n.(ast.NodeTypeAccess)
	return is && v.Value == name && isResource(v.Arg)
}
