package policy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// A survey looks its caller's statements up for one upstream at a time, in the index that calls use. Reports survey every agent and
// user, so work for each statement that a caller holds anywhere would grow with the square of the configuration.

// surveyed is an agent or user of a survey.
type surveyed struct {
	principal
	// scopes has the principal scopes that match it and that some statement has.
	scopes []heldScope
	// mentions also has the scopes that only a condition names.
	mentions []mention
}

type heldScope struct {
	uid    types.EntityUID
	number uint32 // of its mention
}

func (c *compiled) surveyedOf(r *Request) (all []surveyed) {
	for _, who := range principals(*r) {
		found := surveyed{principal: who}
		for _, scope := range c.appendHolders(nil, r, who.uid) {
			if m, isNamed := c.mentions[scope]; isNamed && !slices.Contains(found.mentions, m) {
				found.mentions = append(found.mentions, m)
				if c.byPrincipal[scope] != nil {
					found.scopes = append(found.scopes, heldScope{scope, m.number})
				}
			}
		}
		all = append(all, found)
	}
	return all
}

// heldAt returns the enforced statements that can apply at an upstream, for each principal. Of the built-in agent it has only forbids.
// The statements that name the upstream come first. Callers must not modify the lists.
func (s *Survey) heldAt(upstream string) []sources {
	if s.latestHeld != nil && s.latestUpstream == upstream {
		return s.latestHeld
	}
	held := make([]sources, len(s.who))
	for i, who := range s.who {
		held[i] = s.heldBy(who, upstream)
	}
	s.latestUpstream = upstream
	s.latestHeld = held
	return held
}

// heldBy is heldAt for one principal, without the cache.
func (s *Survey) heldBy(who surveyed, upstream string) (held sources) {
	places := s.c.placesOf(upstream)
	named := make([]placeMentions, 0, 8)
	for _, p := range places {
		named = append(named, s.c.mentionsAt[p])
	}
	var written sources
	for _, scope := range who.scopes {
		isNamed := func(m placeMentions) bool { _, ok := m[scope.number]; return ok }
		if slices.ContainsFunc(named, isNamed) { // most of a person's groups have no statement here, and this lookup is the cheaper one
			written = append(written, s.c.byPrincipal[scope.uid].appendAt(nil, places).inOrder()...)
		}
	}
	written = slices.DeleteFunc(written.withoutEnded(s.caller.Time), func(p *source) bool {
		return p.shadow || (!p.forbid && who.needsNoPermit)
	})
	var open sources
	for _, p := range s.ofCaller.asEvaluated(who.uid, s.ofCaller.withAssumedID(who.uid, written)) {
		if p.isOpen() {
			open = append(open, p)
		} else {
			held = append(held, p)
		}
	}
	return append(held, open...)
}

// isOpen reports whether a statement is not limited to named upstreams.
func (s *statement) isOpen() bool {
	return slices.ContainsFunc(s.places, func(p place) bool { return p.upstream == "" })
}

// Upstreams names, in order, the stored upstreams outside which MayConcern is false.
func (s *Survey) Upstreams() (names []string) {
	places := map[place]bool{}
	for _, scope := range s.who[len(s.who)-1].scopes {
		for _, p := range s.c.permittedPlaces[scope.uid] {
			places[p] = true
		}
	}
	for p := range places {
		names = append(names, s.c.upstreamsAt[p]...)
	}
	return sortedSet(names)
}

// MayConcern quickly rules out upstreams on which the caller has no permit. Only Outlook is exact.
func (s *Survey) MayConcern(upstream string) bool {
	return slices.ContainsFunc(s.heldAt(upstream)[len(s.who)-1], func(p *source) bool {
		if p.forbid || !p.isOpen() {
			return !p.forbid
		}
		rest := s.restOf(p)
		return rest != nil && s.c.mayCover(p.resource, rest, upstream)
	})
}

// restOf evaluates a permit as far as the caller alone decides it. It returns nil if the permit cannot apply to the caller.
func (s *Survey) restOf(permit *source) *ast.Policy {
	rest, isKnown := s.rests[permit.position]
	if isKnown {
		return rest
	}
	rest, keep := permit.partial(eval.Env{
		Entities: s.ofCaller, Principal: s.who[len(s.who)-1].uid,
		Action: eval.Variable("action"), Resource: eval.Variable(resourceVariable), Context: eval.Variable("context"),
	})
	if !keep {
		rest = nil
	}
	s.rests[permit.position] = rest
	return rest
}

// UnknownFact explains why an email address or attribute that a policy for the caller reads is unknown, or returns "".
func (s *Survey) UnknownFact() (explanation string) {
	if s.caller.Unknown == nil || !s.c.hasPersonal {
		return ""
	}
	for _, who := range s.who {
		for _, scope := range who.scopes {
			written := sources(slices.Concat(slices.Collect(maps.Values(s.c.byPrincipal[scope.uid]))...)).inOrder().withoutEnded(s.caller.Time)
			explanation = cmp.Or(explanation, s.ofCaller.describeUnknownOf(who.uid, written))
		}
	}
	return explanation
}

// queryOf returns a query about one item, or with an empty item about all those of the action.
func (s *Survey) queryOf(action, upstream, item string) *query {
	r := s.caller
	r.Action = action
	r.Upstream = upstream
	r.Item = item
	q := s.c.query(r)
	for _, who := range s.who { // the entity of a user with many groups costs more than most evaluations
		entity, _ := s.ofCaller.Get(who.uid)
		q.entities = append(q.entities, entity)
	}
	return q
}
